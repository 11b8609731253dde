//! Reads the files of a log from outside, for `highwater log`: while the node runs, after it stopped, and on copies.
//! Nothing here writes, and nothing needs a [`PartitionLog`](super::partition::log::PartitionLog).
//!
//! ```text
//! dump    targets ─┬─→ batches: one batch after the other, good or damaged
//!                  └─→ entries: rows of an index, content of a small file
//! verify  targets ─→ surroundings: what the folder says of its log ─┬─→ segment_check ─→ batches, index_check
//!                                                                   └─→ entries
//! ```
//!
//! | file | subject |
//! |---|---|
//! | `targets` | the files that a path on the command line stands for |
//! | `file_kind` | what a file holds, by its name |
//! | `batches` | the batches of one `.log` file, over damaged places too |
//! | `journaled` | segments together with their batches in the journal |
//! | `entries` | index rows and small files as named fields |
//! | `surroundings` | the other files of a folder, as far as they tell how its log must look |
//! | `verify` | the order in which a folder is checked, and small files |
//! | `segment_check`, `index_check` | one segment with its indexes |
//! | `unreplayed` | segments whose newest records are only in the journal |
//! | `report` | the result for each file |
//! | `error` | the reasons for which a file cannot be inspected |

pub mod batches;
pub mod entries;
pub mod error;
pub mod file_kind;
mod index_check;
pub mod journaled;
pub mod report;
pub mod segment_check;
mod surroundings;
pub mod targets;
pub mod unreplayed;
pub mod verify;
