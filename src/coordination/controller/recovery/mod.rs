//! Plans the recovery from a lost majority (docs/internals/recovery.md). It only decides; `cluster/recovery/` acts.
//!
//! ```text
//! the nodes' responses ─→ roster: the lost nodes, the survivors, and the newest metadata; or a refusal
//! that metadata, and the newest checkpoint ─→ adoption ─→ merge, topics: the newest of both
//!     ─→ verdict, for each partition ─→ results, groups: the offsets to adopt ─→ plan ─→ Image::recover
//! ```

mod groups;
mod merge;
pub mod plan;
mod results;
pub mod roster;
mod topics;
mod verdict;

#[cfg(test)]
mod tests;
