//! Builds the responses to heartbeats.

use super::group::{Group, Leaver};
use super::requests::{HeartbeatResponse, NamedTasks};
use crate::effect::Effect;
use crate::error::GroupError;
use crate::settings::STREAMS_WAITING_INTERVAL_MS;
use crate::timers::Millis;

impl Group {
    /// Responds to a member's parked heartbeat with the member's committed state.
    pub(super) fn respond(&mut self, id: &str, now: Millis) {
        let Some(parked) = self.parked.remove(id) else { return };
        self.refresh_session(id, now);
        let (endpoints_epoch, endpoints) = self.endpoints();
        let interval_ms = self.settings().heartbeat_interval_ms;
        let Some(member) = self.members.get_mut(id) else { return };
        // A member that waits for tasks asks more often, so that the rebalance is short. That does not hold while a
        // source topic is missing, because the client gives up after two intervals.
        let waits = self.plan.obstacle.is_none() && (self.causes.is_some() || !member.is_reconciled(self.epoch));
        let needs_assignment = std::mem::take(&mut member.needs_assignment);
        let response = HeartbeatResponse {
            member: id.to_string(),
            epoch: member.stored.member_epoch,
            interval_ms: if waits { interval_ms.min(STREAMS_WAITING_INTERVAL_MS) } else { interval_ms },
            assignment: needs_assignment.then(|| NamedTasks::of(&member.stored.assigned, &self.topology)),
            wants_description: !member.has_pushed_description,
            obstacle: self.plan.obstacle.clone(),
            is_delayed: self.delay_until.is_some(),
            shutdown_by: self.shutdown_by.clone(),
            endpoints_epoch,
            endpoints: (endpoints_epoch != parked.endpoints_epoch).then_some(endpoints),
        };
        self.effects.push(Effect::StreamsAnswered(parked.ticket, Ok(response)));
    }
}

impl Leaver {
    pub(crate) fn response(self, outcome: Result<(), GroupError>) -> Effect {
        let response = HeartbeatResponse { member: self.member, epoch: self.epoch, ..HeartbeatResponse::default() };
        Effect::StreamsAnswered(self.ticket, outcome.map(|()| response))
    }
}
