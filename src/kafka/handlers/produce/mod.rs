//! Produce, and InitProducerId for its idempotent producers.
//!
//! ```text
//! request ─→ progress ─┬→ pace: wait while the replicas are far behind
//!                      ├→ replica/produce: check each partition's batches by the topic's rules ─→ refusal_codes
//!                      ├→ verification: ask the coordinator about the first batches of a transaction
//!                      └→ append: write them, wait for the replicas, answer
//! ```

pub mod append;
mod growth;
pub mod init_producer_id;
pub mod legacy;
pub mod pace;
pub mod progress;
mod refusal_codes;
pub mod verification;
