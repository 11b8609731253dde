//! The classic consumer-group protocol as a pure state machine: state + event + now → effects.
//!
//! ```text
//!            join                      all joined, or the barrier's deadline
//!  Empty ──────────→ PreparingRebalance ──────────→ CompletingRebalance ── leader's sync, committed ─→ Stable
//!    ↑                 ↑   │ nobody left                │ join, leave, expiry                            │
//!    └─────────────────┼───┘                            │                                                │
//!                      └────────────────────────────────┴──────────── join, leave, expiry ───────────────┘
//! ```
//!
//! In PreparingRebalance, a barrier holds the JoinGroup requests until all members have joined, or its deadline passes.
//!
//! The state machine reads no clock, sends nothing and uses no random numbers. Times and fresh member ids come with the
//! events. A parked request is a ticket. The commit of an assignment is an effect, and its outcome comes back as an
//! event.
//!
//! It differs from Kafka's coordinator in four points:
//!
//! - Member ids that were given out and not used yet count as members, so that their number is bounded.
//! - A static member may return to a full group.
//! - A static member that is away during a rebalance keeps its session.
//! - If the last member that a rebalance waits for is replaced, the waiting joins continue at once.

mod commit;
mod convert;
mod describe;
#[cfg(test)]
mod golden;
mod group;
mod heartbeat;
mod join;
mod leave;
mod member;
mod memory;
mod offset_access;
#[cfg(test)]
mod properties;
mod rebalance;
pub mod requests;
mod restore;
mod sizes;
mod sync;
#[cfg(test)]
mod tests;
mod upkeep;

pub(crate) use convert::Handover;
pub use describe::{Description, MemberDescription};
pub(crate) use group::Group;
pub use group::Phase;
