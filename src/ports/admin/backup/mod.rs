//! Backup, restore and repair with the bucket of tiered storage: the service `Tier`, behind `highwater tier`.
//!
//! The node that gets a call does its work. It reaches leaders, coordinators and the controller through `cluster`.
//!
//! ```text
//! service ─┬→ status: the state of each node and partition
//!          ├→ sync: uploads, then a checkpoint ─→ inspection
//!          ├→ verify, takeover: read the bucket
//!          ├→ repair, disable ─→ copies: the records on each replica's disk
//!          ├→ restore ─→ plan, owner ─→ claim: the next checkpoint ─→ intents ─→ offsets ─→ serving ─→ summary
//!          └→ topic_restore ─→ restore/plan ─→ objects: copied under a new topic id ─→ intents ─→ restore/serving
//!
//! source: a checkpoint ─→ restore/plan: the topics' configs ─→ inspection: damaged and expired objects
//! ```
//!
//! `hold` is the service `Hold`, for the deletions that wait after a recovery or a restore.
//!
//! `leaving` is a check for the service `Moves`: a move must not delete the last good copy of tiered records.

mod claim;
mod cluster;
mod copies;
mod disable;
pub(crate) mod hold;
mod inspection;
pub(crate) mod leaving;
mod repair;
mod restore;
pub(crate) mod service;
mod source;
mod status;
mod sync;
mod takeover;
mod topic_restore;
mod verify;
