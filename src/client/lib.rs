//! A small Kafka client for the commands: metadata, an idempotent producer, a consumer of partitions, a
//! member of a consumer group or of a share group.
//!
//! ```text
//! Producer ─→ a task per partition ─┐
//! Readers  ─→ a task per partition ─┴→ Leader (calls the present leader) ─→ Dialer ─→ wire::client
//!                                        └─ Metadata: one task refreshes it, all others read it
//! ```

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod any_broker;
pub mod consumer;
mod dialer;
pub mod errors;
pub mod group;
pub mod leader;
pub mod metadata;
pub mod peers;
pub mod producer;
pub mod readers;
pub mod share;

#[cfg(test)]
mod tests;
