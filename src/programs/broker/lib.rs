//! Builds the parts of a node, starts them from the lowest floor up, and stops them in reverse order.
//!
//! ```text
//! node::run ─┬→ folder: lock and identity ─→ parts: nothing started yet
//!            ├→ starting: quorum ─→ cluster port ─→ form or join ─→ logs ─→ admin port ─→ registration ─→ session
//!            │             ─→ groups ─→ replica port ─→ unfenced ─→ Kafka ports ─→ ready
//!            ├→ node::supervise: the disk, the quorum and the session, until a signal
//!            │             a node with the order of a recovery stops before the registration, and takes part in that
//!            └→ stopping: hand over leaders ─→ close ports ─→ close logs ─→ fence self ─→ quorum ─→ clean-stop marker
//! ```
//!
//! Raft, sessions and the cluster port live on a runtime of their own (`Parts::control`), the rest on the caller's.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

mod allocator;
mod client_ports;
mod crashes;
mod declared_topics;
mod directory_format;
mod dns_caches;
mod durability;
mod error;
mod folder;
mod format;
mod memory;
mod mirrored_groups;
mod node;
mod parts;
mod privacy;
mod registration;
mod starting;
mod stopping;

pub use error::BrokerError;
pub use node::{Ended, run};
