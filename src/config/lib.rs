//! Configuration: the node's file, environment variables and flags; broker, topic and group configs under Kafka's
//! names.
//!
//! ```text
//! server.properties < KAFKA_… ─→ translate ─┐
//! highwater.toml ─→ toml_file ──────────────┼→ sources: dotted keys ─→ node: NodeConfig ─→ BrokerConfigs (Kafka's names)
//! HIGHWATER_… < flags ──────────────────────┘
//! ```
//!
//! The cluster's metadata holds configs, too. `metadata/image/config_layers.rs` tells which values are in force.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod acl;
pub mod admin;
pub mod assignment_interval;
pub mod balance;
pub mod broker;
pub mod client_metrics;
pub mod console;
pub mod declared_topics;
pub mod definition;
mod doubtful;
pub mod dynamic;
mod environment;
pub mod findings;
pub mod general;
pub mod group;
pub mod jaas;
mod kafka_data;
mod keys;
mod limits;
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
mod sasl;
pub mod secret;
pub mod share;
mod share_definitions;
pub mod sources;
pub mod streams;
mod streams_definitions;
pub mod tier;
pub mod tls;
pub mod toml_file;
pub mod topic;
pub mod topic_tiering;
mod translate;
mod without_effect;
