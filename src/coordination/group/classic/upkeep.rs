//! Handles events that are not requests: deadlines, and the end of the group on this coordinator.

use super::group::{CommitKind, Group, Phase};
use super::member::Member;
use crate::effect::Effect;
use crate::error::GroupError;
use crate::timers::Millis;
use highwater_metadata::group_change::RebalanceReason;

impl Group {
    /// Handles the deadlines that have passed: removes silent members and unused ids, opens the barrier, and reports a
    /// group that has been empty for long.
    pub(crate) fn tick(&mut self, now: Millis) -> Vec<Effect> {
        if self.phase == Phase::Dead {
            return Vec::new();
        }
        let given_up: Vec<String> =
            self.pending.iter().filter(|(_, until)| **until <= now).map(|(id, _)| id.clone()).collect();
        for id in &given_up {
            self.take_pending(id);
        }
        let syncs_late = self.sync_deadline.take_if(|deadline| *deadline <= now).is_some();
        let mut reasons = Vec::new();
        for (id, member) in self.members.iter() {
            let Some(deadline) = member.expires_at() else { continue };
            if deadline <= now {
                reasons.push(RebalanceReason::MemberTimedOut(id.clone()));
            } else if syncs_late && self.unsynced.contains(id) {
                reasons.push(RebalanceReason::MemberTooSlow(id.clone()));
            }
        }
        for reason in &reasons {
            self.remove_member(reason.subject().expect("the reason names a member"));
        }
        if syncs_late {
            self.unsynced.clear();
        }
        self.find_earliest_deadline();
        self.after_departures(reasons, None, !given_up.is_empty(), now);
        self.tick_barrier(now);
        if self.retry_emptied_at.take_if(|at| *at <= now).is_some() && self.phase == Phase::Empty {
            self.commit(CommitKind::Emptied);
        }
        if self.empty_check.is_some_and(|at| at <= now) {
            self.empty_check = None;
            if self.phase == Phase::Empty && self.pending.is_empty() {
                self.effects.push(Effect::LongEmpty);
            }
        }
        self.take_effects()
    }

    fn tick_barrier(&mut self, now: Millis) {
        let delay = self.rules.initial_delay_ms;
        let Some(barrier) = self.barrier.as_mut().filter(|barrier| barrier.deadline <= now) else { return };
        match &mut barrier.initial {
            Some(initial) if initial.newcomers && initial.left > 0 => {
                let more = delay.min(initial.left);
                initial.left -= more;
                initial.newcomers = false;
                barrier.deadline = now + more;
            }
            _ => self.complete_join(now),
        }
    }

    /// Returns when [`Group::tick`] has something to do if no other event comes before. The time may be too early,
    /// because a heartbeat does not move it.
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        if self.phase == Phase::Dead {
            return None;
        }
        let barrier = self.barrier.as_ref().map(|barrier| barrier.deadline);
        [self.earliest_deadline, barrier, self.sync_deadline, self.empty_check, self.retry_emptied_at]
            .into_iter()
            .flatten()
            .min()
    }

    pub(super) fn refresh_session(&mut self, id: &str, now: Millis) {
        if let Some(member) = self.members.get_mut(id) {
            member.session_deadline = now + member.session_timeout;
            let deadline = member.session_deadline;
            self.note_deadline(deadline);
        }
    }

    /// Notes that a session or a pending id ends at `deadline`, unless a heartbeat comes before.
    pub(super) fn note_deadline(&mut self, deadline: Millis) {
        self.earliest_deadline = Some(self.earliest_deadline.map_or(deadline, |earliest| earliest.min(deadline)));
    }

    /// Finds the next deadline among all sessions and pending ids.
    pub(super) fn find_earliest_deadline(&mut self) {
        let sessions = self.members.values().filter_map(Member::expires_at);
        self.earliest_deadline = sessions.chain(self.pending.values().copied()).min();
    }

    /// Starts every session anew. The coordinator itself was asleep, so it cannot tell whether its members were silent.
    pub(crate) fn restart_sessions(&mut self, now: Millis) {
        for member in self.members.values_mut() {
            // A new member that waits for a rebalance has longer.
            member.session_deadline = member.session_deadline.max(now + member.session_timeout);
        }
        let rebalanced = now + self.rebalance_timeout();
        if let Some(barrier) = self.barrier.as_mut().filter(|barrier| barrier.initial.is_none()) {
            barrier.deadline = barrier.deadline.max(rebalanced);
        }
        if let Some(synced) = &mut self.sync_deadline {
            *synced = rebalanced.max(*synced);
        }
        self.find_earliest_deadline();
    }

    /// Ends the group on this coordinator, because the coordinator moved or the group is deleted. Parked requests and
    /// all later ones are refused with `why`.
    pub(crate) fn end(&mut self, why: GroupError) -> Vec<Effect> {
        for member in self.members.values_mut() {
            if let Some(ticket) = member.joining.take() {
                self.effects.push(Effect::Joined(ticket, Err(why.clone())));
            }
            if let Some(ticket) = member.syncing.take() {
                self.effects.push(Effect::Synced(ticket, Err(why.clone())));
            }
        }
        self.joining = 0;
        self.phase = Phase::Dead;
        self.end_error = why;
        self.committing = None;
        self.replaced.clear();
        self.take_effects()
    }

    /// Brings an empty group back after its deletion failed.
    pub(crate) fn revive_empty(&mut self, now: Millis) {
        assert!(self.members.is_empty(), "only empty groups are deleted");
        self.phase = Phase::Empty;
        self.empty_check = Some(now + self.rules.empty_check_ms);
        // The deletion may have replaced a write which says that the group is empty, so that write is repeated.
        if self.is_stored && !self.draft.is_unchanged() {
            self.retry_emptied_at = Some(now);
        }
    }
}
