//! Transactions, as one log sees them: which are open, which were aborted, and how far the log is stable.
//!
//! ```text
//! first batch of a transaction ─→ unstable: holds the last stable offset back
//! marker ─┬→ unstable: lets go once the high watermark has passed the marker
//!         └→ abort ─→ aborted: a row in memory ─→ aborted_file: older rows ─→ reader: the rows for one fetch
//! ```
//!
//! `unstable` and `aborted` are parts of the producer state. So they are snapshotted, recovered and truncated with it.
//! `owner` has its methods for them. See docs/internals/transactions.md.

pub(crate) mod aborted;
pub(crate) mod aborted_file;
mod owner;
pub mod reader;
pub mod types;
pub(super) mod unstable;
