//! Handles a member's heartbeat: it joins, stays, changes its subscription or leaves.

use super::group::{Group, member_bytes};
use super::requests::Heartbeat;
use crate::consumer::requests::{HeartbeatAnswer, JOIN, LEAVE};
use crate::effect::{Effect, Request, Ticket};
use crate::error::GroupError;
use crate::group_core::Parked;
use crate::limits::refuses;
use crate::timers::Millis;
use crate::upkeep::Upkeep;
use highwater_metadata::group_change::{RebalanceReason, ShareMember};
use highwater_telemetry::limits;

impl Group {
    /// Responds at once, unless the member has changes that are not committed yet.
    pub(crate) fn heartbeat(&mut self, ticket: Ticket, beat: Heartbeat, now: Millis) -> Vec<Effect> {
        if let Err(error) = self.accept(ticket, beat, now) {
            self.core.effects.push(Effect::HeartbeatAnswered(ticket, Err(error)));
        }
        self.process_changes(now);
        self.core.take_effects()
    }

    fn accept(&mut self, ticket: Ticket, beat: Heartbeat, now: Millis) -> Result<(), GroupError> {
        self.core.check_alive()?;
        let (id, epoch) = (beat.member.clone(), beat.epoch);
        match (self.members.get(&id).map(|member| &member.stored), epoch) {
            (_, JOIN) => {}
            (None, _) => return Err(GroupError::UnknownMember),
            (Some(_), LEAVE) => {
                self.remove_member(&id, RebalanceReason::MemberLeft(id.clone()), now);
                let left = HeartbeatAnswer { member: id, epoch: LEAVE, interval_ms: 0, assignment: None };
                self.core.add_leaver(Request::Heartbeat(ticket), Effect::HeartbeatAnswered(ticket, Ok(left)));
                return Ok(());
            }
            // The member may have missed any epoch since the last one that it is known to have.
            (Some(stored), _) if (stored.previous_epoch..=stored.member_epoch).contains(&epoch) => {}
            (Some(_), _) => return Err(GroupError::FencedMemberEpoch),
        }
        // A member sends its topics when it joins and after an error. It then needs its whole assignment.
        let known_epoch = beat.topics.is_none().then_some(epoch);
        self.update_member(beat)?;
        let member = self.members.get_mut(&id).expect("the member was just stored");
        member.confirmed_epoch = member.confirmed_epoch.max(epoch);
        self.core.park(&id, Parked { request: Request::Heartbeat(ticket), report: known_epoch, awaits_write: true });
        self.respond(&id, now);
        Ok(())
    }

    /// Adds the member, or takes over the fields that it changed. Changes nothing if a limit refuses it.
    fn update_member(&mut self, beat: Heartbeat) -> Result<(), GroupError> {
        let Heartbeat { member: id, rack, topics, client_id, client_host, .. } = beat;
        let known = self.members.get(&id).map(|member| &member.stored);
        let is_same_client =
            known.is_some_and(|known| known.client_id == client_id && known.client_host == client_host);
        if is_same_client && rack.is_none() && topics.is_none() {
            return Ok(());
        }
        let mut next = ShareMember { client_id, client_host, ..known.cloned().unwrap_or_default() };
        next.rack_id = rack.or(next.rack_id);
        if let Some(mut topics) = topics {
            topics.sort_unstable();
            topics.dedup();
            next.subscribed_topics = topics;
        }
        let reason = match known {
            None => Some(RebalanceReason::MemberJoined(id.clone())),
            Some(known) if *known == next => return Ok(()),
            Some(known) if known.subscribed_topics == next.subscribed_topics => None,
            Some(_) => Some(RebalanceReason::SubscriptionChanged(id.clone())),
        };
        let bytes = self.bytes + member_bytes(&id, &next) - known.map_or(0, |known| member_bytes(&id, known));
        let (name, size) = (&self.core.name, self.members.len() + 1);
        if (known.is_none()
            && refuses(&limits::SHARE_GROUP_SIZE, name, "a new member", size, self.core.rules.share.size_max))
            || (bytes > self.bytes
                && refuses(&limits::GROUP_BYTES, name, "more bytes", bytes, self.core.rules.limits.group_bytes))
        {
            return Err(GroupError::GroupFull);
        }
        if self.members.is_empty() {
            // The index of the image also differs from the tenures of a deleted group with this name.
            self.tenure = self.core.image.index.0.max(self.tenure + 1);
        }
        self.bytes = bytes;
        self.core.mark_changed(&id);
        let member = self.members.entry(id).or_default();
        member.stored = next;
        if let Some(reason) = reason {
            member.needs_epoch = true;
            self.core.add_cause(reason);
        }
        Ok(())
    }
}
