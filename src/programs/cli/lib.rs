//! The commands that call a cluster or read its files, and the parts that all commands share. `highwater_entry`
//! parses the command line, and calls a noun's `run`.
//!
//! ```text
//! acl, balance, broker, client_metrics, cluster, ─┐
//! group, mirror, quorum, quota, schema, tier,     ├→ cluster_access ─→ admin port (gRPC)
//! topic, txn, user; doctor also dials Kafka ports ┘
//! produce, consume, group redrive ─→ highwater_client ─→ Kafka port
//! login, logout ─→ the issuer, and the file of saved logins
//! log, security, profile ─→ files on this machine
//! ```
//!
//! Each noun has a file, and a directory for its larger commands. The crates `bench`, `dev`, `kafka_tools`, `kubernetes`
//! and `top` use the shared parts too:
//!
//! | module | subject |
//! |---|---|
//! | `options`, `addresses`, `profile_file`, `dev_cluster` | which cluster a command means |
//! | `cluster_access`, `staleness` | the first node that responds; the warning if it has no quorum |
//! | `admin_channel`, `saved_logins` | the credentials of each call; the login that goes with a cluster's addresses |
//! | `output`, `json`, `progress` | lines and tables; JSON from the messages of the admin API; progress bars |
//! | `confirmation`, `interrupt` | the question before a loss; Ctrl-C |

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod acl;
pub mod addresses;
mod admin_channel;
pub mod balance;
pub mod broker;
pub mod client_metrics;
pub mod cluster;
pub mod cluster_access;
pub mod confirmation;
pub mod consume;
pub mod dev_cluster;
mod disks;
pub mod doctor;
mod dynamic_configs;
pub mod events;
pub mod group;
pub mod group_lag;
pub mod interrupt;
pub mod json;
pub mod log;
pub mod login;
mod losses;
pub mod mirror;
pub mod options;
pub mod output;
pub mod produce;
pub mod profile;
mod profile_file;
pub mod progress;
pub mod quorum;
pub mod quota;
mod reassignments;
pub mod record_bytes;
mod record_json;
mod record_schemas;
mod saved_logins;
mod schedules;
pub mod schema;
pub mod security;
mod staleness;
pub mod tier;
pub mod topic;
pub mod txn;
pub mod user;
mod voters;
mod waiting_letters;
