//! Small Kafka clients for the workloads, because librdkafka has threads and sockets of its own.
//!
//! ```text
//! producer: sequences, retries ─┐
//! reader: fetches, checked ─────┼→ client: metadata, coordinators, connections ─→ the simulated network
//! transactional ────────────────┤
//! topics, configs ──────────────┘
//! ```
//!
//! They behave as Java's client does: they keep stale metadata until an error, and retry what Kafka calls retriable. Any
//! other error fails the run, because a well-behaved client must never get one.

pub mod client;
pub mod configs;
pub mod group_coordinator;
mod offsets;
pub mod producer;
pub mod reader;
mod topics;
pub mod transactional;
