//! Commits uploads and log starts of tiered partitions, and ends tiering.

use super::Change;
use super::isr::find;
use super::transition::Decision;
use crate::command::{Answer, ElectionReason, MetadataError};
use crate::image::tier_notes::Ending;
use crate::image::tiers::TieredPartition;
use crate::levels::Feature;
use crate::share_state::partition_of;
use crate::tier_change::TierChange;
use highwater_ids::*;
use highwater_proto::metadata::disks_change::Fact;
use highwater_proto::metadata::{DisksChange, Revisions, TierNote};

/// The ranges of skipped revisions that a partition remembers. The objects of older ones are long collected.
const SKIPPED_MAX: usize = 8;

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
        let is_tiered = self.image.topic(id.topic).is_some_and(|topic| self.image.configs.is_tiered(&topic.name));
        if !is_tiered && self.image.tier_ending(id).is_none() {
            return Err(MetadataError::Invalid("the topic is not tiered".into()));
        }
        let mut entry = self.image.tiers.partitions.get(&id).copied().unwrap_or_default();
        if let Some(stored) = change.stored {
            if Some(stored.manifest.revision) != entry.revision.checked_add(1) || stored.end < entry.end() {
                return Err(MetadataError::Invalid("the partition has got another manifest meanwhile".into()));
            }
            let (start, end) = (entry.manifest().map_or(0, |last| last.revision) + 1, stored.manifest.revision);
            if start < end && self.image.allows(Feature::TierNotes) {
                let skipped = &mut self.tier_note(id).skipped;
                skipped.truncate(SKIPPED_MAX - 1);
                skipped.insert(0, Revisions { start, end });
            }
            (entry.revision, entry.stored) = (stored.manifest.revision, Some(stored));
        }
        entry.start = entry.start.max(change.start);
        self.set_tier(id, entry);
        Ok(())
    }

    pub(super) fn change_disks(&mut self, change: &DisksChange) -> Result<(), MetadataError> {
        let id = partition_of(&change.partition).ok_or(MetadataError::UnknownPartition)?;
        let (given, current) = (PartitionEpoch(change.partition_epoch), find(self.image, id)?.partition_epoch);
        if given != current {
            return Err(MetadataError::StalePartitionEpoch { given, current });
        }
        let entry = self.image.tiers.partitions.get(&id).copied().ok_or(MetadataError::UnknownPartition)?;
        match (&change.fact, self.image.tier_ending(id)) {
            (Some(Fact::LowestStart(start)), _) => self.tier_note(id).disks_start = *start,
            (Some(Fact::MoveIsSafe(_)), _) => self.complete_move(id),
            (Some(Fact::FinalStart(start)), Some(Ending::FindingStart)) => {
                self.tier_note(id).has_final_start = true;
                // Replicas act on a changed entry, and the start may be the same.
                let (start, revision) = (entry.start.max(Offset(*start)), entry.revision.saturating_add(1));
                self.set_tier(id, TieredPartition { start, revision, ..entry });
            }
            (Some(Fact::FinalEnd(end)), Some(Ending::FindingStart)) => {
                let epoch = find(self.image, id)?.leader_epoch;
                self.image.note_fork(id, epoch, Some(Offset(*end)));
                self.give_up_objects(id, entry);
            }
            (Some(Fact::AllWhole(_)), Some(Ending::Copying)) => {
                self.give_up_objects(id, entry);
                self.complete_move(id);
            }
            _ => return Err(MetadataError::Invalid("the partition's tiering has changed meanwhile".into())),
        }
        Ok(())
    }

    fn complete_move(&mut self, id: TopicPartition) {
        self.change_partition(id, ElectionReason::Reassigned, |_, _, old| {
            let checked = Decision { is_bucket_checked: true, ..Decision::new(old.isr.clone(), old.leader) };
            old.reassignment.is_some().then_some(checked)
        });
    }

    /// Begins to end the tiering of a topic. A partition keeps its objects until all its replicas are whole.
    pub(super) fn end_tiering(&mut self, topic: TopicId) {
        for (id, entry) in self.tiered_partitions(topic) {
            if entry.stored.is_some() && self.image.allows(Feature::TierNotes) {
                self.tier_note(id).has_final_start = false;
            } else {
                self.give_up_objects(id, entry);
            }
        }
    }

    /// The entry stays with a higher revision, which makes all its objects garbage, and keeps the objects of a later
    /// tiering apart from them.
    pub(super) fn give_up_objects(&mut self, id: TopicPartition, entry: TieredPartition) {
        self.set_tier(id, TieredPartition { revision: entry.revision.saturating_add(1), ..TieredPartition::default() });
        self.image.tier_notes.0.remove(&id);
    }

    fn set_tier(&mut self, id: TopicPartition, entry: TieredPartition) {
        self.image.tiers.partitions.insert(id, entry);
        self.image.tiers.revision += 1;
    }

    fn tier_note(&mut self, id: TopicPartition) -> &mut TierNote {
        self.image.tier_notes.0.entry(id).or_default()
    }

    /// Removes the entries of a deleted topic.
    pub(super) fn forget_tiers(&mut self, topic: TopicId) {
        for (id, _) in self.tiered_partitions(topic) {
            self.image.tiers.partitions.remove(&id);
            self.image.tier_notes.0.remove(&id);
            self.image.tiers.revision += 1;
        }
    }

    fn tiered_partitions(&self, topic: TopicId) -> Vec<(TopicPartition, TieredPartition)> {
        let all = TopicPartition::new(topic, 0)..=TopicPartition::new(topic, i32::MAX);
        self.image.tiers.partitions.range(all).map(|(id, entry)| (*id, *entry)).collect()
    }
}
