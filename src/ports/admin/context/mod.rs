//! The surroundings of every admin service: the parts of this node, the controller, and the other nodes.
//!
//! ```text
//! a service ─┬→ parts ─┬→ this node ─→ views, log_folders: its state as messages
//!            │         ├→ the controller: intents ─→ errors: refusals as gRPC statuses
//!            │         └→ nodes: the admin ports of other nodes, one or many at once ─→ raw_codec
//!            ├→ progress: the stream of a long call
//!            └→ audit_notes: results that the audit log cannot see in a status
//! ```

pub(crate) mod audit_notes;
pub(crate) mod errors;
pub(crate) mod log_folders;
pub mod nodes;
pub mod parts;
pub(crate) mod progress;
pub(crate) mod raw_codec;
pub(crate) mod views;
