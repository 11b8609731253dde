//! Exports committed offsets for the checkpoints of tiered storage, and commits those of a restore.

use super::requests::{Committed, OffsetCommit, OffsetWrite};
use crate::coordinator::Coordinator;
use crate::error::GroupError;
use crate::machine::Machine;
use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use highwater_metadata::history::{Continuity, Position};
use highwater_metadata::image::Image;
use highwater_metadata::share_state::{from_steps, partition_of, unfolded};
use highwater_platform::clock;
use highwater_proto::metadata::Receipts;
use highwater_tier::backup::checkpoint::offsets::{PartitionOffset, SHARE_START, TopicOffsets};
use std::sync::Arc;

/// The size from which a page takes no further offset.
const PAGE_BYTES: usize = 1 << 20;
/// The size of an offset's numbers and lengths.
const OFFSET_BYTES: usize = 24;

impl Coordinator {
    /// Returns the next offsets of an offsets partition, behind a group, topic and partition. The flag tells whether
    /// more may follow.
    pub fn export_offsets(
        &self,
        number: i32,
        epoch: LeaderEpoch,
        after: Option<(&str, &str, i32)>,
    ) -> Result<(Vec<TopicOffsets>, bool), GroupError> {
        let mut led = self.runtime.partitions().into_iter();
        let partition = led.find(|led| led.id.partition == number && led.epoch >= epoch && !led.is_gone());
        let groups = partition.ok_or(GroupError::NotCoordinator)?.groups().ok_or(GroupError::Loading)?;
        let (mut page, mut bytes) = (Vec::<(&str, Arc<str>, Vec<PartitionOffset>)>::new(), 0);
        let pack = |(group, topic, offsets): (&str, Arc<str>, Vec<_>)| TopicOffsets {
            group: group.into(),
            topic: topic.to_string(),
            partitions: offsets.into(),
        };
        let image = self.runtime.image();
        for handle in groups.iter().filter(|handle| after.is_none_or(|(group, ..)| handle.group.as_str() >= group)) {
            let (group, state) = (handle.group.as_str(), handle.lock());
            let is_share = state.machine.is_share();
            let unlettered = |topic: &str, partition| {
                let id = TopicPartition::new(*image.topic_ids.get(topic).filter(|_| is_share)?, partition);
                first_without_letter(id, &state.offsets.shares.all().get(&id)?.extras.receipts, &image)
            };
            for (topic, partition, committed) in state.offsets.all_with_starts(&image) {
                if after.is_some_and(|after| (group, &*topic, partition) <= after) {
                    continue;
                }
                if bytes >= PAGE_BYTES {
                    return Ok((page.into_iter().map(pack).collect(), true));
                }
                bytes += OFFSET_BYTES + committed.metadata.len();
                let metadata = if is_share { SHARE_START } else { &*committed.metadata };
                let offset =
                    unlettered(&topic, partition).map_or(committed.offset, |first| first.min(committed.offset));
                let offset = PartitionOffset { partition, offset, metadata: metadata.to_string() };
                match page.last_mut().filter(|last| last.0 == group && last.1 == topic) {
                    Some((.., offsets)) => offsets.push(offset),
                    None => {
                        bytes += group.len() + topic.len();
                        page.push((group, topic, vec![offset]));
                    }
                }
            }
        }
        Ok((page.into_iter().map(pack).collect(), false))
    }

    /// Commits restored offsets, also if members wait. They get no leader epoch, because they may have been capped.
    pub async fn restore_offsets(&self, offsets: TopicOffsets) -> Result<(), GroupError> {
        let TopicOffsets { group, topic, partitions } = offsets;
        if partitions.iter().any(|one| one.metadata == SHARE_START) {
            let id = self.runtime.image().topic_ids.get(&topic).copied().ok_or(GroupError::UnknownTopicOrPartition)?;
            let starts = partitions.iter().map(|one| (TopicPartition::new(id, one.partition), Offset(one.offset)));
            return self.reset_share_offsets(&group, starts.collect()).await;
        }
        let mut commit = OffsetCommit { group: group.clone(), generation: -1, ..OffsetCommit::default() };
        for PartitionOffset { partition, offset, metadata } in partitions.iter() {
            if self.is_offset_metadata_too_large(&metadata) {
                return Err(GroupError::OffsetMetadataTooLarge);
            }
            if self.runtime.image().partition_by_name(&topic, partition).is_none() {
                return Err(GroupError::UnknownTopicOrPartition);
            }
            let (metadata, commit_ms) = (metadata.into(), clock::wall_ms());
            let committed = Committed { offset, leader_epoch: -1, metadata, commit_ms, ..Committed::default() };
            commit.offsets.push(OffsetWrite { topic: topic.clone(), partition, committed });
        }
        let is_restoring = self.runtime.image().tiers.bucket.is_restoring();
        self.commit_offsets_with(commit, is_restoring).await?;
        if let Some((partition, handle)) = self.find(&group)? {
            self.runtime.with_group(&partition, &handle, |state, now| match &mut state.machine {
                Machine::Classic(group) => ((), group.topic_restored(topic, now)),
                _ => ((), Vec::new()),
            });
        }
        Ok(())
    }
}

/// Returns the first dead record of a queue whose letter a fork may have taken. The queue's leader sets the group back
/// only when it notices the fork, and a checkpoint may be written before that.
fn first_without_letter(queue: TopicPartition, receipts: &[Receipts], image: &Image) -> Option<i64> {
    let first_of = |receipts: &Receipts| {
        let (partition, epoch) = (partition_of(&receipts.target)?, LeaderEpoch(receipts.target_epoch));
        if image.forks(partition).last().is_none_or(|fork| fork.epoch <= epoch) {
            return None;
        }
        let is_in_doubt = |end| {
            let continuity = image.continuity(Position { partition, epoch, offset: Offset(end) });
            matches!(continuity, Continuity::PartsAt(_) | Continuity::Undecided)
        };
        let (records, letters) = (unfolded(&receipts.source_ends), unfolded(&receipts.target_ends));
        let lost = from_steps(&records).zip(from_steps(&letters)).filter(|(_, letter)| is_in_doubt(*letter));
        lost.map(|(record_end, _)| record_end.max(1) - 1).min()
    };
    receipts.iter().filter(|it| partition_of(&it.source) == Some(queue)).filter_map(first_of).min()
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::{BrokerId, TopicId};
    use highwater_metadata::share_state::{folded, key_of, to_steps};
    use highwater_proto::metadata::{RecoveredPartition, RecoveredTopic, Recovery};

    #[test]
    fn a_checkpoint_passes_no_dead_record_whose_letter_is_lost() {
        let [queue, letters] = [1, 2].map(|number| TopicPartition::new(TopicId(uuid::Uuid::from_u128(number)), 0));
        let mut image = Image::default();
        image.add_unseen_partition((letters.topic, "dlq"), vec![BrokerId(1)], LeaderEpoch(0));
        let receipts = [Receipts {
            source: Some(key_of(queue)),
            target: Some(key_of(letters)),
            source_ends: folded(&to_steps([4, 8, 6])),
            target_ends: folded(&to_steps([1, 2, 3])),
            ..Receipts::default()
        }];
        assert_eq!(first_without_letter(queue, &receipts, &image), None);
        let partitions = vec![RecoveredPartition { end: 1, ..Default::default() }];
        let topics = [(letters.topic.to_string(), RecoveredTopic { name: "dlq".into(), partitions })].into();
        image.recover(Recovery { topics, ..Default::default() }, &Default::default());
        assert_eq!([queue, letters].map(|id| first_without_letter(id, &receipts, &image)), [Some(5), None]);
    }
}
