//! Carries out the recovery from a lost majority (docs/internals/recovery.md). `controller/recovery/` plans it.
//!
//! ```text
//! an operator ─→ command ─→ survey: Examine, at all members ─→ Lead, at the source ─→ the plan, as a report
//! the plan's token ─→ command ─→ an order on each survivor's disk (Freeze) ─→ each restarts, frozen
//! frozen: the source ─→ survey ─→ the plan again ─→ stages the recovered image ─→ restarts as the only voter
//!         the others ─→ Greet, at the source ─→ ReadSnapshot ─→ stage it ─→ restart as learners ─→ votes
//! any node ─→ greetings ─→ hearing: an empty controller waits for its cluster; a lost node retires
//! ```
//!
//! `service` serves these calls, and `recoverer` holds what they share.

mod command;
mod frozen;
pub(crate) mod greetings;
mod hearing;
pub mod recoverer;
mod report;
pub(crate) mod service;
mod survey;
pub(crate) mod votes;
