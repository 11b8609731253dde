//! Streams groups (KIP-1071) as a pure state machine: state + event + now → effects.
//!
//! ```text
//! first heartbeat ─→ topology ─→ plan: tasks of each subtopology, or the topics that are missing or wrong
//! join, leave, timeout, new plan ─→ group epoch + 1 ─→ assignor: each member's active and standby tasks
//!      each member, at its own heartbeats: reconcile: give up tasks ─→ confirm that ─→ take free tasks
//! ```
//!
//! The group follows `consumer/`, with tasks in the place of partitions. A member gets an active task only after the
//! former owner has released it. A heartbeat whose response reveals a new epoch or assignment is parked until Raft has
//! committed that state.
//!
//! A heartbeat passes `streams_members` → `machine` → `heartbeat` → `upkeep` → `rebalance` → Raft → `upkeep`.
//! The Kafka handler creates the missing internal topics that the response names.

mod assignor;
mod describe;
mod endpoints;
#[cfg(test)]
mod golden;
mod group;
mod heartbeat;
mod holders;
mod member;
mod memory;
mod offset_access;
pub mod plan;
mod rebalance;
mod reconcile;
pub mod requests;
mod restore;
mod standbys;
mod static_members;
pub(crate) mod topology;
mod topology_description;
mod upkeep;

pub use describe::Description;
pub(crate) use group::Group;
