//! The log of one partition on one disk: Kafka's v2 record batches byte for byte, in segments with indexes.
//!
//! ```text
//! append  append ─→ producers: a retry? a gap? ─→ roll if due ─→ segment: .log, indexes ─→ epochs ─→ view: new end
//! flush   flusher: a queue for each disk ─→ flush: fdatasync without the log's lock ─→ checkpoint: the recovery point
//!                                        └→ journal: small appends of all logs, with one fdatasync
//! compact compaction: read the keys ─→ rewrite closed segments without the log's lock ─→ swap them in
//! read    reader ─→ view: the published segments ─→ segment: offset index, walk ─→ whole batches
//! open    folder ─→ recovery ─┬─ after a clean close ─→ checkpoint, epochs, producer_snapshot: trust the files
//!                             └─ otherwise ─→ segment/scan: check from the recovery point on, cut, rebuild the rest
//! ```
//!
//! The batch headers in the `.log` files are the truth. All other files (indexes, the epoch file, producer snapshots)
//! are derived from them. After a crash they may be stale or missing, and are rebuilt.
//!
//! | file | subject |
//! |---|---|
//! | `partition_log` | `PartitionLog`, the owner of one log's state |
//! | `append`, `roll` | new batches, new segments |
//! | `flusher`, `flush`, `flush_limits`, `unsynced`, `checkpoint` | making bytes durable, and noting how far they are |
//! | `journal/` | one sync for the small appends of many logs |
//! | `reader`, `view`, `timestamps` | reads and searches, without the log's lock |
//! | `empty_batches` | keeps the batches that compaction has emptied from consumers |
//! | `recent` | the newest batches in memory, shared by their readers |
//! | `recovery`, `close`, `close_many` | opening and closing |
//! | `truncation`, `retention` | removing the end of a log, its start, or all of it |
//! | `compaction/` | keeps the newest record of each key |
//! | `scrub`, `damage`, `known_damage`, `patch` | flipped bits: found, noted, filled in place or cut off |
//! | `epochs`, `producers`, `producer_snapshot` | leader epochs; the last batches of idempotent producers |
//! | `transactions/` | the last stable offset, and the index of aborted transactions |
//! | `segment/` | one segment, its indexes, and passes over its batches; knows nothing of the log that owns it |
//! | `folder/` | one log folder: its logs, and the open files, free space and errors that they share |
//! | `folder_set/`, `flusher_set` | all folders of a node: placement, failures, moves |
//! | `inspect/` | reads the files of a log from outside, for `highwater log` |
//! | `parallel` | many syncs on several threads |
//! | `checksum_line` | the CRC at the end of a small text file |
//! | `config`, `error` | the configs and errors of a log |

mod checkpoint;
mod checksum_line;
mod close;
mod empty_batches;
mod epochs;
mod flush_limits;
mod journal;
mod known_damage;
mod parallel;
mod producer_snapshot;
mod producers;
mod recent;
mod recovery;
mod retention;
mod roll;
mod segment;
mod timestamps;
mod truncation;
mod unsynced;
mod view;

pub mod append;
pub mod close_many;
pub mod compaction;
pub mod config;
pub mod damage;
pub mod error;
pub mod flush;
pub mod flusher;
pub mod flusher_set;
pub mod folder;
pub mod folder_set;
pub mod inspect;
pub mod partition_log;
pub mod patch;
pub mod reader;
pub mod scrub;
pub mod transactions;

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
