//! Moves the records of tiered partitions to the bucket, and keeps their lists there in order.
//!
//! ```text
//! driver ─→ partition/state/tier: the next step ┬→ local: raise the log start, trim, begin at the tiered end
//!                                               ├→ copies: look at the bucket and drop segments, or download them
//!                                               ├→ head: copy the oldest records from another replica
//!                                               └→ changes: upload, expire or compact ─→ objects ─→ commits: CommitTier
//! ```
//!
//! Objects are written first and never changed. They count once the controller has committed their manifest, so a
//! leader may die between any two steps. docs/internals/tiered-storage.md has the rules and the formats.

mod changes;
mod commits;
mod copies;
pub(super) mod driver;
mod head;
mod jobs;
mod local;
pub(super) mod steps;
#[cfg(test)]
mod tests;
pub(super) mod upload;
