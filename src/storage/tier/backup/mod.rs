//! Backups: what a checkpoint holds, and what comes back from it (docs/internals/checkpoints.md).
//!
//! ```text
//! cuts, inputs: the offsets that match the uploads ─→ draft ─→ checkpoint ─┬→ restore, after an inspection
//!                                                                          └→ recovery from a lost majority
//! ```
//!
//! `wanted` decides when `highwater tier sync` has saved the offsets of all groups.

pub mod checkpoint;
pub mod cuts;
pub mod draft;
mod inputs;
pub mod inspection;
pub mod recovery;
pub mod restore;
pub mod wanted;
