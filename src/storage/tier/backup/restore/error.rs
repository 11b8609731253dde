//! The reasons for which a restore does not begin.

use crate::backup::checkpoint::error::CheckpointError;
use crate::bucket::error::BucketError;
use highwater_platform::bucket::RequestError;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreRefusal {
    #[error(
        "this cluster has used a bucket before. If a restore was interrupted here, that restore is complete. Otherwise \
         restore into a new cluster with empty data directories, or a single topic with --topic"
    )]
    NotNew,
    #[error("this cluster has begun a restore {0}; repeat that, or begin again with empty data directories")]
    BegunOtherwise(String),
    #[error("another cluster took over the bucket during this restore; begin again with empty data directories")]
    Overtaken,
    #[error(
        "topic {0} exists in this cluster and in the checkpoint; stop its clients, save its records, and delete it here first"
    )]
    TopicExists(String),
    #[error("cannot place topic {topic}: {reason}; start more brokers, or give --max-replicas")]
    Placement { topic: String, reason: String },
    /// The checkpoint or the topic that the operator has named.
    #[error("{0}")]
    NotFound(String),
    #[error("{0}")]
    Other(String),
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
}
