//! The requests of a group's member, in all protocols and versions. Each is sent once, and the caller judges it.
//!
//! ```text
//! identity: who sends ─┬→ classic: JoinGroup, SyncGroup, Heartbeat, LeaveGroup
//!                      ├→ heartbeat: ConsumerGroupHeartbeat, StreamsGroupHeartbeat ─→ topology
//!                      ├→ offsets: OffsetCommit, OffsetFetch
//!                      └→ transactions: TxnOffsetCommit, and the transaction around it
//! ```

mod classic;
mod heartbeat;
mod identity;
mod offsets;
pub mod topology;
mod transactions;

pub use self::heartbeat::{JOIN, Told};
pub use self::identity::{Assignment, Identity, LEASE_MS, Protocol, REQUEST_TIMEOUT, SESSION_MS, SidePartition, Task};
pub use self::offsets::Row;
pub use self::transactions::{Transactions, create_transactions_topic};
