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
