//! Stores the start offsets that a link copies from another cluster, unless the share group has run or was reset here.
//!
//! In a topic that the group has never read, its `share.auto.offset.reset` here decides where it begins. In other
//! topics it reads untouched partitions from the start.

use super::members::check_share_group;
use super::requests::WaitingLetters;
use super::state_store::{Replicated, fresh_state_epoch, mirror_since_ms, partition_count};
use super::states::StateChanges;
use crate::coordinator::Coordinator;
use crate::error::GroupError;
use crate::handle::GroupState;
use highwater_ids::{Offset, TopicPartition};
use highwater_metadata::share_state::NO_START;

impl Coordinator {
    /// Resolves once the starts are replicated. Returns false, and stores nothing, if the group has had a member or a
    /// reset here since `since_ms`, or is no share group here. With `only_missing`, no start is replaced.
    pub async fn store_mirrored_starts(
        &self,
        group: &str,
        starts: Vec<(TopicPartition, Offset)>,
        since_ms: i64,
        only_missing: bool,
    ) -> Result<bool, GroupError> {
        let (partition, handle) = match self.share_group_or_new(group) {
            Err(GroupError::OtherType(_)) => return Ok(false),
            found => found?,
        };
        let append = |state: &mut GroupState| -> Result<Option<Replicated>, GroupError> {
            let image = self.runtime.image();
            let has_run = image.groups.groups.get(group).is_some_and(|stored| stored.has_run_since(since_ms));
            if has_run || check_share_group(state).map(|()| !state.machine.is_empty())? {
                return Ok(None);
            }
            let (states, mut changes) = (&state.offsets.shares, StateChanges::new());
            for (id, start) in starts {
                let present = states.all().get(&id).filter(|present| present.start != NO_START);
                let reset = present.and_then(|it| it.reset_in_mirror_of_ms).filter(|ms| *ms >= since_ms);
                if reset.is_some() && reset == mirror_since_ms(&image, id.topic) {
                    return Ok(None);
                }
                // A fork here lowers a copy, and the link then brings the same records again.
                let may_replace = !only_missing || present.is_some_and(|it| it.start == start && it.runs.is_empty());
                let present = present.map(|present| present.clone().continued(id, &image));
                if present.is_none_or(|it| may_replace && (it.start != start || !it.runs.is_empty())) {
                    partition_count(&image, id)?;
                    states.reset(id, &image, (start, fresh_state_epoch(&partition)), &mut changes);
                }
            }
            // Without `only_missing` an earlier write may have failed, and an empty append waits behind it.
            if changes.is_empty() && only_missing {
                let nothing: Replicated = Box::pin(async { Ok(()) });
                return Ok(Some(nothing));
            }
            self.runtime.check_letters(group, states, &changes, WaitingLetters::Protect)?;
            self.runtime.append_share_states(&partition, group, state, changes).map(Some)
        };
        // The tick stores a new group in the metadata.
        match self.runtime.with_group(&partition, &handle, |state, now| (append(state), state.machine.tick(now)))? {
            Some(replicated) => replicated.await.map(|()| true),
            None => Ok(false),
        }
    }
}
