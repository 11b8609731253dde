//! The reasons for which a pass ends early. The segments that it has not replaced are still in place.

use crate::damage::Damage;
use crate::error::ReadError;
use std::io;

#[derive(Debug, thiserror::Error)]
pub enum CompactionError {
    /// The caller must note the damage, as it does for the scrub. The log is compacted again once it is repaired.
    #[error("the log is damaged from offset {} on: {}", .0.from, .0.reason)]
    Damaged(Damage),
    /// The log was cut, repaired or closed during the pass, or the topic is no longer compacted.
    #[error("the log has changed since the pass began")]
    Outdated,
    /// The caller wanted the pass to end.
    #[error("the pass was stopped")]
    Stopped,
    /// The pass has left out segments, and compacted the others.
    #[error("the disk has no room to rewrite some segments")]
    NoRoom,
    /// After a failed write or sync the log is offline, unless the disk was only full or a file could not be opened.
    #[error("the disk failed: {0}")]
    Disk(io::Error),
}

impl From<io::Error> for CompactionError {
    fn from(error: io::Error) -> CompactionError {
        match error.kind() {
            // Retention or the deletion of the topic has removed the file.
            io::ErrorKind::NotFound => CompactionError::Outdated,
            _ => CompactionError::Disk(error),
        }
    }
}

impl From<ReadError> for CompactionError {
    fn from(error: ReadError) -> CompactionError {
        match error {
            ReadError::Disk(error) => error.into(),
            // The log's own structure was read, so other segments than expected are there.
            ReadError::OutOfRange { .. } | ReadError::Damaged(_) => CompactionError::Outdated,
        }
    }
}
