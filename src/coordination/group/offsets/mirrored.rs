//! Stores the offsets that a link copies from another cluster, unless the group has run or was reset here.

use super::records::{OffsetKey, OffsetRecord};
use super::requests::{Committed, OffsetCommit};
use crate::coordinator::Coordinator;
use crate::error::GroupError;
use crate::handle::GroupState;
use futures::future::try_join_all;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::MirrorTopic;
use highwater_metadata::levels::Feature;
use highwater_platform::clock;

/// An unchanged copy is written again this often within the retention of offsets. Otherwise it could expire just after
/// a cut-over, when the link no longer brings it back.
const RENEWALS_PER_RETENTION: i64 = 10;
const RENEWED_GROUPS_AT_ONCE: usize = 64;

impl Coordinator {
    /// Resolves once the offsets are replicated. Returns false, and stores nothing, if the group has had a member here
    /// since `since_ms`, or if a consumer has committed one of these offsets here since then. With `only_missing`, no
    /// offset is replaced.
    pub async fn store_mirrored_offsets(
        &self,
        commit: OffsetCommit,
        since_ms: i64,
        only_missing: bool,
    ) -> Result<bool, GroupError> {
        self.check_group_id_length(&commit.group)?;
        if commit.offsets.iter().any(|write| self.is_offset_metadata_too_large(&write.committed.metadata)) {
            return Err(GroupError::OffsetMetadataTooLarge);
        }
        let partition = self.runtime.partition_of(&commit.group)?;
        let handle = self.committing_group(&partition, &commit)?;
        let mut records = self.records_of(&commit);
        let renewal_ms = self.runtime.settings.offsets_retention_ms / RENEWALS_PER_RETENTION;
        let begun = self.runtime.with_group(&partition, &handle, |state, _| {
            if state.machine.is_dead() {
                return (Err(GroupError::NotAvailable), Vec::new());
            }
            let image = self.runtime.image();
            let mut has_run = !state.machine.is_empty()
                || state.machine.is_share()
                || image.groups.groups.get(&commit.group).is_some_and(|stored| stored.has_run_since(since_ms));
            records.retain(|record| {
                let (key, Some(copy)) = (&record.key, &record.value) else { return false };
                let Some(present) = state.offsets.get_current(&image, &key.topic, key.partition) else { return true };
                // Copies have no leader epoch, so an offset with one is a consumer's or an operator's.
                has_run |= present.leader_epoch >= 0 && present.commit_ms >= since_ms;
                let is_same = (present.offset, present.leader_epoch, &present.metadata)
                    == (copy.offset, copy.leader_epoch, &copy.metadata);
                let is_old = copy.commit_ms.saturating_sub(present.commit_ms) > renewal_ms;
                // A fork here lowers a copy, and the link then brings the same records again.
                let stored = state.offsets.current(&image, &key.topic, key.partition);
                let may_replace = !only_missing || stored.is_some_and(|stored| stored.offset != present.offset);
                state.offsets.is_pending(&key.topic, key.partition) || if is_same { is_old } else { may_replace }
            });
            let write = (!has_run).then(|| self.runtime.write_commits(&partition, &handle, state, false, records));
            (write.transpose(), Vec::new())
        });
        match begun? {
            Some(write) => self.runtime.wait_for_write(write).await.map(|()| true),
            None => Ok(false),
        }
    }

    /// Gives a leader epoch to offsets in mirror topics that have none, so that the link does not take them for its
    /// copies. The epoch is one of the source's, which ends where the mirrored records do.
    pub(super) fn mark_as_own(&self, commit: &mut OffsetCommit) {
        let image = self.runtime.image();
        // A member's commit needs no mark, because its group has run here.
        if commit.generation >= 0 || !image.allows(Feature::MirrorRejoin) {
            return;
        }
        for write in commit.offsets.iter_mut().filter(|write| write.committed.leader_epoch < 0) {
            if let Some(mirror) = mirror_of(&image, &write.topic) {
                write.committed.leader_epoch = mirror.epoch_floor.0 - 1;
            }
        }
    }

    /// Writes old offsets in mirror topics again, so that they do not expire. `is_chosen` gets a group and a topic.
    pub async fn renew_mirrored_offsets(
        &self,
        is_chosen: &(dyn Fn(&str, &str) -> bool + Sync),
    ) -> Result<(), GroupError> {
        for partition in self.runtime.partitions() {
            for handles in partition.groups().unwrap_or_default().chunks(RENEWED_GROUPS_AT_ONCE) {
                let mut writes = Vec::new();
                for handle in handles {
                    let mut state = handle.lock();
                    let records = self.renewals(&handle.group, &state, is_chosen);
                    if !records.is_empty() {
                        let write = self.runtime.write_commits(&partition, handle, &mut state, false, records)?;
                        writes.push(self.runtime.wait_for_write(write));
                    }
                }
                try_join_all(writes).await?;
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    fn renewals(&self, group: &str, state: &GroupState, is_chosen: impl Fn(&str, &str) -> bool) -> Vec<OffsetRecord> {
        if state.machine.is_dead() || !state.machine.is_empty() {
            return Vec::new();
        }
        let (image, commit_ms) = (self.runtime.image(), clock::wall_ms());
        let due_ms = commit_ms - self.runtime.settings.offsets_retention_ms / RENEWALS_PER_RETENTION;
        let old = state.offsets.all_current(&image).filter(|(topic, partition, present)| {
            present.commit_ms < due_ms
                && is_chosen(group, topic)
                && !state.offsets.is_pending(topic, *partition)
                && !state.offsets.awaits_fork(&image, topic, *partition)
        });
        let renewed = old.filter_map(|(topic, partition, present)| {
            // A commit from before a reversal must not come to look like a later one.
            let is_earlier = present.commit_ms < mirror_of(&image, topic)?.since_ms;
            let leader_epoch = if is_earlier { -1 } else { present.leader_epoch };
            let key = OffsetKey { group: group.into(), topic: topic.clone(), partition };
            Some(OffsetRecord { key, value: Some(Committed { commit_ms, leader_epoch, ..present }) })
        });
        renewed.collect()
    }
}

fn mirror_of<'a>(image: &'a Image, topic: &str) -> Option<&'a MirrorTopic> {
    let mirror = image.mirrors.topics.get(image.topic_ids.get(topic)?)?;
    (!mirror.is_promoted()).then_some(mirror.as_ref())
}
