//! The log of one partition.
//!
//! ```text
//! append  append ─→ producers: a retry? a gap? ─→ roll if due ─→ segment: tail or .log, indexes ─→ view: new end
//! flush   flush: list the work ─→ a flusher writes and syncs without the log's lock ─→ checkpoint: recovery point
//! compact compaction: read the keys ─→ rewrite closed segments without the log's lock ─→ swap them in
//! read    reader ─→ view: the published segments ─→ segment: offset index, walk ─→ whole batches
//! open    recovery ─┬─ after a clean close ─→ checkpoint, epochs, producer_snapshot: trust the files
//!                   └─ otherwise ─→ segment/scan: check from the recovery point on, cut, rebuild the rest
//! ```
//!
//! The batch headers in the `.log` files are the truth. All other files (indexes, the epoch file, producer snapshots)
//! are derived from them. After a crash they may be stale or missing, and are rebuilt.
//!
//! `PartitionLog` in `log` owns these parts. Each keeps its own invariants, and none knows the log.
//!
//! | part | holds |
//! |---|---|
//! | `segment_list` | the segments, the log start and the log end |
//! | `writer`, `segment_age` | the active segment's open file and reserved blocks; its age, and when it is rolled |
//! | `durability` | the durable end, and the sealed segments and names that need a sync |
//! | `integrity` | known damage, and repairs that are not durable yet |
//! | `epochs`, `producers`, `producer_snapshot` | leader epochs; the last batches of idempotent producers |
//! | `transactions/` | the last stable offset, and the index of aborted transactions |
//! | `discarded` | deleted segments that the remover has yet to take away |
//! | `view` | the state that readers see |
//! | `checkpoint`, `checksum_line` | the recovery point and the log start on the disk |
//!
//! The operations put the changes of the parts and of the files in a safe order. Only they have methods of the log.
//!
//! | operation | subject |
//! |---|---|
//! | `append`, `flush` | new batches and segments, and making them durable |
//! | `close` | closing, and moving to another log directory |
//! | `truncation`, `retention` | removing the end of a log or all of it; removing its start |
//! | `compaction/` | keeps the newest record of each key |
//! | `recovery_point/` | spares a start after a crash most of the active segment |
//! | `memory` | the log's part of the node's memory; the expiry of producers |
//! | `known_damage` | flipped bits: noted, filled in place or cut off |
//!
//! The other files work without the log.
//!
//! | file | subject |
//! |---|---|
//! | `recovery` | opening |
//! | `reader`, `timestamps`, `tier` | reads, searches, and reads for uploads |
//! | `empty_batches` | keeps the batches that compaction has emptied from consumers |
//! | `scrub`, `patch` | finding flipped bits; planning their repair |
//! | `self_repair` | repairs that need no other copy |
//! | `change` | the changes that the simulator observes |

mod checksum_line;
mod discarded;
mod durability;
mod empty_batches;
mod integrity;
mod known_damage;
mod memory;
mod retention;
mod segment_age;
mod segment_list;
pub mod self_repair;
mod truncation;
mod writer;

pub(super) mod checkpoint;
pub(super) mod epochs;
pub(super) mod producer_snapshot;
pub(super) mod producers;
pub(super) mod recovery;
pub(super) mod view;
mod whole_batches;

pub mod append;
pub mod change;
pub(crate) mod close;
pub mod compaction;
pub mod flush;
pub mod log;
pub mod patch;
pub mod reader;
pub mod recovery_point;
pub mod scrub;
pub mod tier;
pub mod timestamps;
pub mod transactions;

#[cfg(test)]
mod tests;
