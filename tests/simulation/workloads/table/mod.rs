//! Writers set and delete the keys of a compacted topic, whose cleaner runs all the time.
//!
//! ```text
//! writer: plain or in transactions ─→ the writes, with their offsets ─┬→ restorer: skips only replaced records
//!                                                                     └→ copies: each replica's disk, and a consumer
//!                                                                          └→ leftovers: is compaction complete?
//! ```

mod copies;
mod leftovers;
mod play;
mod restorer;
mod shared;
mod writer;

pub use self::play::{configure, play};
