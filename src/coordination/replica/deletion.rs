//! Deletes the oldest records of partitions that this broker leads, for DeleteRecords and for the admin API.
//!
//! ```text
//! deletable_topic ─→ Deletion::plan ─→ carry_out: the image stores it ─→ the leader's log start moves ─→ the followers'
//! ```

use super::error::PartitionError;
use super::local_partitions::LocalPartitions;
use super::partition::Partition;
use super::registry::PartitionRegistry;
use super::watcher::Watcher;
use highwater_config::node::NodeConfig;
use highwater_ids::*;
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::history::Position;
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::image::topics::Topic;
use highwater_metadata::intent::{ControllerChannel, SubmitError};
use highwater_metadata::levels::Feature;
use highwater_metadata::purges::{LeadersChange, stored_purge};
use highwater_metadata::quorum::Quorum;
use highwater_platform::{clock, threads};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::broadcast::error::RecvError;

/// Keeps a command well below the 256 KiB that one Raft entry may have.
const PURGES_MAX: usize = 1_000;
/// A request that does not wait for the followers must still delete its records.
const STORE_WAIT_MIN: Duration = Duration::from_secs(2);

/// The state of a deletion in one partition.
pub enum Deletion {
    Failed(DeletionError),
    /// Nothing is deleted yet. A deletion that stays in this state got no response from the controller.
    Planned(Arc<Partition>, Position),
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
    #[error("the topic is protected; set highwater.protected=false first")]
    Protected,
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
    if image.is_protected(name) {
        return Err(TopicRefusal::Protected);
    }
    if image.mirrors.is_read_only(topic.id) {
        return Err(TopicRefusal::Mirror);
    }
    let config = ConfigLayers::new(&image.configs, &node.kafka, node.node_id).topic_config(name);
    if config.compact && !config.delete { Err(TopicRefusal::OnlyCompacted) } else { Ok(topic) }
}

impl Deletion {
    /// Plans to delete the records below `before`, or else below the high watermark. May wait for the partition's lock.
    pub fn plan(local: &LocalPartitions, topic: &Topic, number: i32, before: Option<Offset>) -> Deletion {
        if !usize::try_from(number).is_ok_and(|number| number < topic.partitions.len()) {
            return Deletion::Failed(DeletionError::UnknownPartition);
        }
        let Some(partition) = local.get(TopicPartition::new(topic.id, number)) else {
            return Deletion::Failed(PartitionError::NotHosted.into());
        };
        if before.is_some_and(|offset| offset.0 < 0) {
            return Deletion::Failed(DeletionError::NegativeOffset);
        }
        match partition.plan_purge(before) {
            Ok(purge) => Deletion::Planned(partition, purge),
            Err(error) => Deletion::Failed(error.into()),
        }
    }

    /// Moves the leader's log start, if the image has the purge. Blocks while that is written to the disk.
    fn begin(image: &Image, partition: Arc<Partition>, purge: Position) -> Deletion {
        if must_store(image, purge) {
            return match image.partition(purge.partition).filter(|view| view.leader_epoch == purge.epoch) {
                Some(_) => Deletion::Planned(partition, purge),
                None => Deletion::Failed(PartitionError::NotHosted.into()),
            };
        }
        match partition.delete(Some(purge.offset), purge.epoch) {
            Ok(_) => Deletion::of_replicas(partition, purge.offset),
            Err(error) => Deletion::Failed(error.into()),
        }
    }

    fn planned(&self) -> Option<(Arc<Partition>, Position)> {
        if let Deletion::Planned(partition, purge) = self { Some((partition.clone(), *purge)) } else { None }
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

/// Carries out planned deletions. They are stored first, so that no later leader can miss one that a replica has begun.
pub async fn carry_out(local: &LocalPartitions, mut deletions: Vec<&mut Deletion>, deadline: Instant) {
    let PartitionRegistry { quorum, controller, .. } = &*local.registry;
    deletions.retain(|deletion| deletion.planned().is_some());
    let (planned, image) = (Vec::from_iter(deletions.iter().filter_map(|deletion| deletion.planned())), quorum.image());
    let unstored = Vec::from_iter(planned.iter().map(|(_, purge)| *purge).filter(|purge| must_store(&image, *purge)));
    if let Err(error) = store(&**controller, &unstored, deadline).await {
        logging::warn!(%error, "the controller has not confirmed a purge; repeat it once the cluster has a quorum");
    }
    let image = quorum.image();
    let begin =
        move || Vec::from_iter(planned.into_iter().map(|(partition, it)| Deletion::begin(&image, partition, it)));
    for (begun, deletion) in threads::spawn_blocking(begin).await.unwrap_or_default().into_iter().zip(&mut deletions) {
        **deletion = begun;
    }
    wait_for_replicas(quorum, deletions, deadline).await;
}

/// Has the image store purges, so that every later leader repeats them.
pub async fn store(
    controller: &dyn ControllerChannel,
    purges: &[Position],
    deadline: Instant,
) -> Result<(), SubmitError> {
    for part in purges.chunks(PURGES_MAX) {
        let change = LeadersChange { purges: part.iter().map(stored_purge).collect(), resignations: Vec::new() };
        let timeout = deadline.saturating_duration_since(clock::now()).max(STORE_WAIT_MIN);
        controller.submit(change.into(), timeout).await?;
    }
    Ok(())
}

fn must_store(image: &Image, purge: Position) -> bool {
    image.allows(Feature::StoredPurges) && purge.offset > Offset::ZERO && !image.purges.covers(purge)
}

/// Waits until no live replica has any of the deleted records, or until the deadline.
async fn wait_for_replicas(quorum: &Quorum, mut deletions: Vec<&mut Deletion>, deadline: Instant) {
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
