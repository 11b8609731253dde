//! Writes a partition's next `revision`, for one of the `changes`: an `upload`, an expiry or a `compaction`.
//!
//! Objects are written first and never changed. They count once the controller has committed their manifest, so a
//! leader may die between any two steps.

pub mod changes;
pub(crate) mod compaction;
pub mod revision;
pub mod upload;
