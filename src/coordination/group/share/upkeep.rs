//! A share group's part in the upkeep of groups.

use super::group::Group;
use super::group::member_bytes;
use crate::consumer::requests::HeartbeatAnswer;
use crate::effect::Effect;
use crate::error::GroupError;
use crate::group_core::GroupCore;
use crate::timers::Millis;
use crate::upkeep::{Deadlines, Upkeep};
use highwater_config::assignment_interval::Protocol;
use highwater_metadata::group_change::{GroupMember, RebalanceReason};

impl Upkeep for Group {
    type Report = Option<i32>;

    fn core(&self) -> &GroupCore<Self::Report> {
        &self.core
    }

    fn core_mut(&mut self) -> &mut GroupCore<Self::Report> {
        &mut self.core
    }

    fn deadlines(&self) -> impl Iterator<Item = (&String, Deadlines)> {
        self.members.iter().map(|(id, member)| (id, Deadlines { session: member.deadline, rebalance: None }))
    }

    fn restart_deadlines(&mut self, id: &str, now: Millis) {
        let deadline = now + self.session_and_heartbeat_ms().0;
        let Some(member) = self.members.get_mut(id) else { return };
        member.deadline = deadline;
        self.core.note_deadline(deadline);
    }

    fn remove_member(&mut self, id: &str, reason: RebalanceReason, _now: Millis) {
        let Some((id, member)) = self.members.remove_entry(id) else { return };
        self.bytes -= member_bytes(&id, &member.stored);
        self.core.refuse_parked(&id, &GroupError::UnknownMember);
        self.core.mark_changed(&id);
        self.core.add_cause(reason);
    }

    /// The heartbeat stays parked while its member has uncommitted changes.
    fn respond(&mut self, id: &str, now: Millis) {
        let Some(member) = self.members.get(id).filter(|_| !self.core.draft.is_changed(id)) else { return };
        let Some(parked) = self.core.parked.remove(id) else { return };
        let (epoch, (_, interval_ms)) = (member.stored.member_epoch, self.session_and_heartbeat_ms());
        let assignment = (parked.report != Some(epoch)).then(|| member.stored.assigned.clone());
        let response = HeartbeatAnswer { member: id.to_string(), epoch, interval_ms, assignment };
        self.core.effects.push(Effect::HeartbeatAnswered(parked.request.ticket(), Ok(response)));
        self.restart_deadlines(id, now);
    }

    fn process_changes(&mut self, now: Millis) {
        if self.core.end_error.is_some() || self.core.writing.is_some() || self.core.retry_at.is_some() {
            return;
        }
        if let Some(causes) = self.core.take_due_causes(Protocol::Share, self.members.len(), || false, now) {
            self.assign();
            self.core.rebalance = Some(causes.rebalance(self.core.epoch, self.members.len()));
        } else if self.core.is_dirty {
            self.admit_without_assignment();
        } else {
            return;
        }
        self.core.write(self.header(), |id| Some(GroupMember::Share(self.members.get(id)?.stored.clone())));
    }

    fn end(&mut self, why: GroupError) -> Vec<Effect> {
        self.core.is_dirty |= self.core.writing.is_some();
        self.core.end(why)
    }

    /// An empty share group is never reported, because it keeps its states until it is deleted.
    fn revive_empty(&mut self, now: Millis) {
        (self.core.end_error, self.core.retry_at) = (None, Some(now));
    }
}
