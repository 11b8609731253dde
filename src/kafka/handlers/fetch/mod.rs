//! Requests that read logs: Fetch, ListOffsets and OffsetForLeaderEpoch.
//!
//! ```text
//! request ─→ handler ─→ session: the partitions that the fetcher follows; kept in a session_cache
//!                  └──→ gathering: read, and wait while there is not enough ─→ round: the records so far ─→ frame
//! ```

mod counts;
mod emptied_end;
pub(crate) mod epochs;
pub(crate) mod frame;
pub(crate) mod gathering;
pub(crate) mod handler;
pub(crate) mod list_offsets;
mod round;
pub(crate) mod session;
pub(crate) mod session_cache;
