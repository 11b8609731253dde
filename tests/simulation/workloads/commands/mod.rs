//! The two hands of an operator's workload: `sender` gives commands through the faults, and `view` finds out what is
//! true afterwards.
//!
//! ```text
//! a client's host ─ faults ─→ any node: once, twice at once, again ─→ Outcome: responses, refusals, open attempts
//! the director's host ─→ a node that has just committed an entry ─→ View: brokers, voters, topics
//! ```

pub mod sender;
pub mod view;
