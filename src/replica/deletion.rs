//! Deletes the oldest records of partitions that this broker leads, for DeleteRecords and for the admin API.
//!
//! ```text
//! deletable_topic ─→ Deletion::begin: the leader's log start moves ─→ wait_for_replicas: the live followers' too
//! ```

use super::error::PartitionError;
use super::local_partitions::LocalPartitions;
use super::partition::Partition;
use super::watcher::Watcher;
use highwater_config::node::NodeConfig;
use highwater_ids::*;
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::image::topics::Topic;
use highwater_metadata::quorum::Quorum;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::broadcast::error::RecvError;

/// The state of a deletion in one partition.
pub enum Deletion {
    Failed(DeletionError),
    /// The leader's log starts at `required` or later, but some live replica still has records below it.
    Waiting {
        partition: Arc<Partition>,
        required: Offset,
        low_watermark: Offset,
    },
    /// No live replica has a record below this offset.
    Deleted(Offset),
}

/// The reason why no records of a topic may be deleted on request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TopicRefusal {
    #[error("the topic does not exist")]
    Unknown,
    #[error("the topic is internal, and the cluster needs its records")]
    Internal,
    #[error("the topic is only compacted; set cleanup.policy=compact,delete first")]
    OnlyCompacted,
    #[error("the topic is a mirror; delete the records at its source")]
    Mirror,
}

#[derive(Debug, thiserror::Error)]
pub enum DeletionError {
    #[error(transparent)]
    Topic(#[from] TopicRefusal),
    #[error("the topic has no such partition")]
    UnknownPartition,
    #[error("the offset is negative")]
    NegativeOffset,
    #[error(transparent)]
    Partition(#[from] PartitionError),
}

/// Returns the topic, if its records may be deleted on request.
pub fn deletable_topic<'a>(image: &'a Image, node: &NodeConfig, name: &str) -> Result<&'a Topic, TopicRefusal> {
    let topic = image.topic_by_name(name).ok_or(TopicRefusal::Unknown)?;
    if is_internal(name) {
        return Err(TopicRefusal::Internal);
    }
    if image.mirrors.is_read_only(topic.id) {
        return Err(TopicRefusal::Mirror);
    }
    let config = ConfigLayers::new(&image.configs, &node.kafka, node.node_id).topic_config(name);
    if config.compact && !config.delete { Err(TopicRefusal::OnlyCompacted) } else { Ok(topic) }
}

impl Deletion {
    /// Moves the leader's log start to `before`, or else to the high watermark. Blocks while that is written to the disk.
    pub fn begin(local: &LocalPartitions, topic: &Topic, number: i32, before: Option<Offset>) -> Deletion {
        if !usize::try_from(number).is_ok_and(|number| number < topic.partitions.len()) {
            return Deletion::Failed(DeletionError::UnknownPartition);
        }
        let Some(partition) = local.get(TopicPartition::new(topic.id, number)) else {
            return Deletion::Failed(PartitionError::NotHosted.into());
        };
        let deleted = match before {
            None => partition.delete_replicated_records(),
            Some(offset) if offset.0 >= 0 => partition.delete_records(offset).map(|_| offset),
            Some(_) => return Deletion::Failed(DeletionError::NegativeOffset),
        };
        match deleted {
            Ok(required) => Deletion::of_replicas(partition, required),
            Err(error) => Deletion::Failed(error.into()),
        }
    }

    /// Checks whether the live replicas have deleted the records, too.
    fn of_replicas(partition: Arc<Partition>, required: Offset) -> Deletion {
        match partition.low_watermark() {
            Ok(low_watermark) if low_watermark >= required => Deletion::Deleted(low_watermark),
            Ok(low_watermark) => Deletion::Waiting { partition, required, low_watermark },
            Err(error) => Deletion::Failed(error.into()),
        }
    }

    fn check_again(&mut self) {
        if let Deletion::Waiting { partition, required, .. } = &*self {
            *self = Deletion::of_replicas(partition.clone(), *required);
        }
    }
}

/// Waits until no live replica has any of the deleted records, or until the deadline.
pub async fn wait_for_replicas(quorum: &Quorum, mut deletions: Vec<&mut Deletion>, deadline: Instant) {
    // These updates tell when a broker dies. It is then not waited for any longer.
    let mut updates = quorum.subscribe();
    let watcher = Watcher::of_deletion();
    for (token, deletion) in (0..).zip(deletions.iter_mut()) {
        if let Deletion::Waiting { partition, .. } = &**deletion {
            partition.watch(&watcher, token);
            // A change before the watch began has set no mark, so check again.
            deletion.check_again();
        }
    }
    while deletions.iter().any(|deletion| matches!(**deletion, Deletion::Waiting { .. })) {
        tokio::select! {
            () = watcher.marked() => {
                let marked = watcher.take().into_iter().filter_map(|token| usize::try_from(token).ok());
                marked.for_each(|token| deletions[token].check_again());
            }
            update = updates.recv() => match update {
                Err(RecvError::Closed) => return,
                Ok(_) | Err(RecvError::Lagged(_)) => deletions.iter_mut().for_each(|deletion| deletion.check_again()),
            },
            () = tokio::time::sleep_until(deadline.into()) => return,
        }
    }
}
