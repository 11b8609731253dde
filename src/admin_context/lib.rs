//! The surroundings of every admin service: the parts of this node, the other nodes, and the controller.
//!
//! ```text
//! a service ─┬→ parts, local_tier, log_folders: this node ─→ *_views: its state as messages
//!            ├→ nodes, peers: the admin ports of other nodes
//!            ├→ intents ─→ the controller ─→ errors: refusals as statuses
//!            └→ progress, stream_result, refused_items: results for the caller and for the audit log
//! ```

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod errors;
pub mod group_views;
pub mod local_tier;
pub mod log_folders;
pub mod nodes;
pub mod parts;
pub mod progress;
pub mod raw_codec;
pub mod refused_items;
pub mod stream_result;
mod streams_views;
pub mod topic_views;
pub mod transaction_views;
