//! Tells whether a node can stop without taking a partition below its minimum ISR, or the quorum below its majority.
//!
//! ```text
//! Brokers/CanStop, Brokers/Stop ─┬→ check ─┬→ roll_call: the nodes that respond now
//! /readyz/can-stop (page) ───────┘         └→ decision
//! ```
//!
//! The command line uses `roll_call` and `decision` itself if the node that it asks has no `Brokers/CanStop`.

pub(super) mod check;
pub mod decision;
pub mod page;
pub mod roll_call;
