//! The changes of a bucket's ownership, and the steps of a restore. Variants are only added at the end.

use super::image::tiers::TieredPartition;
use highwater_ids::*;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

/// Each change may be repeated.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum BucketChange {
    /// A new controller announces the id under which it writes the checkpoints after `newest_checkpoint`.
    Claim {
        #[serde(rename = "store_id")]
        bucket_id: Uuid,
        writer: Uuid,
        newest_checkpoint: u64,
    },
    /// The newest checkpoint comes from another cluster.
    Yield {
        to: ClusterId,
    },
    /// An operator takes the bucket back, or moves a cluster without tiered records to another one.
    TakeOver {
        #[serde(rename = "store_id")]
        bucket_id: Uuid,
        newest_checkpoint: u64,
    },
    BeginRestore {
        #[serde(rename = "store_id")]
        bucket_id: Uuid,
        writer: Uuid,
    },
    /// Creates a topic with its first partitions, or adds the next ones. No client can write to a partition before it
    /// has its records in the bucket.
    RestorePartitions(RestoredPartitions),
    FinishRestore {
        checkpoint: u64,
    },
    /// As `RestorePartitions`, in a cluster that owns the bucket and runs.
    RestoreTopic(RestoredPartitions),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RestoredPartitions {
    pub topic: TopicId,
    pub name: String,
    /// Used only with the first partitions.
    pub configs: BTreeMap<String, String>,
    /// The number of the first of `partitions`.
    pub first: usize,
    pub partitions: Vec<RestoredPartition>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RestoredPartition {
    pub replicas: Vec<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub tiered: Option<TieredPartition>,
}
