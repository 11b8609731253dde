//! The reasons for which a node must not use the bucket, and for which the controller cannot keep it up to date.

use crate::backup::checkpoint::error::CheckpointError;
use crate::error::TierError;
use highwater_ids::ClusterId;
use highwater_metadata::command::MetadataError;
use highwater_metadata::image::Image;
use highwater_platform::bucket::{RequestError, RequestErrorKind};

/// The reason why a node must not write to the bucket, nor rely on it for records that it drops.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BucketError {
    #[error("the controller has not claimed the bucket; `highwater tier status` tells why")]
    Unclaimed,
    #[error("a restore is not complete; if it was interrupted, run `highwater cluster restore` again")]
    Restoring,
    #[error(
        "cluster {0} has taken over the bucket, so this cluster uploads and deletes nothing; stop one of the two, and \
         run `highwater tier claim` if this one is to go on"
    )]
    Lost(ClusterId),
    #[error(
        "the bucket is ahead of this cluster, which runs on an old copy of its data directories, or has a twin that \
         runs on a copy; stop it, and get the newer records back with `highwater cluster restore` in a new cluster \
         with empty data directories"
    )]
    StaleData,
    #[error(
        "this recovered cluster has not taken its bucket back, so its new records are only on the disks; run \
         `highwater tier claim`, which first checks whether the bucket has anything newer"
    )]
    LeftByRecovery,
    #[error(
        "the bucket belongs to cluster {0}; rebuild that cluster here with `highwater cluster restore`, or give this \
         cluster a prefix of its own in highwater.tier.url"
    )]
    Foreign(ClusterId),
    #[error("this node has not seen the bucket's probe object and a new checkpoint yet")]
    NotProbed,
    #[error(
        "{0} has got no checkpoint since this node started; either the controller cannot write one, or this node's \
         highwater.tier.url leads to a copy of the bucket"
    )]
    NoNewCheckpoint(String),
    #[error(
        "{url} lacks this cluster's checkpoint {expected}, so it is a copy of the bucket that is not up to date; \
         give all nodes the same highwater.tier.url, and copy all objects while they are stopped. \
         `highwater tier claim --dry-run` shows what going on with this copy would lose"
    )]
    OlderCopy { url: String, expected: u64 },
    #[error(
        "{url} lacks records of {partitions} of this cluster's partitions, so it may be an incomplete copy of the \
         bucket; copy the missing objects, or correct highwater.tier.url. `highwater tier claim --dry-run` names the \
         records"
    )]
    PartialCopy { url: String, partitions: u64 },
    #[error(
        "{0} lacks this cluster's probe object, so it is not the bucket that the cluster uses; all nodes need the same \
         highwater.tier.url, and a directory must be shared between their machines"
    )]
    OtherBucket(String),
    #[error("the object {0} was just written, and is gone; check that the bucket's directory stays mounted")]
    Vanished(String),
    #[error("this cluster was restored with --read-only, so it never changes the bucket")]
    ReadOnly,
    #[error(transparent)]
    Request(#[from] RequestError),
}

impl BucketError {
    /// Returns the error of a cluster in the state `Restoring`.
    pub fn of_restore(image: &Image) -> BucketError {
        if image.tiers.bucket.is_restoring() { BucketError::Restoring } else { BucketError::ReadOnly }
    }

    /// Returns the error of a cluster that has lost its bucket to `owner`.
    pub fn lost(image: &Image, owner: ClusterId) -> BucketError {
        match image.last_recovery() {
            _ if owner != image.cluster_id => BucketError::Lost(owner),
            Some(_) => BucketError::LeftByRecovery,
            None => BucketError::StaleData,
        }
    }
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum KeeperError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    #[error(transparent)]
    Objects(#[from] TierError),
    /// The controller has not committed a command.
    #[error("{0}")]
    Controller(String),
    #[error("{0}")]
    CannotClaim(String),
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    /// A node may be unable to read the commands of tiered storage.
    #[error("tiered storage waits: {0}")]
    Waiting(String),
    #[error("the bucket holds records, but no readable checkpoint; give this cluster an empty bucket or prefix")]
    NotEmpty,
    #[error(
        "the bucket ignores conditional writes, or its object highwater-store is damaged; Highwater needs a bucket \
         that supports If-None-Match"
    )]
    NoConditionalWrites,
    #[error(
        "the controller writes no checkpoint before most voters have seen its bucket, which may be a copy: \
         {0}; give all nodes the same highwater.tier.url"
    )]
    BucketNotShared(String),
    #[error("another writer took the number of the next checkpoint")]
    NumberTaken,
    #[error("the checkpoint has older offsets for some groups, because their coordinator did not respond: {0}")]
    OffsetsMissing(String),
}

impl KeeperError {
    pub fn is_bucket_full(&self) -> bool {
        use {CheckpointError::Request as OfCheckpoint, KeeperError::*};
        matches!(self, Request(error) | Checkpoint(OfCheckpoint(error)) if error.kind == RequestErrorKind::Full)
    }
}
