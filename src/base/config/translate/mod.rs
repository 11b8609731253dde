//! Translates Kafka's settings into a node's own keys.
//!
//! ```text
//! server.properties ──────────────┐               ┌→ endpoints ─→ ports, between_nodes
//! KAFKA_… ─→ variables (bitnami) ─┼→ settings ─→ whole_node ─→ stores, logins (per_listener)
//! --set ──────────────────────────┘               └→ broker_configs
//! ```
//!
//! Each step takes the settings that it understands, and `broker_configs` accounts for the rest, so none is dropped
//! without a word. `beside` handles `KAFKA_…` variables on a node that has a configuration of Highwater's own.

pub(super) mod beside;
mod between_nodes;
mod bitnami;
mod broker_configs;
mod endpoints;
mod logins;
mod per_listener;
mod ports;
pub(super) mod settings;
mod stores;
#[cfg(test)]
mod tests;
pub(super) mod variables;
pub(super) mod whole_node;
