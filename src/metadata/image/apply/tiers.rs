//! Commits uploads and log starts of tiered partitions, and ends tiering.

use super::Change;
use super::isr::find;
use crate::command::{Answer, MetadataError};
use crate::image::tiers::TieredPartition;
use crate::tier_change::TierChange;
use highwater_ids::*;

impl Change<'_> {
    pub(super) fn commit_tier(&mut self, broker: BrokerId, changes: &[TierChange]) -> Answer {
        Answer::Tiers(changes.iter().map(|change| self.commit_one_tier(broker, change)).collect())
    }

    /// The leader epoch fences a deposed leader. The revision fences an earlier attempt whose response was lost.
    fn commit_one_tier(&mut self, broker: BrokerId, change: &TierChange) -> Result<(), MetadataError> {
        let id = change.partition;
        let partition = find(self.image, id)?;
        if partition.leader != Some(broker) {
            return Err(MetadataError::NotLeader(broker));
        }
        if partition.leader_epoch != change.leader_epoch {
            return Err(MetadataError::StaleLeaderEpoch {
                given: change.leader_epoch,
                current: partition.leader_epoch,
            });
        }
        if !self.image.topic(id.topic).is_some_and(|topic| self.image.configs.is_tiered(&topic.name)) {
            return Err(MetadataError::Invalid("the topic is not tiered".into()));
        }
        let mut entry = self.image.tiers.partitions.get(&id).copied().unwrap_or_default();
        if let Some(stored) = change.stored {
            if Some(stored.manifest.revision) != entry.revision.checked_add(1) || stored.end < entry.end() {
                return Err(MetadataError::Invalid("the partition has got another manifest meanwhile".into()));
            }
            (entry.revision, entry.stored) = (stored.manifest.revision, Some(stored));
        }
        entry.start = entry.start.max(change.start);
        self.image.tiers.partitions.insert(id, entry);
        self.image.tiers.revision += 1;
        Ok(())
    }

    /// Gives up the tiered part of a topic that is no longer tiered. The entries stay with a higher revision, which
    /// makes all their objects garbage, and keeps the objects of a later tiering apart from them.
    pub(super) fn end_tiering(&mut self, topic: TopicId) {
        for (id, entry) in self.tiered_partitions(topic) {
            let ended = TieredPartition { revision: entry.revision.saturating_add(1), ..TieredPartition::default() };
            self.image.tiers.partitions.insert(id, ended);
            self.image.tiers.revision += 1;
        }
    }

    /// Removes the entries of a deleted topic.
    pub(super) fn forget_tiers(&mut self, topic: TopicId) {
        for (id, _) in self.tiered_partitions(topic) {
            self.image.tiers.partitions.remove(&id);
            self.image.tiers.revision += 1;
        }
    }

    fn tiered_partitions(&self, topic: TopicId) -> Vec<(TopicPartition, TieredPartition)> {
        let all = TopicPartition::new(topic, 0)..=TopicPartition::new(topic, i32::MAX);
        self.image.tiers.partitions.range(all).map(|(id, entry)| (*id, *entry)).collect()
    }
}
