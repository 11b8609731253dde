//! Exports committed offsets for the checkpoints of tiered storage, and commits those of a restore.

use super::requests::{Committed, OffsetCommit, OffsetWrite};
use crate::coordinator::Coordinator;
use crate::error::GroupError;
use crate::machine::Machine;
use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use highwater_platform::clock;
use highwater_tier::checkpoint::offsets::{PartitionOffset, SHARE_START, TopicOffsets};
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
            for (topic, partition, committed) in state.offsets.all_with_starts(&image) {
                if after.is_some_and(|after| (group, &*topic, partition) <= after) {
                    continue;
                }
                if bytes >= PAGE_BYTES {
                    return Ok((page.into_iter().map(pack).collect(), true));
                }
                bytes += OFFSET_BYTES + committed.metadata.len();
                let metadata = if is_share { SHARE_START } else { &*committed.metadata };
                let offset = PartitionOffset { partition, offset: committed.offset, metadata: metadata.to_string() };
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
