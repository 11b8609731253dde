//! The consumer protocol of KIP-848 as a pure state machine: state + event + now → effects.
//!
//! ```text
//! heartbeat, leave, timeout, new topics ─→ group epoch + 1 ─→ an assignor computes each member's target
//!        each member, at its own heartbeats:                     │
//!   Stable ──→ Unrevoked (must give up partitions) ──→ Unreleased (waits until others have given up theirs) ──→ Stable
//! ```
//!
//! A member gets a partition only after the former owner has released it. A heartbeat whose answer would reveal a new
//! epoch or assignment is parked until Raft has committed that state. Other heartbeats are answered from memory. A
//! group has one write under way at a time, and changes that arrive meanwhile go into the next one. So a hundred
//! members that join at once cost two epochs.
//!
//! The state machine reads no clock and sends nothing. Times and the metadata image come with the events. A parked
//! request is a ticket. A commit is an effect, and its outcome comes back as an event.

mod bound;
mod classic_members;
mod convert;
mod describe;
#[cfg(test)]
mod golden;
mod group;
mod heartbeat;
mod member;
mod memory;
mod offset_access;
mod ownership;
mod rebalance;
mod reconcile;
pub mod regex;
pub mod requests;
mod restore;
mod target;
#[cfg(test)]
pub(super) mod testing;
mod topics;
mod upkeep;
mod visibility;

pub(crate) use convert::{finish_torn_downgrade, is_upgradable, may_upgrade};
pub use describe::{Description, MemberDescription};
pub(crate) use group::Group;
