//! Requests that read logs: Fetch, ListOffsets and OffsetForLeaderEpoch.
//!
//! ```text
//! request ─→ handler ─→ session: the partitions that the fetcher follows; kept in a session_cache
//!                  └──→ gathering: read, and wait while there is not enough ─→ round: the records so far ─→ frame
//!                         ├─ reading: asks each partition, and loads records from the disk
//!                         └─ patience: decides for what the fetch waits, and how long
//! ```

mod counts;
mod emptied_end;
pub(crate) mod epochs;
pub(crate) mod frame;
mod gathering;
pub(crate) mod handler;
pub(crate) mod list_offsets;
mod patience;
pub(crate) mod reading;
mod round;
pub(crate) mod session;
pub(crate) mod session_cache;
