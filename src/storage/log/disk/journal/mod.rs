//! The journal of one log folder: one sync makes the small appends of many logs durable (decision 7).
//!
//! ```text
//! flush       the log's newest bytes ─→ stage ─→ commit: one write and one fdatasync for all logs ─→ acknowledged
//! checkpoint  change to the other file ─→ write and sync the segments ─→ the first file is free again
//! release     sync the log's segments ─→ commit a note that voids its entries ─→ its files may be cut or replaced
//! start       replay: write the entries into the segments ─→ sync them ─→ remove the journal
//! ```
//!
//! Every append also goes to its segment, within a second, and nobody but a start reads the journal. A flush for which
//! the journal has no room syncs its segment instead.
//!
//! | file | subject |
//! |---|---|
//! | `writer` | `Journal`: stage, commit, release; its `checkpoint` frees and removes the files |
//! | `spare` | the file that takes no commits, and the pace of its checkpoint |
//! | `checkpointer` | the worker that writes the tails of segments, and makes checkpoints |
//! | `segments` | the segments whose newest bytes only the journal has on the disk |
//! | `replay` | the journal of an earlier run: replayed, or set aside |
//! | `lap`, `plan`, `restore` | the steps of a replay: frames of a file, bytes for each log, writes into a segment |
//! | `file`, `entry` | the formats |

mod restore;
mod segments;
mod spare;

pub(crate) mod checkpointer;
pub(crate) mod entry;
pub(crate) mod file;
pub(crate) mod lap;
pub(crate) mod plan;
pub(crate) mod replay;
pub(crate) mod writer;
