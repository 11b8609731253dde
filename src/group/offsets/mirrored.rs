//! Stores the offsets that a link copies from another cluster, unless the group has run here.

use super::requests::OffsetCommit;
use crate::coordinator::Coordinator;
use crate::error::GroupError;

/// An unchanged copy is written again this often within the retention of offsets. Otherwise it could expire just after
/// a cut-over, when the link no longer brings it back.
const RENEWALS_PER_RETENTION: i64 = 10;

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
                // Copies have no leader epoch, so an offset with one is a consumer's.
                has_run |= present.leader_epoch >= 0 && present.commit_ms >= since_ms;
                let is_same = (present.offset, present.leader_epoch, &present.metadata)
                    == (copy.offset, copy.leader_epoch, &copy.metadata);
                let is_old = copy.commit_ms.saturating_sub(present.commit_ms) > renewal_ms;
                state.offsets.is_pending(&key.topic, key.partition) || if is_same { is_old } else { !only_missing }
            });
            let write = (!has_run).then(|| self.runtime.write_commits(&partition, &handle, state, records));
            (write.transpose(), Vec::new())
        });
        match begun? {
            Some(write) => self.runtime.wait_for_write(write).await.map(|()| true),
            None => Ok(false),
        }
    }
}
