//! Handles OffsetCommit. The offsets are appended to the offsets partition, and are visible once they are replicated.

use super::records::{OffsetKey, OffsetRecord};
use super::requests::OffsetCommit;
use crate::coordinator::Coordinator;
use crate::error::GroupError;
use crate::handle::GroupHandle;
use crate::machine::Machine;
use crate::offsets_partition::OffsetsPartition;
use crate::settings::OFFSET_METADATA_BYTES_MAX;
use highwater_platform::bugs::{self, Bug};
use highwater_wire::lossy;
use std::sync::Arc;

impl Coordinator {
    /// Commits all of the offsets or none. Resolves once they are replicated and visible.
    pub async fn commit_offsets(&self, commit: OffsetCommit) -> Result<(), GroupError> {
        self.commit_offsets_with(commit, false).await
    }

    /// With `is_restore`, the group may have members. They wait in OffsetFetch for these offsets.
    pub(super) async fn commit_offsets_with(
        &self,
        mut commit: OffsetCommit,
        is_restore: bool,
    ) -> Result<(), GroupError> {
        self.mark_as_own(&mut commit);
        self.check_group_id_length(&commit.group)?;
        let partition = self.runtime.partition_of(&commit.group)?;
        let handle = self.committing_group(&partition, &commit)?;
        let records = self.records_of(&commit);
        let begun = self.runtime.with_group(&partition, &handle, |state, now| {
            let instance = commit.instance.as_deref();
            let (generation, knows) = (commit.generation, commit.knows_epochs);
            let partitions = records.iter().map(|record| (&*record.key.topic, record.key.partition));
            let machine = &mut state.machine;
            let mut allowed = machine.check_offset_commit(&commit.member, instance, generation, knows, partitions, now);
            let has_members = matches!(allowed, Err(GroupError::UnknownMember | GroupError::RebalanceInProgress));
            if (is_restore && has_members && !machine.is_share()) || bugs::is(Bug::ZombieCommits) {
                allowed = Ok(());
            }
            (
                allowed.and_then(|()| {
                    self.runtime.write_commits(&partition, &handle, state, commit.names_member(), records)
                }),
                Vec::new(),
            )
        });
        let outcome = self.runtime.wait_for_write(begun?).await;
        // Renew the member's session: its heartbeats were queued behind this commit on the same connection.
        if commit.generation >= 0 {
            self.runtime.with_group(&partition, &handle, |state, now| {
                if let Machine::Classic(group) = &mut state.machine {
                    let instance = commit.instance.as_deref();
                    let _rebalancing_or_gone = group.heartbeat(&commit.member, instance, commit.generation, now);
                }
                ((), Vec::new())
            });
        }
        outcome
    }

    /// Returns the group of a commit. A caller that is no member creates the group if it does not exist.
    pub(super) fn committing_group(
        &self,
        partition: &OffsetsPartition,
        commit: &OffsetCommit,
    ) -> Result<Arc<GroupHandle>, GroupError> {
        if commit.generation < 0 {
            self.runtime.group_or_new(partition, &commit.group, &self.runtime.memory.offsets)
        } else {
            partition.group(&commit.group)?.ok_or(GroupError::IllegalGeneration)
        }
    }

    pub(super) fn records_of(&self, commit: &OffsetCommit) -> Vec<OffsetRecord> {
        let names = &self.runtime.names;
        let group: Arc<str> = commit.group.as_str().into();
        let records = commit.offsets.iter().map(|write| OffsetRecord {
            key: OffsetKey { group: group.clone(), topic: names.share(&write.topic), partition: write.partition },
            value: Some(write.committed.clone()),
        });
        records.collect()
    }

    /// Tells whether an offset's metadata is too large to commit. Kafka counts as Java's `String.length()` does.
    pub fn is_offset_metadata_too_large(&self, metadata: &str) -> bool {
        metadata.len() > OFFSET_METADATA_BYTES_MAX
            || lossy::may_be_cut(metadata)
            || metadata.encode_utf16().count() > self.runtime.settings.metadata_units_max
    }
}
