//! Records on the disks of one node: Kafka's v2 record batches byte for byte, in segments with indexes.
//!
//! ```text
//! disk/        log directories open and close the logs; flushers take their flush tasks
//!   ↓
//! partition/   the log of one partition: append, read, flush, truncate, compact, recover
//!   ↓                                  ↓
//! segment/     a .log and its indexes  disk/folder/context: the journal, open files and free space of the directory
//! ```
//!
//! | module | subject |
//! |---|---|
//! | `partition/` | the log of one partition |
//! | `disk/` | the parts that many logs share: log directories, their journals and their flushers |
//! | `segment/` | one segment: its file, its tail in memory and its indexes; knows nothing of the log that owns it |
//! | `inspect/` | reads the files of a log from outside, for `highwater log` |
//! | `old_formats` | the traces of old releases |
//! | `config`, `error`, `damage` | the configs and errors of a log, and the note of a damaged range |

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests stand outside the platform seam")
)]

mod old_formats;
mod segment;

pub mod config;
pub mod damage;
pub mod disk;
pub mod error;
pub mod inspect;
pub mod partition;

#[cfg(test)]
mod testing;
