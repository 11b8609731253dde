//! The service `Tier`, behind `highwater tier`. The node that gets a call does its work. It reaches its own part
//! through `local`, and leaders, coordinators and the controller through `cluster`.
//!
//! ```text
//! service ─┬→ status: the state of each node and partition
//!          ├→ verify, takeover: read the bucket
//!          ├→ repair, disable ─→ copies: the records on each replica's disk
//!          └→ `admin/backup/`: sync and restore
//! ```
//!
//! `leaving` is a check for the service `Moves`: a move must not delete the last good copy of tiered records.

pub(crate) mod cluster;
mod copies;
mod disable;
pub(crate) mod leaving;
pub(crate) mod local;
pub(crate) mod metrics;
mod repair;
pub(crate) mod service;
pub(crate) mod status;
mod takeover;
mod verify;
