//! The surroundings of every admin service: the parts of this node, the controller, and the other nodes.
//!
//! ```text
//! a service ─┬→ parts ─┬→ this node ─→ views, local_tier, log_folders: its state as messages
//!            │         ├→ the controller: intents ─→ errors: refusals as gRPC statuses
//!            │         └→ nodes: the admin ports of other nodes, one or many at once ─→ raw_codec
//!            ├→ progress: the stream of a long call
//!            └→ audit_notes: results that the audit log cannot see in a status
//! ```

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod audit_notes;
pub mod errors;
pub mod local_tier;
pub mod log_folders;
pub mod nodes;
pub mod parts;
pub mod progress;
pub mod raw_codec;
pub mod views;
