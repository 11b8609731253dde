//! Committed offsets: from a member's OffsetCommit to a record of `__consumer_offsets`, and back into memory.
//!
//! ```text
//! OffsetCommit ─→ commit ─→ stamps ─→ tombstones, for offsets of a former topic ─→ writes ─→ log (acks=all) ─→ committed
//! OffsetFetch ─→ fetch ─→ committed
//! TxnOffsetCommit ─→ transactional ─→ log ─→ undecided
//! a transaction's marker, in the log ─→ reading ─→ markers ─→ undecided ─→ committed
//! a new coordinator ─→ reading: the whole partition ─→ records ─→ loaded ─→ committed
//! a group's members, in the image ─→ publisher ─→ group_record ─→ log, for other programs
//! ```
//!
//! Three files delete offsets: `deletion` on request (OffsetDelete), `expirer` when they expire (rules in `expiry`),
//! and `tombstones` when their topic is deleted (search in `stale`).

mod adoption;
mod commit;
pub(super) mod committed;
mod deletion;
pub(super) mod expirer;
mod expiry;
mod export;
mod fetch;
mod group_record;
pub(super) mod loaded;
pub(super) mod log;
mod markers;
mod mirrored;
mod publisher;
pub(super) mod reading;
pub(super) mod records;
pub mod requests;
mod stale;
mod stamps;
mod tombstones;
pub(crate) mod transactional;
mod undecided;
mod writes;

// For the fuzz targets.
#[doc(hidden)]
pub use records::{decode_key, decode_value};
