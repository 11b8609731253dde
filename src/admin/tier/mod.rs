//! The `Tier` service. The node that gets a call does its work, and asks leaders, coordinators and the controller.
//!
//! ```text
//! service ─┬→ status ───────────────→ cluster: all nodes ─→ local: this node's bucket, keeper and partitions
//!          ├→ sync: upload, then a checkpoint ─↗
//!          ├→ verify, takeover: read the bucket
//!          ├→ repair, disable ─→ copies: the records on each replica's disk
//!          └→ restore ─→ claim: the next checkpoint ─→ intents ─→ offsets: the coordinators
//! ```

mod claim;
mod cluster;
mod copies;
mod disable;
pub mod local;
mod offsets;
mod progress;
pub mod ranges;
mod repair;
mod restore;
pub mod service;
mod status;
mod summary;
mod sync;
mod takeover;
mod verify;
