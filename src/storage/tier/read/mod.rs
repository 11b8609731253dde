//! Reads records in the bucket: `fetches` waits in `queue`, `log` reads by offset, and `search` by time.

pub mod fetches;
pub mod log;
mod queue;
mod search;
