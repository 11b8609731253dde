//! The command line: `serve` runs a node, `dev` a cluster on this machine; `log` reads files; the rest are clients.
//!
//! ```text
//! main ─→ command ─┬→ serve ─→ logging, readiness, broker::run
//!                  ├→ kafka_tools, if the program has the name of one of Kafka's scripts
//!                  ├→ dev/args ─→ child processes of this executable
//!                  ├→ cluster, quorum, topic, broker, group, txn, user, acl ─→ cluster_access ─→ admin port (gRPC)
//!                  │    cluster watch ─→ events/watcher, which continues at another node if it loses one
//!                  ├→ top ─→ admin port, again and again
//!                  ├→ quota, dynamic_configs (of topics, groups, brokers) ─→ admin port; doctor ─→ both ports
//!                  ├→ produce, consume, bench, group redrive ─→ client ─→ Kafka port
//!                  └→ log, security, profile ─→ files on this machine
//! ```
//!
//! Each noun has a file, with a folder for its larger commands. `options` are shared by all commands, and `output`
//! prints lines, tables and JSON. `client_settings` holds the credentials for both ports. `addresses` decides
//! which cluster is meant, and `staleness` notices a node without a quorum.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod acl;
pub mod addresses;
pub mod balance;
pub mod broker;
pub mod client_metrics;
pub mod cluster;
pub mod cluster_access;
pub mod confirmation;
pub mod consume;
pub mod dev_cluster;
pub mod disks;
pub mod doctor;
pub mod dynamic_configs;
pub mod events;
pub mod group;
pub mod group_lag;
pub mod interrupt;
pub mod json;
pub mod log;
pub mod mirror;
pub mod options;
pub mod output;
pub mod produce;
pub mod profile;
pub mod profile_file;
pub mod progress;
pub mod quorum;
pub mod quota;
pub mod reassignments;
pub mod record_bytes;
pub mod record_json;
pub mod security;
pub mod staleness;
pub mod tier;
pub mod topic;
pub mod txn;
pub mod user;
pub mod voters;
pub mod waiting_letters;
