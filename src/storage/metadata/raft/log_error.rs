//! Why the log store failed.

use super::folder;
use super::types::CodecError;
use highwater_platform::disk;
use std::io;
use std::path::{Path, PathBuf};

#[derive(Debug, thiserror::Error)]
pub enum LogStoreError {
    #[error(
        "the disk is full and the metadata store's reserve is used up: make room below {0} and start the node again"
    )]
    Full(PathBuf),
    #[error("another process has locked the metadata folder: {0}; stop that process first")]
    Locked(sled::Error),
    #[error(transparent)]
    Sled(#[from] sled::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("cannot encode or decode entry {index} of the metadata log: {source}")]
    Codec { index: u64, source: CodecError },
    #[error("cannot encode or decode the {what} of the metadata log: {source}")]
    Meta { what: &'static str, source: CodecError },
    #[error("entry {0} of the metadata log is incomplete on disk")]
    Torn(u64),
    #[error("the metadata log takes no more writes, because its writer stopped")]
    Stopped,
    #[error("an earlier run could not write or sync its files ({0})")]
    Lossy(String),
}

/// openraft takes only this kind of error.
impl From<LogStoreError> for io::Error {
    fn from(error: LogStoreError) -> io::Error {
        io::Error::other(error)
    }
}

impl LogStoreError {
    /// Notes a failed write in `dir` as a loss, unless the disk was only full. A full disk takes nothing more, but keeps
    /// the data that it took. Any other failure may have lost earlier data. Returns the error to report.
    pub(super) fn note_failed_write(self, dir: &Path) -> LogStoreError {
        let (LogStoreError::Sled(sled::Error::Io(error)) | LogStoreError::Io(error)) = &self else { return self };
        if !disk::is_transient(error) {
            folder::note_loss(dir, &error.to_string());
        }
        if disk::is_full(error) { LogStoreError::Full(dir.to_path_buf()) } else { self }
    }
}
