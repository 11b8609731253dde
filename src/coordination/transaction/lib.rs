//! Transactions: which producer owns a transactional id, which partitions it writes to, and how it ends.
//!
//! ```text
//! request ─→ coordinator ─→ state_partition ─→ machine: decide ─→ records: append ─→ high watermark ─→ answer
//!                                 └→ a decided transaction ─→ markers ─→ the partitions' leaders ─→ its last record
//!
//! a leader's first batch of a transaction ─→ verification ─→ the coordinator, here or on another broker
//! ```
//!
//! | file | job |
//! |---|---|
//! | `machine` | the decisions for one transactional id; pure |
//! | `table`, `records` | all ids of one partition of `__transaction_state`, in memory and in Kafka's format |
//! | `state_partition` | performs the decisions: appends, waits, completes transactions |
//! | `leadership`, `loading` | loads and unloads state partitions, and gives them the real log and network |
//! | `coordinator`, `overview` | the methods that handlers call |
//! | `markers`, `verification`, `messages` | requests to other brokers |
//! | `hanging` | finds and aborts open transactions that no coordinator knows |
//! | `producer_ids` | blocks of ids from the controller, for idempotent producers too |

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod coordinator;
pub mod error;
#[cfg(test)]
mod golden;
pub mod hanging;
mod leadership;
mod loading;
mod machine;
mod markers;
pub mod messages;
mod overview;
mod producer_ids;
mod records;
mod settings;
mod state_partition;
mod table;
pub mod types;
mod verification;

// For the fuzz targets.
#[doc(hidden)]
pub use records::{decode_key, decode_value};
