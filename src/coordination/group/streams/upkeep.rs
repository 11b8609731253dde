//! Handles events that are not requests: deadlines, changed topics, and the end of the group on this coordinator.

use super::group::Group;
use super::plan::Plan;
use crate::effect::Effect;
use crate::error::GroupError;
use crate::timers::{Millis, to_millis};
use highwater_metadata::group_change::RebalanceReason;

impl Group {
    pub(super) fn refresh_session(&mut self, id: &str, now: Millis) {
        let deadline = now + to_millis(self.settings().session_timeout_ms);
        let Some(member) = self.members.get_mut(id) else { return };
        member.session_deadline = deadline;
        let earliest = member.earliest_deadline();
        self.note_deadline(earliest);
    }

    fn note_deadline(&mut self, deadline: Millis) {
        self.earliest_deadline = Some(self.earliest_deadline.map_or(deadline, |earliest| earliest.min(deadline)));
    }

    /// Gives a member its whole session again, and its whole time to revoke tasks.
    pub(super) fn restart_deadlines(&mut self, id: &str, now: Millis) {
        if let Some(member) = self.members.get_mut(id) {
            member.restart_revocation_deadline(now);
        }
        self.refresh_session(id, now);
    }

    /// Restarts every session. The coordinator itself was asleep or is new, so it cannot tell whether its members were
    /// silent.
    pub(crate) fn restart_sessions(&mut self, now: Millis) {
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            self.restart_deadlines(&id, now);
        }
    }

    /// Handles the deadlines that have passed: removes members whose time is over, ends the initial delay, repeats a
    /// failed write, and reports a group that has been empty for long.
    pub(crate) fn tick(&mut self, now: Millis) -> Vec<Effect> {
        if self.end_error.is_some() {
            return Vec::new();
        }
        if self.earliest_deadline.is_some_and(|deadline| deadline <= now) {
            self.expire(now);
        }
        self.retry_at = self.retry_at.filter(|at| *at > now);
        self.delay_until = self.delay_until.filter(|until| *until > now);
        self.pace.tick(now);
        if self.retry_at.is_none() {
            self.process_changes(now);
        }
        if self.empty_check.is_some_and(|at| at <= now) {
            self.empty_check = Some(now + self.rules.empty_check_ms);
            self.effects.push(Effect::LongEmpty);
        }
        self.take_effects()
    }

    /// Removes the members that missed a deadline. A member with a parked heartbeat waits for the coordinator, so its
    /// deadlines count only after the response.
    fn expire(&mut self, now: Millis) {
        let (mut gone, mut earliest) = (Vec::new(), None);
        for (id, member) in self.members.iter().filter(|(id, _)| !self.parked.contains_key(*id)) {
            let deadline = member.earliest_deadline();
            if member.session_deadline <= now {
                gone.push((id.clone(), RebalanceReason::MemberTimedOut(id.clone())));
            } else if deadline <= now {
                gone.push((id.clone(), RebalanceReason::MemberTooSlow(id.clone())));
            } else {
                earliest = Some(deadline.min(earliest.unwrap_or(deadline)));
            }
        }
        self.earliest_deadline = earliest;
        for (id, reason) in gone {
            self.remove_member(&id, reason, now);
        }
    }

    /// Returns when [`Group::tick`] has something to do if no other event comes before. The time may be too early, but
    /// never too late.
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        let deadlines = [self.earliest_deadline, self.delay_until, self.retry_at, self.empty_check, self.pace.due_at];
        deadlines.into_iter().flatten().min().filter(|_| self.end_error.is_none())
    }

    /// Plans again after topics were created, deleted or given more partitions, and rebalances if the tasks changed.
    pub(crate) fn topics_changed(&mut self, now: Millis) -> Vec<Effect> {
        if self.end_error.is_some() {
            return Vec::new();
        }
        let plan = Plan::of(&self.topology, &self.image);
        // With the same plan, the node may now have memory for tasks that it withheld.
        let topic = plan.difference(&self.plan).or(plan.partitions.keys().next()).cloned().unwrap_or_default();
        if plan != self.plan {
            (self.plan, self.endpoints) = (plan, None);
        }
        self.rebalance_if_outdated(RebalanceReason::PartitionsChanged(topic));
        // Continue even if no topic changed, because a restored group may already need a new epoch.
        self.process_changes(now);
        self.take_effects()
    }

    /// Ends the group on this coordinator, because the coordinator moved or the group is deleted. Parked heartbeats and
    /// all later ones are refused with `why`.
    pub(crate) fn end(&mut self, why: GroupError) -> Vec<Effect> {
        for parked in std::mem::take(&mut self.parked).into_values() {
            self.refuse(parked.ticket, why.clone());
        }
        self.effects.extend(self.leavers.drain(..).map(|leaver| leaver.response(Err(why.clone()))));
        self.writing = None;
        self.end_error = Some(why);
        self.take_effects()
    }

    /// Brings an empty group back after its deletion failed.
    pub(crate) fn revive_empty(&mut self, now: Millis) {
        assert!(self.members.is_empty(), "only empty groups are deleted");
        self.end_error = None;
        self.empty_check = Some(now + self.rules.empty_check_ms);
    }
}
