//! The place: who owns the bucket, whether this node sees the right one, and which of its objects are garbage.
//!
//! ```text
//! the controller: ownership ─→ the image ─→ each node: probe ─→ handle: may this node write?
//! an operator: takeover ───────↗
//! ```

pub mod error;
pub mod garbage;
pub mod handle;
pub mod ownership;
pub mod probe;
pub mod takeover;
