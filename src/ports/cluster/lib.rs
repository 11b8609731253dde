//! Communication between nodes: forming and joining a cluster, broker sessions, requests forwarded to the controller.
//!
//! ```text
//! an empty node ─→ formation ─→ decision ─┬→ joining ─→ Join ────────→ service ─→ admission (on the controller)
//!                                         └→ initialize the quorum, or wait
//! each broker ───→ session ───→ Register, then a heartbeat stream ─→ service ─→ sessions ─→ controller::liveness
//!                                                                      └→ agreement: the same metadata everywhere?
//! any room ──────→ channel ─→ split ─→ Submit (or directly, on the controller itself) ─→ service ─→ controller
//!                     └─→ confirmation ─→ AwaitApplied, at all brokers, after a change of users, tokens, ACLs or quotas
//! any node ──────→ states ───→ PartitionStates and DiskSpace, at the broker that hosts the replicas
//! a coordinator ─→ log_ends ─→ LogEnds, at the leaders of the partitions
//! a coordinator ─→ share_loads ─→ LoadShares, at the leaders whose share partitions have work without a fetch
//! a schedule's leader ─→ clocks ─→ ReadClock, at some other brokers
//! the controller → membership: vote of a wiped node, lost learners ─→ handover ─→ Campaign, once it has lost its vote
//! a broker without a quorum ─→ isolation ─→ Describe, at all nodes: should its clients look for other brokers?
//! a node that has just started ─→ new_address ─→ TellAddress, at all nodes, while DNS caches may be outdated
//! a node, when the level rises ─→ format_guard: older releases must refuse its data directory
//! a node below the oldest level ─→ old_nodes ─→ Describe, at all nodes: does an earlier release still run?
//! the survivors of a lost majority ─→ recovery: a new history, from the newest of their metadata
//! a node that another cluster misses ─→ second_cluster: must its own cluster stop?
//! a node whose folder was lost ─→ refill: logs the loss, and the progress of the repair
//! ```
//!
//! `server` opens the cluster port and starts the tasks behind it. `peers` connects to the ports of other nodes.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

mod admission;
mod agreement;
mod backup;
pub mod channel;
pub mod clocks;
pub mod confirmation;
mod delays;
mod disk_space;
pub mod format_guard;
pub mod formation;
mod handicaps;
mod handover;
mod health_facts;
pub mod isolation;
pub mod joining;
mod late_attempts;
mod log_ends;
mod membership;
pub mod new_address;
pub mod node;
pub mod old_nodes;
pub mod recovery;
pub mod refill;
mod second_cluster;
pub mod server;
mod service;
pub mod session;
mod sessions;
pub mod share_loads;
mod split;
pub mod states;
mod wait_logger;

#[cfg(test)]
mod story_tests;
#[cfg(test)]
mod testing;
