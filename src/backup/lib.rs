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

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod claim;
pub mod cluster;
pub mod copies;
pub mod disable;
pub mod inspection;
pub mod leaving;
pub mod offsets;
pub mod owner;
pub mod plan;
pub mod repair;
pub mod restore;
pub mod service;
pub mod serving;
pub mod source;
pub mod status;
pub mod summary;
pub mod sync;
pub mod takeover;
pub mod topic_copy;
pub mod topic_history;
pub mod topic_restore;
pub mod verify;
