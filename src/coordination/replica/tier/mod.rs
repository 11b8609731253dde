//! Performs the steps that `tier/partition.rs` decides (docs/internals/tiered-storage.md).
//!
//! ```text
//! driver ─→ jobs ─┬→ local: begin at the tiered end
//!                 ├→ copies: look at the bucket and drop segments, or download them
//!                 ├→ head: copy the oldest records from another replica
//!                 └→ `tier/write/`: upload, expire or compact ─→ commits: CommitTier
//! ```

mod commits;
mod copies;
pub(crate) mod driver;
mod head;
mod jobs;
mod local;
#[cfg(test)]
mod tests;
