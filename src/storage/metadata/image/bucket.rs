//! The cluster's relation to its bucket.

use highwater_ids::ClusterId;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The bucket id of a cluster that was restored read-only. No probe object has it, and such a cluster stays in
/// [`Ownership::Restoring`] for good. Either fact keeps a node from writing.
pub const READ_ONLY_BUCKET: Uuid = Uuid::from_u128(1);
/// The writer that marks a read-only restore as complete.
pub const READ_ONLY_COMPLETE: Uuid = Uuid::nil();

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BucketState {
    pub ownership: Ownership,
    /// The id in the bucket's probe object. Nil until the cluster has claimed a bucket.
    #[serde(rename = "store_id")]
    pub bucket_id: Uuid,
    /// The ids under which this cluster's latest controllers wrote checkpoints, oldest first. A checkpoint of any other
    /// writer comes from another cluster, even if a copy of the data directories gave it the same cluster id.
    pub writers: Vec<Uuid>,
    /// The newest checkpoint at the last claim. This checkpoint and older ones need no known writer.
    pub accepted_checkpoint: u64,
    /// The newest checkpoint at the last restore or takeover. This checkpoint and older ones describe another history,
    /// so they do not tell which objects are garbage.
    pub inherited_checkpoint: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ownership {
    #[default]
    Unclaimed,
    Owned,
    /// A restore has begun and is not complete. Nothing is uploaded or deleted meanwhile.
    Restoring,
    /// Another cluster wrote a newer checkpoint. This one only reads from the bucket.
    Lost {
        to: ClusterId,
    },
    /// The bucket belonged to another cluster before this one could claim it.
    Foreign {
        owner: ClusterId,
    },
}

impl BucketState {
    pub fn is_read_only(&self) -> bool {
        self.bucket_id == READ_ONLY_BUCKET
    }

    /// Tells whether a restore has begun and is not complete.
    pub fn is_restoring(&self) -> bool {
        self.ownership == Ownership::Restoring && !self.writers.contains(&READ_ONLY_COMPLETE)
    }

    /// Returns the checkpoint of a read-only restore. Its number is the cluster's first writer.
    pub fn read_only_checkpoint(&self) -> Option<u64> {
        self.writers.first().filter(|_| self.is_read_only()).map(|writer| writer.as_u64_pair().1)
    }
}

impl Ownership {
    /// Tells whether the cluster has never owned a bucket.
    pub fn is_new(self) -> bool {
        matches!(self, Ownership::Unclaimed | Ownership::Foreign { .. })
    }
}
