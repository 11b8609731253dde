//! Removes members that leave, or that are silent for too long.

use super::group::{Group, Phase};
use super::requests::Leaver;
use crate::effect::Effect;
use crate::error::GroupError;
use crate::timers::Millis;
use highwater_metadata::group_change::RebalanceReason;

impl Group {
    /// Handles a LeaveGroup request, and returns a result for each member. An operator may name a static member by its
    /// instance id alone.
    pub(crate) fn leave(&mut self, leavers: &[Leaver], now: Millis) -> (Vec<Result<(), GroupError>>, Vec<Effect>) {
        let mut reasons = Vec::new();
        let mut client_reason = None;
        let mut given_up = false;
        let mut results = Vec::with_capacity(leavers.len());
        for leaver in leavers {
            let outcome = self.check_alive().and_then(|()| self.leaver(leaver));
            results.push(outcome.map(|id| {
                if self.take_pending(&id) {
                    given_up = true;
                } else {
                    self.remove_member(&id);
                    client_reason = client_reason.take().or(leaver.reason.as_ref());
                    reasons.push(RebalanceReason::MemberLeft(id));
                }
            }));
        }
        self.after_departures(reasons, client_reason, given_up, now);
        (results, self.take_effects())
    }

    fn leaver(&self, leaver: &Leaver) -> Result<String, GroupError> {
        if let Some(instance) = &leaver.instance
            && leaver.member.is_empty()
        {
            return self.statics.get(instance).cloned().ok_or(GroupError::UnknownMember);
        }
        if leaver.instance.is_none() && self.pending.contains_key(&leaver.member) {
            return Ok(leaver.member.clone());
        }
        self.check_identity(&leaver.member, leaver.instance.as_deref())?;
        Ok(leaver.member.clone())
    }

    /// Removes a member and refuses its parked requests. The caller starts the rebalance.
    pub(super) fn remove_member(&mut self, id: &str) {
        let Some(member) = self.detach_member(id) else { return };
        if let Some(ticket) = member.joining {
            self.effects.push(Effect::Joined(ticket, Err(GroupError::UnknownMember)));
        }
        if let Some(ticket) = member.syncing {
            self.effects.push(Effect::Synced(ticket, Err(GroupError::UnknownMember)));
        }
        if self.leader.as_deref() == Some(id) {
            self.leader = self.members.keys().next().cloned();
        }
    }

    /// Starts or continues the rebalance after members left for these reasons. `has_unused_ids` tells whether member
    /// ids were given up that no member had used yet.
    pub(super) fn after_departures(
        &mut self,
        reasons: Vec<RebalanceReason>,
        client_reason: Option<&String>,
        has_unused_ids: bool,
        now: Millis,
    ) {
        // Only these phases wait for the clients to which ids were given out.
        let waits_for_ids = matches!(self.phase, Phase::PreparingRebalance | Phase::Empty);
        if reasons.is_empty() && !(has_unused_ids && waits_for_ids) {
            return;
        }
        for reason in reasons {
            self.add_rebalance_cause(reason, client_reason);
        }
        match self.phase {
            Phase::Stable | Phase::CompletingRebalance => self.begin_rebalance(now),
            Phase::PreparingRebalance => self.complete_join_if_all_here(now),
            Phase::Empty if self.pending.is_empty() => {
                // A group that was never stored is only the trace of a client that gave up, and may be removed at once.
                let wait = if self.is_stored { self.rules.empty_check_ms } else { 0 };
                self.empty_check.get_or_insert(now + wait);
            }
            Phase::Empty | Phase::Dead => {}
        }
    }
}
