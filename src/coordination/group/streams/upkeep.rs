//! A streams group's part in the upkeep of groups.

use super::group::Group;
use super::member::{Member, Report};
use super::requests::{HeartbeatResponse, NamedTasks};
use crate::effect::Effect;
use crate::group_core::GroupCore;
use crate::settings::STREAMS_WAITING_INTERVAL_MS;
use crate::timers::{Millis, to_millis};
use crate::upkeep::{Deadlines, Upkeep};
use highwater_config::assignment_interval::Protocol;
use highwater_metadata::group_change::{GroupMember, RebalanceReason};

impl Upkeep for Group {
    type Report = Report;
    const REFUSES_LATER_LEAVERS: bool = false;

    fn core(&self) -> &GroupCore<Self::Report> {
        &self.core
    }

    fn core_mut(&mut self) -> &mut GroupCore<Self::Report> {
        &mut self.core
    }

    fn deadlines(&self) -> impl Iterator<Item = (&String, Deadlines)> {
        self.members.iter().map(|(id, member)| {
            // A member with a parked heartbeat waits for the coordinator.
            let rebalance = member.revocation_deadline.filter(|_| !self.core.parked.contains_key(id));
            (id, Deadlines { session: member.session_deadline, rebalance })
        })
    }

    fn restart_deadlines(&mut self, id: &str, now: Millis) {
        if let Some(Member { stored, revocation_deadline, .. }) = self.members.get_mut(id) {
            *revocation_deadline = (!stored.revoking.is_empty()).then(|| now + to_millis(stored.rebalance_timeout_ms));
        }
        self.refresh_session(id, now);
    }

    fn remove_member(&mut self, id: &str, reason: RebalanceReason, now: Millis) {
        if self.take_member(id).is_none() {
            return;
        }
        if self.members.is_empty() {
            (self.shutdown_by, self.core.delay_until) = (None, None);
            self.core.note_empty(now);
        }
        self.core.add_cause(reason);
    }

    fn respond(&mut self, id: &str, now: Millis) {
        let Some(parked) = self.core.parked.remove(id) else { return };
        self.refresh_session(id, now);
        let (endpoints_epoch, endpoints) = self.endpoints();
        let interval_ms = self.settings().heartbeat_interval_ms;
        let Some(member) = self.members.get_mut(id) else { return };
        // A member that waits for tasks asks more often, so that the rebalance is short. That does not hold while a
        // source topic is missing, because the client gives up after two intervals.
        let waits =
            self.plan.obstacle.is_none() && (self.core.causes.is_some() || !member.is_reconciled(self.core.epoch));
        let needs_assignment = std::mem::take(&mut member.needs_assignment);
        let response = HeartbeatResponse {
            member: id.to_string(),
            epoch: member.stored.member_epoch,
            interval_ms: if waits { interval_ms.min(STREAMS_WAITING_INTERVAL_MS) } else { interval_ms },
            assignment: needs_assignment.then(|| NamedTasks::of(&member.stored.assigned, &self.topology)),
            wants_description: !member.has_pushed_description,
            obstacle: self.plan.obstacle.clone(),
            is_delayed: self.core.delay_until.is_some(),
            shutdown_by: self.shutdown_by.clone(),
            endpoints_epoch,
            endpoints: (endpoints_epoch != parked.report.endpoints_epoch).then_some(endpoints),
        };
        self.core.effects.push(Effect::StreamsAnswered(parked.request.ticket(), Ok(response)));
    }

    fn process_changes(&mut self, now: Millis) {
        self.core.delay_until.take_if(|until| *until <= now);
        if self.core.end_error.is_some() || self.core.writing.is_some() {
            return;
        }
        if let Some(causes) = self.core.take_due_causes(Protocol::Streams, self.members.len(), || false, now) {
            self.core.begin_epoch(&causes, self.members.len());
            self.retarget();
        }
        self.core.parked_ids().iter().for_each(|id| self.reconcile(id, now));
        if self.core.is_dirty {
            self.core.write(self.header(), |id| Some(GroupMember::Streams(self.members.get(id)?.stored.clone())));
        }
        self.respond_or_await_write(now);
    }
}
