//! Removes groups: on request, and when they have had neither members nor offsets for long.

use super::coordinator::Coordinator;
use super::error::GroupError;
use super::handle::{GroupHandle, GroupState, Proposal};
use super::offsets_partition::OffsetsPartition;
use super::runtime::GroupRuntime;
use super::share::requests::WaitingLetters;
use super::share::state_store::Replicated;
use std::sync::Arc;
use tokio::sync::oneshot;

impl Coordinator {
    /// Deletes an empty group with its offsets. Fails while dead letters of a share group wait.
    pub async fn delete(&self, group: &str) -> Result<(), GroupError> {
        self.delete_with(group, WaitingLetters::Protect).await
    }

    pub async fn delete_with(&self, group: &str, letters: WaitingLetters) -> Result<(), GroupError> {
        self.wait_for_markers(group).await?;
        // The empty group id is allowed here, because consumers without a group id may have committed under it.
        let (partition, handle) = self.find(group)?.ok_or(GroupError::GroupNotFound)?;
        let begun = self.runtime.with_group(&partition, &handle, |state, _| {
            if state.machine.is_dead() {
                return (Err(GroupError::GroupNotFound), Vec::new());
            }
            if !state.machine.is_empty() {
                return (Err(GroupError::NonEmptyGroup), Vec::new());
            }
            if state.offsets.has_undecided() {
                return (Err(GroupError::OpenTransaction), Vec::new());
            }
            match self.runtime.delete_all_offsets(&partition, &handle, state, letters) {
                // Until the group is removed, its requests fail with this error. The clients try again, and then find
                // or create a new group.
                Ok(replicated) => (Ok(replicated), state.machine.end(GroupError::NotAvailable)),
                Err(error) => (Err(error), Vec::new()),
            }
        });
        self.runtime.finish_delete(partition, handle, begun?).await
    }
}

impl GroupRuntime {
    fn delete_all_offsets(
        &self,
        partition: &Arc<OffsetsPartition>,
        handle: &Arc<GroupHandle>,
        state: &mut GroupState,
        letters: WaitingLetters,
    ) -> Result<Replicated, GroupError> {
        if state.machine.is_share() {
            let deletions = state.offsets.shares.deletions(|_| true);
            self.check_letters(&handle.group, &state.offsets.shares, &deletions, letters)?;
            return self.append_share_states(partition, &handle.group, state, deletions);
        }
        let tombstones = state.offsets.tombstones(&handle.group, |_| true);
        // This deletion writes neither to the log nor to the metadata, so a deposed coordinator would confirm it.
        if tombstones.is_empty() && !self.image().groups.groups.contains_key(&handle.group) {
            let (runtime, partition) = (self.to_arc(), partition.clone());
            return Ok(Box::pin(async move { runtime.confirm_leadership(&partition).await }));
        }
        let (runtime, receiver) = (self.to_arc(), self.write_offsets(partition, handle, state, tombstones)?);
        Ok(Box::pin(async move { runtime.wait_for_write(receiver).await }))
    }

    /// Finishes a deletion once the tombstones that were `begun` are replicated. The caller has ended the group. This
    /// runs in a task of its own, because the group's name would stay unusable if the client went away in the middle.
    async fn finish_delete(
        &self,
        partition: Arc<OffsetsPartition>,
        handle: Arc<GroupHandle>,
        begun: Replicated,
    ) -> Result<(), GroupError> {
        let runtime = self.to_arc();
        let deletion = self.tokio.spawn(async move {
            let ended = match begun.await {
                Ok(()) => runtime.remove_group(&partition, &handle).await,
                Err(error) => Err(error),
            };
            runtime.finish_removal(&partition, &handle, ended.is_ok());
            if partition.is_gone() { ended.map_err(|_| GroupError::NotCoordinator) } else { ended }
        });
        deletion.await.unwrap_or(Err(GroupError::NotCoordinator))
    }

    /// Removes a group that has had neither members nor offsets for long. The caller has ended it.
    pub(super) async fn remove_unused(self: Arc<Self>, partition: Arc<OffsetsPartition>, handle: Arc<GroupHandle>) {
        let removed = self.remove_group(&partition, &handle).await;
        if let Err(error) = &removed {
            logging::warn!(
                group = handle.group,
                %error,
                "cannot remove an unused group from the metadata; a later check tries again"
            );
        }
        self.finish_removal(&partition, &handle, removed.is_ok());
    }

    /// Removes the group from the metadata. The caller has ended the group, so no write can follow.
    async fn remove_group(
        &self,
        partition: &Arc<OffsetsPartition>,
        handle: &Arc<GroupHandle>,
    ) -> Result<(), GroupError> {
        let (sender, receiver) = oneshot::channel();
        let starts_commit = handle.lock().propose(Proposal::Remove(sender));
        if starts_commit {
            self.tell_committer(partition, handle);
        }
        receiver.await.unwrap_or(Err(GroupError::NotCoordinator))
    }

    /// Ends the removal of a group. If the metadata still holds the group, it is revived as an empty one, so that it
    /// can be removed later.
    fn finish_removal(&self, partition: &Arc<OffsetsPartition>, handle: &Arc<GroupHandle>, is_removed: bool) {
        if is_removed {
            self.publish_removal(partition, &handle.group);
            partition.remove_group(handle);
        } else if !partition.is_gone() {
            self.with_group(partition, handle, |state, now| {
                if state.machine.is_dead() {
                    state.machine.revive_empty(now);
                }
                ((), Vec::new())
            });
        }
    }
}
