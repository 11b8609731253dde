//! Decides whether a node can stop without taking a partition below its minimum ISR, or the quorum below its majority.
//!
//! ```text
//! roll_call: the nodes that respond now ─→ decision ─→ page: the text of /readyz/can-stop
//! ```

pub mod decision;
pub mod page;
pub mod roll_call;
