//! The objects in the bucket: their formats, and reads of them. `replica/tiering/` uploads records, and
//! `controller/bucket/` writes checkpoints and deletes garbage.
//!
//! ```text
//! image: one entry ─→ manifest ─┬→ the newest segments
//!                               ├→ pages ─→ older segments
//!                               └→ state: the producers at the tiered end
//! ```
//!
//! | file | subject |
//! |---|---|
//! | `bucket`, `probe` | the node's store, and whether the node may write to it |
//! | `name`, `frame`, `manifest`, `segment`, `state` | the names and formats of a partition's objects |
//! | `objects`, `scan`, `verify` | downloads and checks, without a cache |
//! | `remote`, `cache`, `rate_limit`, `counts` | the memory, limits and counters that all partitions share |
//! | `fetches`, `read_queue`, `read`, `search` | reads by offset and by time |
//! | `checkpoint` | the metadata from which a cluster is restored |
//! | `revision`, `compaction`, `rebuild`, `replaced` | the next list of segments |
//! | `attempt` | the objects that a failed revision leaves behind |

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod attempt;
pub mod bucket;
mod cache;
pub mod checkpoint;
pub mod compaction;
mod counts;
pub mod error;
pub mod fetches;
pub mod frame;
pub mod manifest;
pub mod name;
pub mod objects;
pub mod probe;
mod rate_limit;
pub mod read;
mod read_queue;
pub mod rebuild;
pub mod remote;
pub mod replaced;
pub mod revision;
pub mod scan;
mod search;
pub mod segment;
pub mod state;
#[cfg(test)]
mod tests;
pub mod verify;
