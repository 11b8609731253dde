//! Configuration: the node's file, environment variables and flags; broker, topic and group configs under Kafka's
//! names.
//!
//! ```text
//! server.properties < KAFKA_… ─→ translate ─┐
//! highwater.toml ─→ toml_file ──────────────┼→ sources: dotted keys ─→ node: NodeConfig ─→ BrokerConfigs (Kafka's names)
//! HIGHWATER_… < flags ──────────────────────┘
//! ```
//!
//! Each broker, topic and group config is declared once, in the file of its subject (see `declare.rs`). Code reads it
//! through its typed [`key::Key`].
//!
//! The cluster's metadata holds configs, too. `metadata/image/config_layers.rs` tells which values are in force.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod acl;
pub mod admin;
pub mod assignment_interval;
pub mod balance;
pub mod bounded;
pub mod broker;
pub mod client_metrics;
pub mod console;
pub mod consumer;
pub mod coordinator;
mod declare;
mod declared_topics;
pub mod definition;
mod doubtful;
pub mod dynamic;
mod environment;
pub mod existing_cluster;
pub mod findings;
pub mod general;
mod given;
pub mod group;
pub mod jaas;
mod kafka_data;
pub mod key;
mod keys;
pub mod limits;
mod listener;
pub mod load;
#[cfg(test)]
mod manual;
pub mod mirror;
pub mod node;
mod node_facts;
pub mod paths;
pub mod properties;
mod refused;
pub mod sasl;
pub mod schedule;
pub mod schemas;
pub mod secret;
pub mod share;
pub mod sign_on;
pub mod sources;
pub mod storage;
pub mod streams;
pub mod tier;
pub mod tls;
pub mod toml_file;
pub mod topic;
pub mod topic_tiering;
pub mod transaction;
mod translate;
mod without_effect;
