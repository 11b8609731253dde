//! A small Kafka client for the commands: metadata, an idempotent producer, a consumer of partitions.
//!
//! ```text
//! Producer ─→ a task per partition ─┐
//! Consumer ─→ a task per partition ─┴→ Leader (calls the present leader) ─→ Dialer ─→ wire::client
//!                                        └─ Metadata: one task refreshes it, all others read it
//! ```

pub mod consumer;
mod dialer;
mod errors;
mod leader;
pub mod metadata;
pub mod producer;

#[cfg(test)]
mod tests;
