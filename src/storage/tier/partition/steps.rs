//! The steps of a tiered partition, and the reasons for which one fails.

use super::retention::Expiry;
use crate::bucket::error::BucketError;
use crate::error::TierError;
use highwater_config::tier::TierConfig;
use highwater_ids::*;
use highwater_log::config::LogConfig;
use highwater_log::error::ReadError;
use highwater_log::partition::tier::UploadSource;
use highwater_log::partition::transactions::reader::AbortedReader;
use highwater_metadata::image::tiers::{ObjectId, TieredPartition};
use highwater_metadata::tier_change::DisksReport;
use std::io;
use std::ops::Range;

/// The circumstances of one decision.
#[derive(Clone, Copy)]
pub struct Circumstances<'a> {
    pub config: &'a TierConfig,
    pub now_ms: i64,
    pub may_compact: bool,
    /// The last step was an upload. Other work comes first then, so that a busy partition gets it too.
    pub has_just_uploaded: bool,
}

/// A step that writes no object. It never waits for a [`BucketStep`], so a hanging upload delays no deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalStep {
    /// Drops the local records that are deleted, and finds those that local retention has passed.
    Trim,
    /// Commits a log start. The first one creates the partition's entry.
    RaiseStart { epoch: LeaderEpoch, start: Offset },
    /// Begins the log at the tiered end.
    Restart { epoch: LeaderEpoch, entry: TieredPartition, is_elected: bool },
    /// Appends the markers that a log lacks after such a restart.
    EndTransactions { epoch: LeaderEpoch, state: ObjectId },
}

/// A step that reads the bucket, and then changes the disk's copy of the uploaded records.
#[derive(Clone, Debug)]
pub enum CopyStep {
    /// Drops `offsets` from the disk, as far as the bucket has them. With `is_deep` their checksums are compared too.
    Release { entry: TieredPartition, offsets: Range<Offset>, is_deep: bool, unconfirmed_at: Option<Offset> },
    /// Puts about `bytes` of older records in front of the log.
    Download { entry: TieredPartition, log_start: Offset, bytes: u64 },
}

/// A step that concerns the disks of several replicas.
#[derive(Clone, Debug)]
pub enum DisksStep {
    /// Reads `offsets` in the bucket, because a move deletes them from their last disk.
    CheckForMove {
        epoch: LeaderEpoch,
        entry: TieredPartition,
        offsets: Range<Offset>,
    },
    Report(DisksReport),
    CopyHead(HeadCopy),
}

/// The oldest records of a partition, which this replica lacks and `holder` has.
#[derive(Clone, Debug)]
pub struct HeadCopy {
    pub holder: BrokerId,
    /// The two logs are known to agree in this leader epoch.
    pub epoch: LeaderEpoch,
    pub offsets: Range<Offset>,
    /// Compaction may have removed the holder's tombstones below this offset.
    pub removed_tombstones_end: Offset,
}

/// A step that leads to the next revision. A partition has one under way at a time.
pub struct BucketStep {
    pub epoch: LeaderEpoch,
    pub entry: TieredPartition,
    /// The topic's configs for the whole partition.
    pub config: LogConfig,
    pub work: BucketWork,
}

pub enum BucketWork {
    Upload(Box<Upload>),
    /// Removes the segments below the log start from the list, and those that retention has passed.
    Expire(Expiry),
    Compact,
}

/// Records that are due. One step uploads the first segment's worth of them.
pub struct Upload {
    pub source: UploadSource,
    pub aborted: AbortedReader,
    pub offsets: Range<Offset>,
    /// The last stable offset when the upload was planned.
    pub stable_end: Offset,
    /// The expected size of the segment.
    pub bytes: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum StepError {
    #[error(transparent)]
    Tier(#[from] TierError),
    #[error(transparent)]
    NotWritable(#[from] BucketError),
    #[error("the disk keeps the records from offset {from} on, because they cannot be read in the bucket: {error}")]
    Kept { from: Offset, error: TierError },
    #[error("this replica does not begin at the tiered end before it has seen the older records in the bucket: {0}")]
    CannotSkip(TierError),
    #[error(
        "the elected replica does not lead yet, because it may have the last copy of uploaded records: {0}; run \
         `highwater tier repair --deep`, or turn the tiering off if the bucket is lost for good"
    )]
    CannotLead(TierError),
    #[error("the oldest records cannot be copied from node {holder}: {reason}")]
    Head { holder: BrokerId, reason: String },
    #[error("the log cannot be read: {0}")]
    Read(#[from] ReadError),
    #[error("the log cannot be changed: {0}")]
    Disk(#[from] io::Error),
    #[error("the controller did not confirm the change: {0}")]
    Unconfirmed(String),
    /// Another leader, revision or config has come between, or the node is stopping. Nothing needs attention.
    #[error("the partition has changed meanwhile")]
    Outdated,
}

impl From<tokio::task::JoinError> for StepError {
    fn from(_: tokio::task::JoinError) -> StepError {
        StepError::Outdated
    }
}
