//! Requests about topics and their partitions. Most of them go to the controller.

pub(crate) mod create_delete;
pub(crate) mod delete_records;
pub(crate) mod describe;
pub(crate) mod elections;
pub(crate) mod metadata;
pub(super) mod mutation_quota;
pub(crate) mod reassignments;
