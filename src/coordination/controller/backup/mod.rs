//! Performs the decisions of `tier/backup/` and `tier/bucket/` while this node is the controller.
//!
//! ```text
//! keeper: one term ─→ claim ─→ writer: facts from the peers ─→ the next checkpoint ─→ a pass over the garbage
//! ```
//!
//! `restore` places the partitions of a checkpoint.

mod claim;
pub mod keeper;
pub mod peers;
pub mod restore;
mod writer;
