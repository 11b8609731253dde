//! Tiered storage on real nodes, with a directory or an S3 server as their bucket.

mod copies;
mod data;
mod disable;
mod faults;
mod files;
mod full_bucket;
mod future_records;
mod garbage;
mod last_copies;
mod logins;
mod proxy;
mod repair;
mod restore;
mod restore_checks;
mod restore_drills;
mod restore_offsets;
mod s3;
pub mod support;
