//! Takes over the mark of lost progress from a backup, or from the source of a link (docs/internals/history.md).
//!
//! Those bring only stored progress. Without its mark, a group that has lost its progress would look like a new one.
//!
//! A link reads the marks from a tagged field of ListGroups, and a checkpoint lists them until a week after a group has
//! gone on.

use crate::coordinator::Coordinator;
use crate::error::GroupError;
use crate::machine::Machine;
use highwater_metadata::levels::Feature;
use highwater_platform::clock;
use highwater_wire::dead_letters::REDRIVE_GROUP_PREFIX;

/// A later time for an inherited mark is stored this often within the retention of offsets.
const RENEWALS_PER_RETENTION: i64 = 10;

impl Coordinator {
    /// Returns the time at which a marked group went on, or 0 if it has not. `None` if the group is not marked.
    pub fn resumed_ms(&self, group: &str) -> Option<i64> {
        let stored_ms = || self.runtime.image().history.lost_progress.get(group).copied().unwrap_or(0);
        self.has_lost_progress(group).then(stored_ms)
    }

    /// Marks a group, and creates it if need be. Returns false until the image has the mark, so the caller repeats the
    /// call. The mark keeps its `resumed_ms`, because two sites that copy each other's groups would renew it for ever.
    pub async fn inherit_lost_progress(
        &self,
        group: &str,
        is_share: bool,
        resumed_ms: i64,
    ) -> Result<bool, GroupError> {
        let (runtime, image) = (&self.runtime, self.runtime.image());
        let due_ms = resumed_ms - runtime.settings.offsets_retention_ms / RENEWALS_PER_RETENTION;
        let is_current = image.history.lost_progress.get(group).is_some_and(|ms| *ms == 0 || *ms > due_ms)
            || (resumed_ms != 0 && !runtime.is_retained(resumed_ms));
        // The image never has the last two kinds of groups.
        if is_current || !image.allows(Feature::Forks) || group.is_empty() || group.starts_with(REDRIVE_GROUP_PREFIX) {
            return Ok(true);
        }
        let (partition, handle) = if is_share {
            match self.share_group_or_new(group) {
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
            (state.used_ms, state.is_resumed, state.inherited_ms) = (clock::wall_ms(), resumed_ms != 0, resumed_ms);
            // The mark needs its group in the image.
            let effects = match &mut state.machine {
                Machine::Classic(classic) => classic.store_standalone(|| true),
                other => other.tick(now),
            };
            (false, effects)
        });
        if !has_members {
            partition.unstored_losses.lock().insert(group.to_string());
        }
        Ok(has_members)
    }
}
