//! The command line: `serve` runs a node, `dev` a cluster on this machine; `log` reads files; the rest are clients.
//!
//! ```text
//! main ─→ command ─┬→ serve ─→ logging, broker::run
//!                  ├→ dev/args ─→ child processes of this executable
//!                  ├→ cluster, quorum, topic, broker, group, txn ─→ cluster_access ─→ admin port (gRPC)
//!                  │    cluster watch ─→ events/watcher, which continues at another node if it loses one
//!                  ├→ produce, consume ─→ client ─→ Kafka port
//!                  └→ log ─→ files on this machine
//! ```
//!
//! Each noun has a file, with a folder for its larger commands. `options` are shared by all commands, and `output`
//! prints lines, tables and JSON.

mod broker;
mod client;
mod cluster;
mod cluster_access;
pub mod command;
mod consume;
mod dev;
mod disks;
pub mod events;
mod group;
mod log;
pub mod logging;
mod options;
mod output;
mod produce;
mod quorum;
mod reassignments;
mod record_bytes;
mod serve;
mod times;
mod topic;
mod txn;
