//! Runs a rebalance. A barrier holds the JoinGroup requests until every member has joined. Then the members form the
//! next generation, with one leader and one protocol.

use super::group::{Barrier, CommitKind, Group, InitialDelay, Phase};
use crate::effect::Effect;
use crate::error::GroupError;
use crate::timers::Millis;
use highwater_metadata::group_change::RebalanceReason;
use std::collections::BTreeMap;

impl Group {
    /// Starts a rebalance, in which every member must join again. If the group was empty, the barrier stays closed for
    /// the initial delay, because more members may be starting up.
    pub(super) fn prepare_rebalance(&mut self, reason: RebalanceReason, client_reason: Option<&String>, now: Millis) {
        self.add_rebalance_cause(reason, client_reason);
        self.begin_rebalance(now);
    }

    /// Lets the members assign a restored topic. A leader of librdkafka that has found it missing would look again only
    /// after five minutes.
    pub(crate) fn topic_restored(&mut self, topic: String, now: Millis) -> Vec<Effect> {
        if matches!(self.phase, Phase::CompletingRebalance | Phase::Stable) {
            self.prepare_rebalance(RebalanceReason::PartitionsChanged(topic), None, now);
        }
        self.take_effects()
    }

    /// Starts a rebalance whose reasons the caller has added.
    pub(super) fn begin_rebalance(&mut self, now: Millis) {
        // A member's session cannot end while its SyncGroup is parked. Refuse these requests, and start the sessions
        // anew.
        let mut first_session_end = None;
        for member in self.members.values_mut() {
            if let Some(ticket) = member.syncing.take() {
                member.session_deadline = now + member.session_timeout;
                first_session_end =
                    Some(first_session_end.unwrap_or(member.session_deadline).min(member.session_deadline));
                self.effects.push(Effect::Synced(ticket, Err(GroupError::RebalanceInProgress)));
            }
        }
        if let Some(first_session_end) = first_session_end {
            self.note_deadline(first_session_end);
        }
        self.abandon_commit();
        // The JoinGroup requests of static members that came back stay parked. They count for the coming generation,
        // whose commit also stores the new member ids.
        self.replaced.clear();
        self.unsynced.clear();
        self.sync_deadline = None;
        self.empty_check = None;
        self.retry_emptied_at = None;
        let timeout = self.rebalance_timeout();
        let delay = self.rules.initial_delay_ms.min(timeout);
        let initial =
            (self.phase == Phase::Empty && delay > 0).then(|| InitialDelay { left: timeout - delay, newcomers: false });
        let wait = if initial.is_some() { delay } else { timeout };
        self.barrier = Some(Barrier { deadline: now + wait, initial });
        self.phase = Phase::PreparingRebalance;
        self.complete_join_if_all_here(now);
    }

    /// Adds a reason for a rebalance, and starts one unless it is under way.
    pub(super) fn ensure_rebalance(&mut self, reason: RebalanceReason, client_reason: Option<&String>, now: Millis) {
        if self.phase == Phase::PreparingRebalance {
            self.add_rebalance_cause(reason, client_reason);
            self.complete_join_if_all_here(now);
        } else {
            self.prepare_rebalance(reason, client_reason, now);
        }
    }

    pub(super) fn rebalance_timeout(&self) -> Millis {
        self.members.values().map(|member| member.rebalance_timeout).max().unwrap_or(0)
    }

    /// Opens the barrier if every member has joined, and every client that was given a member id has used it. During
    /// the initial delay, the barrier opens early only if no member is left.
    pub(super) fn complete_join_if_all_here(&mut self, now: Millis) {
        let is_delayed = self.barrier.as_ref().is_some_and(|barrier| barrier.initial.is_some());
        let all_here = self.joining == self.members.len() && self.pending.is_empty();
        if self.phase == Phase::PreparingRebalance && all_here && (!is_delayed || self.members.is_empty()) {
            self.complete_join(now);
        }
    }

    /// Opens the barrier. Members that have not joined are removed, and the others form the new generation.
    pub(super) fn complete_join(&mut self, now: Millis) {
        // Static members stay, because they may be away for their session timeout (KIP-345).
        let absent: Vec<String> = self
            .members
            .iter()
            .filter(|(_, member)| member.joining.is_none() && member.instance.is_none())
            .map(|(id, _)| id.clone())
            .collect();
        for id in absent {
            self.remove_member(&id);
            self.add_rebalance_cause(RebalanceReason::MemberTooSlow(id), None);
        }
        let first_joined = self.members.iter().find(|(_, member)| member.joining.is_some()).map(|(id, _)| id.clone());
        if first_joined.is_none() && !self.members.is_empty() {
            // Only static members are left, and all of them are away. The barrier waits for another rebalance timeout.
            self.barrier = Some(Barrier { deadline: now + self.rebalance_timeout().max(1), initial: None });
            return;
        }
        self.barrier = None;
        let highest_issued_epoch = std::mem::take(&mut self.highest_issued_epoch);
        self.generation = self.generation.max(highest_issued_epoch).checked_add(1).unwrap_or(1);
        let Some(first_joined) = first_joined else {
            return self.become_empty(now);
        };
        let leader_joined =
            self.leader.as_ref().and_then(|id| self.members.get(id)).is_some_and(|leader| leader.joining.is_some());
        if !leader_joined {
            self.leader = Some(first_joined);
        }
        self.protocol = self.select_protocol();
        self.phase = Phase::CompletingRebalance;
        self.sync_deadline = Some(now + self.rebalance_timeout());
        let ids: Vec<String> = self.members.keys().cloned().collect();
        for id in ids {
            if let Some(ticket) = self.take_joining(&id) {
                self.refresh_session(&id, now);
                let joined = self.joined(&id);
                self.effects.push(Effect::Joined(ticket, Ok(joined)));
                self.unsynced.insert(id);
            }
        }
    }

    fn become_empty(&mut self, now: Millis) {
        self.phase = Phase::Empty;
        self.protocol = None;
        self.leader = None;
        self.empty_check = Some(now + self.rules.empty_check_ms);
        // The image holds a group only after its first commit. Without one, there are no stored members to remove.
        if self.is_stored {
            self.commit(CommitKind::Emptied);
        } else {
            self.causes = None;
        }
    }

    /// Selects the protocol of the coming generation. Each member votes for the first of its protocols that every
    /// member supports. If several protocols have the most votes, the leader's order decides.
    pub(super) fn select_protocol(&self) -> Option<String> {
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.members.values() {
            if let Some((name, _)) = member.protocols.iter().find(|(name, _)| self.supporters.all_support(name)) {
                *votes.entry(name).or_default() += 1;
            }
        }
        let most = votes.values().copied().max()?;
        let leader = self.leader.as_ref().and_then(|id| self.members.get(id));
        leader
            .and_then(|leader| leader.protocols.iter().find(|(name, _)| votes.get(name.as_str()) == Some(&most)))
            .map(|(name, _)| name.clone())
    }
}
