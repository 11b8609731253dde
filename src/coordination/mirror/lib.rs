//! Links: copies of another cluster's topics in which every record keeps its offset (docs/internals/mirroring.md).
//!
//! ```text
//! the image ─→ engine ─→ records/: each leader fetches its partitions from the source ─→ replica/partition/mirror
//!                │          └→ source/: connections, metadata and offsets of the other cluster
//!                ├→ progress: lag, rate and error of each partition
//!                └→ cutover: promotion and failover · reverse: a former source becomes the mirror
//!
//! sync/: topics, configs, ACLs and group offsets · check: what will not carry over · verify: is the copy equal?
//! common_end: where do two logs part? · backlog, positions: what would a switch of sites skip?
//! ```

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod backlog;
pub mod check;
pub mod common_end;
pub mod cutover;
pub mod engine;
mod memory;
pub mod positions;
mod progress;
pub mod records;
pub mod reverse;
pub mod source;
pub mod sync;
pub mod verify;
