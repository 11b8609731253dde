//! Compaction keeps the newest record of each key, and removes the older ones (cleanup.policy=compact).
//!
//! ```text
//! with the log's lock     owner: begin ──────────────────────────────────────────┐            ┌─→ owner: swap ─→ ...
//! without it                      └─→ dirtiness: is it due? ─→ pass: read the dirty part ─→ rewrite a group ─┘
//!                                                                      (key_map)             (survivors, output)
//! ```
//!
//! A log has a clean part, in which no key has two records, and a dirty part behind it. A pass first reads the dirty
//! part and notes the newest offset of each key. Then it rewrites all closed segments from the log's start on, group by
//! group, without the records that have a newer one. Only the swap of finished segments takes the log's lock.
//!
//! A compacted log has offsets without records. These rules keep its other files simple:
//!
//! - The last batch of a segment always stays, without records if need be. So each segment ends where the next one
//!   begins, a lost end is noticed, and followers reach the log's end.
//! - The first batch of each leader epoch stays as well. So the headers still tell where each epoch began.
//! - Only followers get the empty batches that these two rules leave (`log/partition/empty_batches.rs`).
//! - A compacted part is never cut. Its records may be missing because of newer ones behind the cut, so the log starts
//!   anew instead.
//!
//! | file | subject |
//! |---|---|
//! | `owner` | `impl PartitionLog`: the beginning of a pass or a prefix, and the swap |
//! | `plan` | decides whether a log is due, and which segments are rewritten together |
//! | `pass` | one pass: reads and writes, without the log's lock |
//! | `key_map` | the newest offset of each key, in a bounded memory |
//! | `survivors` | decides which records and batches stay |
//! | `aborted` | the batches of aborted transactions |
//! | `source`, `output` | reading checked batches; writing new segments |
//! | `swap` | new files take the place of old ones, whatever a crash interrupts |
//! | `state` | what the log remembers of its compaction |
//! | `detached` | a pass over batches in the bucket |
//! | `prepend` | records from the bucket go in front of the log, by a swap |
//! | `error` | the reasons for which a pass ends early |

mod aborted;
pub mod detached;
pub mod error;
mod key_map;
mod output;
mod owner;
pub(crate) mod pass;
pub mod plan;
pub mod prepend;
mod source;
pub mod state;
mod survivors;
pub(crate) mod swap;

pub use source::Pace;
