//! The `Tier` service. The node that gets a call does its work, and asks leaders, coordinators and the controller.
//!
//! ```text
//! service ─┬→ status ───────────────→ cluster: all nodes ─→ local: this node's bucket, keeper and partitions
//!          ├→ sync: upload, then a checkpoint ─↗
//!          ├→ verify, takeover: read the bucket
//!          ├→ repair, disable ─→ copies: the records on each replica's disk
//!          ├→ restore ─→ plan, owner ─→ claim: the next checkpoint ─→ intents ─→ offsets: the coordinators ─→ serving
//!          └→ topic_restore ─→ plan ─→ topic_copy: the objects, under a new topic id ─→ intents ─→ serving
//!
//! source: a checkpoint ─→ plan: the topics' configs ─→ inspection: damaged and expired objects ─→ summary
//! ```

mod claim;
mod cluster;
mod copies;
mod disable;
mod inspection;
pub(super) mod leaving;
pub mod local;
mod offsets;
mod owner;
mod plan;
pub(super) mod progress;
pub mod ranges;
mod repair;
mod restore;
pub mod service;
mod serving;
mod source;
mod status;
mod summary;
mod sync;
mod takeover;
mod topic_copy;
mod topic_history;
mod topic_restore;
mod verify;
