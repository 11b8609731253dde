//! Finds records in place of lost objects: in unlisted segments (`rebuild`), in those that a compaction has `replaced`,
//! or on the disks (`sources`). `former_owner` keeps the records of another history out.

pub mod former_owner;
pub mod rebuild;
pub mod replaced;
pub mod sources;
