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

mod acl;
mod addresses;
mod amounts;
mod balance;
mod bench;
mod broker;
mod client;
mod client_metrics;
mod cluster;
mod cluster_access;
pub mod command;
mod completions;
mod config;
mod confirmation;
mod consume;
mod dev;
mod disks;
mod doctor;
mod dynamic_configs;
pub mod events;
mod group;
mod group_lag;
mod interrupt;
mod kafka_tools;
mod kubernetes;
mod log;
pub mod logging;
mod man;
mod mirror;
mod options;
mod output;
mod produce;
mod profile;
mod profile_file;
mod progress;
mod quorum;
mod quota;
mod readiness;
mod reassignments;
mod record_bytes;
mod record_json;
mod security;
mod serve;
mod staleness;
mod tier;
mod times;
mod top;
mod topic;
mod txn;
mod user;
mod voters;
mod waiting_letters;

use crate::security::client_settings;
