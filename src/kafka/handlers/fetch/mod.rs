//! Requests that read logs: Fetch, ListOffsets and OffsetForLeaderEpoch.
//!
//! ```text
//! request ─→ handler ─→ session: the partitions that the fetcher follows; kept in a session_cache
//!                  └──→ gathering: read, and wait while there is not enough ─→ round: the records so far ─→ frame
//! ```

mod counts;
mod emptied_end;
pub mod epochs;
pub mod frame;
pub mod gathering;
pub mod handler;
pub mod list_offsets;
pub mod round;
pub mod session;
pub mod session_cache;
