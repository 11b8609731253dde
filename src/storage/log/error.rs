//! The errors of this crate, one for each operation. The layers above translate them to the codes of Kafka.

use highwater_ids::*;
use highwater_platform::disk;
use highwater_records::error::RecordError;
use std::io;
use std::path::PathBuf;

/// The reasons for which the log refuses an append. Nothing was written.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    #[error(transparent)]
    Invalid(#[from] RecordError),
    #[error("a batch of {size} bytes is over max.message.bytes = {limit}")]
    TooLarge { size: usize, limit: u32 },
    #[error("producer {producer} sent sequence {given}, expected {expected}")]
    OutOfOrderSequence { producer: ProducerId, given: i32, expected: i32 },
    #[error("producer {producer} sent sequence {given}, which it has used in a transaction that has ended")]
    SequenceOfEndedTransaction { producer: ProducerId, given: i32 },
    #[error("producer {producer} sent epoch {given}, the current one is {current}")]
    InvalidProducerEpoch { producer: ProducerId, given: ProducerEpoch, current: ProducerEpoch },
    #[error("a marker for producer {producer} has coordinator epoch {given}, the current one is {current}")]
    CoordinatorFenced { producer: ProducerId, given: i32, current: i32 },
    #[error("producer {producer} has a transaction open from offset {first_offset} on, and must end it first")]
    OpenTransaction { producer: ProducerId, first_offset: Offset },
    #[error("{limit} transactions are open in this partition, and no more may begin")]
    TooManyTransactions { limit: usize },
    /// The producer is new to this log, and active producers fill the node's share.
    #[error(transparent)]
    TooManyProducers(#[from] highwater_budget::Shortage),
    #[error("the fetched batch starts at offset {given}, but the log ends at {end}")]
    NotContiguous { given: Offset, end: Offset },
    /// The shortage passes ([`disk::is_transient`]). The log is intact and still serves reads (invariant 8).
    #[error("the records cannot be written now: the disk is full, or too many files are open")]
    NoSpace,
    /// The first failed write takes the data folder offline for good (replication.md, rule 19).
    #[error("the disk failed: {0}")]
    Disk(io::Error),
    #[error("this log went offline after a disk error; see the node's log")]
    Offline,
}

impl AppendError {
    /// Whether the refusal is final, and a leader with a longer log might not give it.
    pub fn rests_on_producer_state(&self) -> bool {
        use AppendError::*;
        matches!(
            self,
            OutOfOrderSequence { .. }
                | SequenceOfEndedTransaction { .. }
                | InvalidProducerEpoch { .. }
                | OpenTransaction { .. }
        )
    }
}

/// The reasons for which the log cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("offset {asked} is outside {start}..={end}")]
    OutOfRange { asked: Offset, start: Offset, end: Offset },
    #[error("the disk failed: {0}")]
    Disk(#[from] io::Error),
    #[error("the log holds damaged bytes: {0}")]
    Damaged(String),
}

impl ReadError {
    /// Whether the log's bytes may be damaged or lost, so that only another replica can help.
    pub fn suggests_damage(&self) -> bool {
        match self {
            ReadError::Damaged(_) => true,
            ReadError::Disk(error) => disk::is_unreadable(error),
            ReadError::OutOfRange { .. } => false,
        }
    }
}

/// The reasons for which a log was not cut.
#[derive(Debug, thiserror::Error)]
pub enum TruncateError {
    /// The log is offline, unless the error is one that passes and came while the cut was planned. Then nothing was
    /// changed.
    #[error(transparent)]
    Disk(#[from] io::Error),
    /// A header that had to be read is lost. Nothing was changed, and the log stays online: a flipped bit is no failed
    /// disk.
    #[error("the log cannot be truncated before it is repaired; it is damaged from offset {damaged_from} on: {reason}")]
    Damaged {
        /// All headers below this offset are good.
        damaged_from: Offset,
        reason: String,
    },
}

/// The reasons for which a data folder, or one log in it, cannot be opened or changed.
#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error("{path}: {reason}")]
    Damaged { path: PathBuf, reason: String },
    #[error("{path}: another process uses this data folder")]
    InUse { path: PathBuf },
    #[error("{path}: this log is open already")]
    AlreadyOpen { path: PathBuf },
    #[error("the log folder {path} is offline")]
    Offline { path: PathBuf },
    #[error("the log folder {path} {reason}")]
    Misconfigured { path: PathBuf, reason: String },
}

impl FolderError {
    /// Whether the error may be gone at the next try; see [`disk::is_transient`]. The failed try left no wrong state.
    pub fn is_transient(&self) -> bool {
        match self {
            FolderError::Io { source, .. } => disk::is_transient(source),
            FolderError::AlreadyOpen { .. } => true,
            FolderError::Damaged { .. }
            | FolderError::InUse { .. }
            | FolderError::Offline { .. }
            | FolderError::Misconfigured { .. } => false,
        }
    }
}

/// The reasons for which a replica does not move to another log folder.
#[derive(Debug, thiserror::Error)]
pub enum MoveError {
    #[error("{0} is not among this broker's log_dirs")]
    UnknownFolder(PathBuf),
    #[error("the replica has {bytes} bytes, but {path} has room for only {room}")]
    NoRoom { path: PathBuf, bytes: u64, room: u64 },
    #[error("the move was cancelled, or the replica is no longer served here")]
    Cancelled,
    #[error("a file of the log is missing or too short")]
    Changed,
    #[error(transparent)]
    Folder(#[from] FolderError),
}
