//! Decides which certificates a node shows and trusts, and whose a peer's certificate is.
//!
//! ```text
//! PEM files ─→ credentials (checked) ─→ reload (keeps them current) ─→ node: an acceptor for each port, connectors
//! configs changed at run time ─→ listener_configs ─→ the handshakes of a Kafka listener
//! a client's certificate ─→ subject ─→ mapping (java_pattern) ─→ its principal
//! a node's certificate   ─→ node_names ─→ admitted to the cluster port and the replica listener
//! ```

pub mod algorithms;
mod credentials;
mod java_pattern;
pub mod listener_configs;
mod mapping;
pub mod node;
mod node_names;
mod reload;
pub(crate) mod subject;
