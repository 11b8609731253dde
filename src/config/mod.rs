//! Configuration: the node's file, environment variables and flags; broker, topic and group configs under Kafka's
//! names.
//!
//! ```text
//! highwater.toml < HIGHWATER_… < flags ─→ NodeConfig ─→ BrokerConfigs (Kafka's names)
//! ```
//!
//! The cluster's metadata holds configs, too. `metadata/image/config_layers.rs` tells which values are in force.

pub mod acl;
pub mod admin;
pub mod broker;
pub mod definition;
pub mod dynamic;
mod environment;
pub mod general;
pub mod group;
pub mod jaas;
mod limits;
mod listener;
#[cfg(test)]
mod manual;
pub mod node;
mod node_facts;
pub mod paths;
pub mod properties;
mod refused;
mod sasl;
pub mod tls;
pub mod topic;
mod without_effect;
