//! A consumer group's part in the upkeep of groups.

use super::group::Group;
use super::member::{Member, Report};
use crate::effect::{Effect, Request};
use crate::error::GroupError;
use crate::group_core::GroupCore;
use crate::timers::Millis;
use crate::upkeep::{Deadlines, Upkeep};
use highwater_config::assignment_interval::Protocol;
use highwater_metadata::group_change::{GroupMember, MemberState, RebalanceReason};

impl Upkeep for Group {
    type Report = Report;

    fn core(&self) -> &GroupCore<Self::Report> {
        &self.core
    }

    fn core_mut(&mut self) -> &mut GroupCore<Self::Report> {
        &mut self.core
    }

    fn deadlines(&self) -> impl Iterator<Item = (&String, Deadlines)> {
        self.members.iter().map(|(id, member)| {
            let rebalance = member.unmet_rebalance_deadline(self.reported_partitions(id));
            (id, Deadlines { session: member.session_deadline, rebalance })
        })
    }

    fn restart_deadlines(&mut self, id: &str, now: Millis) {
        self.refresh_session(id, now);
        let Some(member) = self.members.get_mut(id) else { return };
        let is_revoking = member.stored.state == MemberState::Unrevoked && !member.is_classic();
        if is_revoking || member.rebalance_deadline.is_some() {
            self.core.note_deadline(*member.rebalance_deadline.insert(now + member.rebalance_timeout()));
        }
    }

    fn remove_member(&mut self, id: &str, reason: RebalanceReason, _now: Millis) {
        self.take_member(id, &GroupError::UnknownMember);
        self.core.add_cause(reason);
    }

    fn respond(&mut self, id: &str, now: Millis) {
        let (Some(parked), Some(member)) = (self.core.parked.remove(id), self.members.get_mut(id)) else { return };
        (member.knows_its_id, member.has_unsent_changes) = (true, false);
        self.refresh_session(id, now);
        if let Request::Join(ticket) = parked.request {
            return self.answer_join(ticket, id, now);
        }
        let answer = self.heartbeat_answer(id, parked.report.known.as_ref());
        self.core.effects.push(Effect::HeartbeatAnswered(parked.request.ticket(), Ok(answer)));
    }

    fn process_changes(&mut self, now: Millis) {
        // A group that is about to become classic keeps its epoch, so that its members keep their generation.
        if self.core.end_error.is_some() || self.core.writing.is_some() || self.wants_downgrade() {
            return;
        }
        loop {
            // A classic member learns of an assignment only by joining again.
            let is_urgent = || self.members.values().any(Member::is_classic);
            if let Some(causes) = self.core.take_due_causes(Protocol::Consumer, self.members.len(), is_urgent, now) {
                self.begin_epoch(&causes, now);
            }
            self.core.parked_ids().iter().for_each(|id| self.reconcile(id, now));
            if !self.core.is_dirty || !self.evict_oversized() {
                break;
            }
        }
        if self.core.is_dirty {
            self.core.write(self.header(), |id| Some(GroupMember::Consumer(self.members.get(id)?.stored.clone())));
        }
        self.respond_or_await_write(now);
    }
}
