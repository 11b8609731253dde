//! Plans the recovery from a lost majority (docs/internals/recovery.md). It only decides; `cluster/recovery/` acts.
//!
//! ```text
//! the nodes' responses ─→ roster: the lost nodes, the survivors, and the newest metadata; or a refusal
//! that metadata ─→ bucket: what a newer checkpoint adds ─→ verdict, for each partition ─→ plan ─→ Image::recover
//! ```

pub mod bucket;
pub mod plan;
pub mod roster;
mod verdict;

#[cfg(test)]
mod tests;
