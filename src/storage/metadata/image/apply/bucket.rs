//! Commands about the bucket: its ownership, and a restore from it.

use super::Change;
use crate::bucket_change::{BucketChange, RestoredPartitions};
use crate::command::{Answer, ConfigResource, MetadataError};
use crate::event::Event;
use crate::image::bucket::{BucketState, Ownership};
use crate::image::topics::Topic;
use highwater_ids::*;
use std::sync::Arc;
use uuid::Uuid;

/// Writers that the image remembers. Only those since the last claim can have written a newer checkpoint.
const WRITERS_MAX: usize = 8;

impl Change<'_> {
    pub(super) fn change_bucket(&mut self, change: &BucketChange) -> Result<Answer, MetadataError> {
        let refuse = |reason: &str| Err(MetadataError::Invalid(reason.to_string()));
        let has_objects = || self.image.tiers.partitions.values().any(|partition| partition.stored.is_some());
        let mut state = self.image.tiers.bucket.clone();
        let (is_new, is_restoring) = (state.ownership.is_new(), state.ownership == Ownership::Restoring);
        match *change {
            BucketChange::Claim { bucket_id, writer, newest_checkpoint } => {
                if !is_new && (state.ownership != Ownership::Owned || state.bucket_id != bucket_id) {
                    return refuse("the cluster does not own this bucket");
                }
                let accepted_checkpoint = state.accepted_checkpoint.max(newest_checkpoint);
                state = BucketState { ownership: Ownership::Owned, bucket_id, accepted_checkpoint, ..state };
                add_writer(&mut state, writer);
            }
            BucketChange::Yield { to } if is_new => state.ownership = Ownership::Foreign { owner: to },
            BucketChange::Yield { .. } | BucketChange::TakeOver { .. } if is_restoring => {
                return refuse("a restore is not complete; run `highwater cluster restore` again");
            }
            BucketChange::Yield { to } => state.ownership = Ownership::Lost { to },
            BucketChange::TakeOver { bucket_id, .. } if bucket_id != state.bucket_id && has_objects() => {
                return refuse("tiered topics have records in another bucket; correct highwater.tier.url");
            }
            BucketChange::TakeOver { bucket_id, newest_checkpoint } => {
                state = inherit(state, bucket_id, newest_checkpoint)
            }
            BucketChange::BeginRestore { bucket_id, .. }
                if !is_new && (!is_restoring || bucket_id != state.bucket_id) =>
            {
                return refuse("this cluster has used a bucket before; restore into a new cluster");
            }
            BucketChange::BeginRestore { bucket_id, writer } => {
                state = BucketState { ownership: Ownership::Restoring, bucket_id, ..state };
                add_writer(&mut state, writer);
            }
            BucketChange::FinishRestore { checkpoint } if !is_restoring && checkpoint == state.inherited_checkpoint => {
            }
            BucketChange::RestorePartitions(_) | BucketChange::FinishRestore { .. } if !is_restoring => {
                return refuse("no restore is under way");
            }
            BucketChange::RestoreTopic(_) if state.ownership != Ownership::Owned => {
                return refuse("the cluster does not own the bucket");
            }
            BucketChange::RestorePartitions(ref restored) | BucketChange::RestoreTopic(ref restored) => {
                self.restore_partitions(restored)?
            }
            BucketChange::FinishRestore { checkpoint } => {
                let bucket_id = state.bucket_id;
                state = inherit(state, bucket_id, checkpoint);
            }
        }
        self.image.tiers.bucket = state;
        self.image.tiers.revision += 1;
        Ok(Answer::Done)
    }

    fn restore_partitions(&mut self, restored: &RestoredPartitions) -> Result<(), MetadataError> {
        let RestoredPartitions { topic: id, name, configs, first, partitions } = restored;
        let count = self.image.topic(*id).map(|topic| topic.partitions.len());
        if count.is_none() && self.image.topic_ids.contains_key(name) {
            return Err(MetadataError::TopicExists(name.clone()));
        }
        let end = first.saturating_add(partitions.len());
        if count.unwrap_or(0) >= end {
            return Ok(());
        }
        let (Ok(from), Ok(to), true) = (i32::try_from(*first), i32::try_from(end), count.unwrap_or(0) == *first) else {
            return Err(MetadataError::PartitionCountChanged);
        };
        let states = partitions.iter().map(|partition| self.first_partition(&partition.replicas));
        let states = states.collect::<Result<Vec<_>, _>>()?;
        if count.is_none() {
            let topic = Topic { id: *id, name: name.clone(), partitions: Default::default() };
            self.image.topics.insert(*id, Arc::new(topic));
            self.image.topic_ids.insert(name.clone(), *id);
            let resource = ConfigResource::Topic(name.clone());
            self.image.configs.change(&resource, configs.iter().map(|(name, value)| (name, Some(value))));
            self.events.push(Event::TopicCreated { topic: *id, name: name.clone(), partitions: to });
        } else {
            self.events.push(Event::PartitionsAdded { topic: *id, name: name.clone(), from, to });
        }
        for ((number, partition), state) in (from..to).zip(partitions).zip(states) {
            if let Some(tiered) = partition.tiered {
                self.image.tiers.partitions.insert(TopicPartition::new(*id, number), tiered);
                self.image.keep_tiered_start(TopicPartition::new(*id, number));
            }
            self.add_partitions(*id, name, vec![state], partition.leader_epoch);
            let end = partition.tiered.map_or(Offset::ZERO, |tiered| tiered.covered_end());
            self.image.note_fork(TopicPartition::new(*id, number), partition.leader_epoch, Some(end));
        }
        Ok(())
    }
}

fn add_writer(state: &mut BucketState, writer: Uuid) {
    state.writers.retain(|known| *known != writer);
    state.writers.push(writer);
    state.writers.drain(..state.writers.len().saturating_sub(WRITERS_MAX));
}

fn inherit(state: BucketState, bucket_id: Uuid, checkpoint: u64) -> BucketState {
    let (accepted_checkpoint, inherited_checkpoint) = (checkpoint, checkpoint);
    BucketState { ownership: Ownership::Owned, bucket_id, accepted_checkpoint, inherited_checkpoint, ..state }
}
