//! The reasons for which the controller cannot keep the bucket up to date.

use crate::error::ControllerError;
use highwater_metadata::command::MetadataError;
use highwater_platform::store::{StoreError, StoreErrorKind};
use highwater_tier::bucket::BucketError;
use highwater_tier::checkpoint::error::CheckpointError;
use highwater_tier::error::TierError;

#[derive(Clone, Debug, thiserror::Error)]
pub enum KeeperError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    #[error(transparent)]
    Objects(#[from] TierError),
    #[error(transparent)]
    Controller(#[from] ControllerError),
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    /// A node may be unable to read the commands of tiered storage.
    #[error("tiered storage waits: {0}")]
    Waiting(String),
    #[error("the bucket holds records, but no readable checkpoint; give this cluster an empty bucket or prefix")]
    NotEmpty,
    #[error(
        "the store ignores conditional writes, or its object highwater-store is damaged; Highwater needs a store that \
         supports If-None-Match"
    )]
    NoConditionalWrites,
    #[error(
        "the controller writes no checkpoint before most voters have seen its store, which may be a copy of the \
         bucket: {0}; give all nodes the same highwater.tier.url"
    )]
    StoreNotShared(String),
    #[error("another writer took the number of the next checkpoint")]
    NumberTaken,
    #[error("the checkpoint has older offsets for some groups, because their coordinator did not respond: {0}")]
    OffsetsMissing(String),
}

impl KeeperError {
    pub(crate) fn is_store_full(&self) -> bool {
        use {CheckpointError::Store as OfCheckpoint, KeeperError::*};
        matches!(self, Store(error) | Checkpoint(OfCheckpoint(error)) if error.kind == StoreErrorKind::Full)
    }
}
