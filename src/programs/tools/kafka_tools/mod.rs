//! Stand-ins for Kafka's scripts, for the health checks and set-up steps of compose files. The name under which the
//! program is started chooses one, so a link named `kafka-topics.sh` is enough.
//!
//! ```text
//! program ─┬→ topics, cluster ─→ connection ─→ highwater_client ─→ Kafka port
//!          ├→ console_producer, console_consumer ─→ properties, connection ─→ highwater_cli's produce, consume
//!          └→ storage: needs no cluster
//! ```
//!
//! They print the lines of Kafka's scripts, because scripts search for them. They refuse a flag that they cannot honour.

mod cluster;
mod connection;
mod console_consumer;
mod console_producer;
pub mod program;
mod properties;
mod storage;
mod topics;
