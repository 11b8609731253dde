//! Share groups (KIP-932) on their coordinator: the members, and the stored state of each partition. The records
//! themselves are handed out by `share/` on the partitions' leaders.
//!
//! ```text
//! ShareGroupHeartbeat ─→ members ─→ heartbeat ─→ upkeep ─→ rebalance ─→ assignor
//!                                                   └─→ committer ─→ Raft
//! Read- and WriteShareGroupState, resets, deletions ─→ state_store ─→ states ─→ records ─→ `__consumer_offsets`
//! the start of a redrive, or its cancellation ─→ redrive ─→ state_store
//! a timer, a new topic ─→ loads: the partitions that leaders should load, and the start of a new topic
//! ```
//!
//! Only `loads`, `members`, `mirrored`, `redrive` and `state_store` take locks. The other files decide
//! without a clock or a network.

mod assignor;
#[cfg(test)]
mod golden;
pub(super) mod group;
mod heartbeat;
mod loads;
mod members;
mod memory;
mod mirrored;
mod rebalance;
pub mod records;
mod redrive;
pub mod requests;
pub(super) mod state_store;
pub mod states;
mod upkeep;
