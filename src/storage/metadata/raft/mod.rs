//! Connects openraft to the rest of the node: storage on disk, calls between nodes, and elections.
//!
//! The way of a command:
//!
//! ```text
//! leader     Quorum::propose ─→ openraft ─┬→ log_store ─→ log_writer ─→ sled_store: sled, then fdatasync
//!                                         └→ log_reader ─→ peer ─→ appends ─→ client ══ gRPC ══╗
//! follower   log_writer ←─ log_store ←─ openraft ←─ gate ←─ server ←═══════════════════════════╝
//! each node  once a majority has the command: state_machine ─→ image/apply ─→ publisher
//!                                                  └→ snapshot: one file, when `trimming` asks for it
//! ```
//!
//! A failover of the controller. openraft's own election timers are off:
//!
//! ```text
//! failover: the leader's process is gone, or silent ─→ election_state: may this voter campaign?
//!    ─→ client: pre-votes ══ gRPC ══ server ─→ failover, election_state of the other voters
//!    ─→ a majority would vote for this node ─→ openraft holds the election ─→ quorum.rs: a new Leadership
//! ```
//!
//! `reserve` keeps disk space for the log and the snapshot, so that a full disk does not end the node.

pub(crate) mod addresses;
mod appends;
pub(crate) mod applied_times;
pub mod change;
pub(crate) mod client;
pub mod contacts;
pub mod election_state;
pub(crate) mod failover;
mod flush_time;
mod folder;
mod gate;
pub(crate) mod identity;
mod key_value;
pub(crate) mod last_contact;
pub(crate) mod leader_signs;
mod log_error;
mod log_reader;
pub mod log_store;
mod log_writer;
pub mod messages;
mod pair_map;
mod patience;
mod peer;
pub(crate) mod recovery_files;
pub mod reserve;
mod round_trips;
pub mod server;
mod simulated_store;
mod sled_store;
pub mod snapshot;
mod snapshot_body;
mod snapshot_pieces;
pub(crate) mod state_machine;
#[cfg(test)]
mod storage_tests;
pub(crate) mod trimming;
pub mod types;
