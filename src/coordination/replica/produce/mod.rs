//! The checks that a client's records pass before an append, whether they come by Kafka's Produce or the admin API.
//!
//! ```text
//! topic_rules: the topic's configs ─→ checks: CRC, size, keys, timestamps, codec ─→ Partition::append
//! ```

pub mod checks;
pub mod topic_rules;
