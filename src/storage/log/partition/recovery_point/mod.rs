//! The recovery point inside the active segment. A start after a crash checks only the bytes behind it, and leaves
//! those before it to the scrub.
//!
//! ```text
//! with the log's lock  begin: note the state ┐            ┌ confirm: is it durable? ┐              ┌ publish: rename
//! without it                                 └→ a flush ──┘                         └→ sync, write ┘
//! ```
//!
//! Invariants:
//! - The segment's bytes and index rows below the stored point are durable in their own files, not only in the journal.
//! - The point is removed before any of them is cut or replaced, and before the epochs below it change.
//!
//! | file | subject |
//! |---|---|
//! | `file` | the format, and whether a segment fits a point |
//! | `state` | the point that a log has stored, and when the next one is due |
//! | `owner` | `impl PartitionLog`: storing and removing a point |

pub(crate) mod file;
pub mod owner;
pub mod state;
