//! Deletes the offsets of deleted topics: they must not apply to a later topic of the same name.
//!
//! Each check compares a group's offsets with the newest image, under the group's lock. So the coordinator may learn of
//! a deletion late or never, and offsets of the name's new topic are kept. Tombstones that were refused or not
//! replicated are written again until no offset of a deleted topic is left.

use super::records::OffsetRecord;
use super::stamps::CommitSender;
use crate::error::GroupError;
use crate::handle::{GroupHandle, GroupState};
use crate::offsets_partition::OffsetsPartition;
use crate::runtime::GroupRuntime;
use highwater_platform::clock;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::oneshot;

/// The pause before another attempt to delete the offsets that are left.
const PAUSE: Duration = Duration::from_secs(1);

impl GroupRuntime {
    /// Writes tombstones for the offsets of deleted topics. Where that fails, a task tries again until none are left.
    pub(crate) fn delete_stale_offsets(&self, partitions: &[Arc<OffsetsPartition>]) {
        for partition in partitions {
            if self.write_all_tombstones(partition) && !partition.tombstones_are_due.swap(true, Ordering::SeqCst) {
                let (runtime, partition) = (self.downgrade(), partition.clone());
                tokio::spawn(async move {
                    loop {
                        tokio::time::sleep(PAUSE).await;
                        let Some(runtime) = runtime.upgrade() else { return };
                        // Clear the flag before the pass: a caller that finds more offsets during it then starts the
                        // next task.
                        partition.tombstones_are_due.store(false, Ordering::SeqCst);
                        let is_left = !partition.is_gone() && runtime.write_all_tombstones(&partition);
                        if !is_left || partition.tombstones_are_due.swap(true, Ordering::SeqCst) {
                            return;
                        }
                    }
                });
            }
        }
    }

    /// Writes tombstones for the stale offsets of all groups; true if any are left. A partition that is still loading
    /// is skipped, because loading ends with this call.
    fn write_all_tombstones(&self, partition: &Arc<OffsetsPartition>) -> bool {
        let mut is_left = false;
        for handle in partition.groups().unwrap_or_default() {
            is_left |= self.write_tombstones(partition, &handle, &mut handle.lock());
            // A pending tombstone takes five times the memory of its offset.
            if is_left && self.memory.pending_bytes() > self.memory.offsets.pool().capacity() / 2 {
                break;
            }
        }
        is_left
    }

    /// Writes tombstones for the group's stale offsets. Returns true until these are replicated.
    pub(super) fn write_tombstones(
        &self,
        partition: &Arc<OffsetsPartition>,
        handle: &Arc<GroupHandle>,
        state: &mut GroupState,
    ) -> bool {
        let image = self.image();
        let id = |name: &str| image.topic_ids.get(name).copied();
        let tombstones = state.offsets.stale_tombstones(&handle.group, || partition.log.end(), id);
        if let Err(error) = self.write_offsets(partition, handle, state, tombstones) {
            logging::warn!(
                group = handle.group,
                %error,
                "cannot delete the offsets of a deleted topic; trying again later"
            );
        }
        self.delete_stale_share_states(partition, &handle.group, state, &image) || state.offsets.has_stale()
    }

    /// Appends commits as [`GroupRuntime::write_offsets`] does. If a topic's name belonged to another topic when the
    /// group's other offsets were committed, tombstones for those come first.
    pub(super) fn write_commits(
        &self,
        partition: &Arc<OffsetsPartition>,
        handle: &Arc<GroupHandle>,
        state: &mut GroupState,
        is_member: bool,
        mut commits: Vec<OffsetRecord>,
    ) -> Result<oneshot::Receiver<Result<(), GroupError>>, GroupError> {
        self.admit_offsets(&state.offsets, &commits, false)?;
        state.used_ms = clock::wall_ms();
        let mut records = self.prepare_commits(partition, state, &handle.group, is_member, &mut commits);
        records.extend(commits);
        self.write_offsets(partition, handle, state, records)
    }

    /// Stamps the commits, and returns the tombstones that must be appended before them.
    pub(super) fn prepare_commits(
        &self,
        partition: &OffsetsPartition,
        state: &mut GroupState,
        group: &str,
        is_member: bool,
        commits: &mut [OffsetRecord],
    ) -> Vec<OffsetRecord> {
        let (image, has_lost_progress) = (self.image(), self.has_lost_progress(partition, group));
        state.is_resumed |= !commits.is_empty();
        state.offsets.stamp(commits, CommitSender { is_member, has_lost_progress }, &image);
        let mut records = Vec::new();
        let names: BTreeSet<_> = commits.iter().map(|record| (&record.key.topic, &record.key.group)).collect();
        for (name, group) in names {
            let topic = image.topic_ids.get(&**name).copied();
            records.extend(state.offsets.tombstones_before_commit(group, name, topic, || partition.log.end()));
        }
        records
    }
}
