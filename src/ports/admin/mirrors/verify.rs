//! Serves `mirror verify`.
//!
//! ```text
//! VerifyMetadata  ─→ metadata: topics, configs, ACLs ─→ offsets: groups        both add to an `outcome`
//! FindDifferences ─→ records: on the partition's leader, its batches and ends, or its keys
//! ```

pub(crate) mod metadata;
mod offsets;
mod outcome;
pub(crate) mod records;
