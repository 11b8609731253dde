//! Takes over the mark of lost progress from a backup, or from the source of a link (docs/internals/history.md).
//!
//! Those bring only stored progress. Without its mark, a group that has lost its progress would look like a new one.

use crate::coordinator::Coordinator;
use crate::error::GroupError;
use crate::machine::Machine;
use highwater_metadata::levels::Feature;
use highwater_platform::clock;
use highwater_wire::dead_letters::REDRIVE_GROUP_PREFIX;

/// A mark that is inherited again is stored this often within the retention of offsets, so that it does not end.
const RENEWALS_PER_RETENTION: i64 = 10;

impl Coordinator {
    /// Marks a group, and creates it if need be. Returns false until the image has the mark, so the caller repeats the
    /// call. With `has_resumed` the doctor does not name the group, and the mark ends as after a commit.
    pub async fn inherit_lost_progress(
        &self,
        group: &str,
        is_share: bool,
        has_resumed: bool,
    ) -> Result<bool, GroupError> {
        let (runtime, image, now_ms) = (&self.runtime, self.runtime.image(), clock::wall_ms());
        let stored_ms = image.history.lost_progress.get(group).copied();
        let due_ms = now_ms - runtime.settings.offsets_retention_ms / RENEWALS_PER_RETENTION;
        let is_current = stored_ms.is_some_and(|ms| if ms == 0 { !has_resumed } else { ms > due_ms });
        // The image never has the last two kinds of groups.
        if is_current || !image.allows(Feature::Forks) || group.is_empty() || group.starts_with(REDRIVE_GROUP_PREFIX) {
            return Ok(true);
        }
        let (partition, handle) = if is_share {
            match self.share_group_or_new(group).await {
                Err(GroupError::OtherType(_)) => return Ok(true),
                found => found?,
            }
        } else {
            self.check_group_id(group)?;
            let partition = runtime.partition_of(group)?;
            let handle = runtime.group_or_new(&partition, group, &runtime.memory.offsets)?;
            (partition, handle)
        };
        // A group with members has begun its partitions here.
        let has_members = runtime.with_group(&partition, &handle, |state, now| {
            if state.machine.member_count() > 0 {
                return (true, Vec::new());
            }
            (state.used_ms, state.is_resumed) = (now_ms, has_resumed);
            // The mark needs its group in the image.
            let effects = match &mut state.machine {
                Machine::Classic(classic) => classic.store_standalone(|| true),
                other => other.tick(now),
            };
            (false, effects)
        });
        if !has_members && stored_ms != Some(0) {
            partition.unstored_losses.lock().insert(group.to_string());
        }
        Ok(has_members || stored_ms == Some(0))
    }
}
