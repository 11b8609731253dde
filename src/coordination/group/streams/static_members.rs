//! Keeps the tasks of a member with `group.instance.id` while its instance restarts.
//!
//! ```text
//! heartbeat with epoch -2 ─→ away ─┬→ a member joins with the instance id, and takes its place
//!                                  └→ the session ends, and the group rebalances
//! ```

use super::group::Group;
use super::requests::Heartbeat;
use crate::consumer::requests::{JOIN, LEAVE_STATIC};
use crate::error::GroupError;
use crate::timers::Millis;
use highwater_metadata::streams_group::Tasks;

impl Group {
    /// Checks that the member may use the instance id that it names. Returns the member that it replaces.
    pub(super) fn check_instance(&self, beat: &Heartbeat) -> Result<Option<String>, GroupError> {
        let (instance, known) = (beat.instance.as_deref(), self.members.get(&beat.member));
        if instance.is_none() || known.is_some_and(|known| known.stored.instance_id.as_deref() == instance) {
            return Ok(None);
        }
        let holder = self.members.iter().find(|(_, member)| member.stored.instance_id.as_deref() == instance);
        match (beat.epoch, holder) {
            (JOIN, _) if known.is_some() => Err(GroupError::InvalidRequest("a member cannot change its InstanceId")),
            (JOIN, None) => Ok(None),
            (JOIN, Some((id, holder))) if holder.stored.member_epoch == LEAVE_STATIC => Ok(Some(id.clone())),
            (JOIN, Some(_)) => Err(GroupError::UnreleasedInstance),
            (_, Some(_)) => Err(GroupError::FencedInstance),
            (_, None) => Err(GroupError::UnknownMember),
        }
    }

    /// Marks a member as away for one session. The tasks that it was revoking are free at once.
    pub(super) fn mark_away(&mut self, id: &str, now: Millis) {
        let Some(mut stored) = self.take_member(id) else { return };
        (stored.member_epoch, stored.previous_epoch) = (LEAVE_STATIC, LEAVE_STATIC);
        stored.revoking = Tasks::default();
        stored.active_since.retain(|task, _| stored.assigned.active.contains(task));
        self.store(id, stored);
        self.refresh_session(id, now);
    }
}
