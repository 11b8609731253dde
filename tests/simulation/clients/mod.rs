//! Small Kafka clients for the workloads, because librdkafka has threads and sockets of its own.
//!
//! ```text
//! transactional ─→ producer ─→ produce ─→ slow_proxy: late requests ─┐
//! reader, session ─→ batches: each response is checked ──────────────┼→ client ─→ the simulated network
//! group_member ─→ group_coordinator ─────────────────────────────────┤
//! log_questions, topics, configs ────────────────────────────────────┘
//! ```
//!
//! They behave as Java's client does: they keep stale metadata until an error, and retry what Kafka calls retriable.
//! Any other error fails the run, because a well-behaved client must never get one. Each client draws its `versions`.

pub mod batches;
pub mod client;
pub mod configs;
pub mod group_coordinator;
pub mod group_member;
pub mod log_questions;
mod offsets;
pub mod produce;
pub mod producer;
pub mod reader;
pub mod session;
pub mod slow_proxy;
mod topics;
pub mod transactional;
mod versions;
