//! Serves `mirror verify`.
//!
//! ```text
//! VerifyMetadata  ─→ metadata: topics, configs, ACLs ─→ offsets: groups        both add to an `outcome`
//! FindDifferences ─→ records: on the partition's leader, its batches and ends, or its keys
//! ```
//!
//! After a promotion, new records and higher group offsets here are no differences. Changed configs and ACLs are, and
//! so are records that only this cluster has deleted.

pub(crate) mod metadata;
mod offsets;
mod outcome;
pub(crate) mod records;
