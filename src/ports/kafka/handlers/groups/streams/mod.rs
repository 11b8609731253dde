//! Streams groups (KIP-1071) on the wire. `group::streams` makes the decisions.
//!
//! ```text
//! StreamsGroupHeartbeat ─→ request ─→ coordinator ─→ heartbeat: the response
//!                                                       └─→ internal_topics: creates the missing ones
//! ```

pub(crate) mod describe;
pub(crate) mod heartbeat;
mod internal_topics;
mod request;
pub(crate) mod topology_description;
