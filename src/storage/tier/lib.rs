//! The decisions about old records and backups, and the formats of both. Three words have one meaning each:
//!
//! - The *tier* is the feature that moves a partition's old records off the disks.
//! - The *bucket* is the place where they go, with its ownership and its garbage.
//! - A *backup* is a checkpoint with the uploads that it leads to. A restore begins from one.
//!
//! | question | decided in | performed by |
//! |---|---|---|
//! | Which configs may a tiered topic have? | `configs.rs` | `controller/configs.rs`, `controller/topics.rs` |
//! | When is a segment uploaded? | `partition/upload.rs` | `replica/tier/`, with `write/` |
//! | When may a local copy go? | `partition/copy.rs` | `replica/tier/copies.rs` |
//! | Which records have expired? | `partition/retention.rs` | `replica/tier/jobs.rs` |
//! | When does a move complete, or a tiering end? | `partition/disks.rs` | `replica/tier/jobs.rs` |
//! | How does a fetch get uploaded records? | `read/` | `replica/partition/tier_read.rs` |
//! | What can take the place of a lost object? | `repair/` | `admin/tier/repair/` |
//! | Who owns the bucket? | `bucket/ownership.rs` | `controller/backup/claim.rs` |
//! | May an operator take it back? | `bucket/takeover.rs` | `admin/tier/takeover.rs` |
//! | May this node write to it? | `bucket/handle.rs`, `bucket/probe.rs` | each writer |
//! | Which object is garbage? | `bucket/garbage/` | `controller/backup/keeper.rs` |
//! | What does a checkpoint hold? | `backup/draft.rs`, `backup/cuts.rs` | `controller/backup/writer.rs` |
//! | What does a restore do? | `backup/restore/` | `admin/backup/` |
//!
//! `objects/` has the formats of a partition's objects, and `backup/checkpoint/` those of checkpoints. `transfers` and
//! `cache` have the limits and the memory that all partitions of a broker share.
//!
//! The other hooks of the feature are these:
//!
//! | hook | job |
//! |---|---|
//! | `platform/bucket/` | the client, this low because configs hold its settings and the simulator replaces it |
//! | `config/tier.rs`, `config/topic_tiering.rs` | the configs of nodes and of topics |
//! | `log/partition/tier.rs` | reads a log for an upload |
//! | `metadata/tier_change.rs`, `metadata/bucket_change.rs` | the commands, which `metadata/image/apply/` applies |
//! | `metadata/image/tiers.rs`, `tier_notes.rs`, `bucket.rs` | the sections of the image |
//! | `replica/partition/tier.rs` | asks for decisions under the partition's lock, and changes the log |
//! | `controller/tier.rs` | packs the leaders' changes into commands |
//! | `controller/adoption/` | takes over a checkpoint's users, ACLs and configs, for a restore or a recovery |
//! | `cluster/backup.rs` | asks other nodes for the facts of a checkpoint |
//! | `admin/tier/`, `cli/tier.rs`, `cli/cluster/restore.rs` | the service `Tier`, and its commands |

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod backup;
pub mod bucket;
mod cache;
pub mod configs;
pub mod error;
pub mod objects;
pub mod partition;
pub mod read;
pub mod repair;
#[cfg(test)]
mod tests;
pub mod transfers;
pub mod write;
