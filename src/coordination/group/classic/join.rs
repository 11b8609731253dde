//! Handles JoinGroup: new members, members that join again, and static members that come back.

use super::group::{CommitKind, Group, Phase};
use super::member::Member;
use super::requests::{Join, Joined};
use super::sizes::{check_group_bytes, pending_bytes};
use crate::effect::{Effect, Ticket};
use crate::error::GroupError;
use crate::limits::refuses;
use crate::settings::NEW_MEMBER_JOIN_MS_MAX;
use crate::timers::Millis;
use bytes::Bytes;
use highwater_metadata::group_change::RebalanceReason;
use highwater_telemetry::limits;
use std::collections::BTreeMap;

impl Group {
    /// Handles a JoinGroup request. `fresh_id` becomes the id of a member that has none.
    pub(crate) fn join(&mut self, ticket: Ticket, join: &Join, fresh_id: String, now: Millis) -> Vec<Effect> {
        if let Err(error) = self.admit(ticket, join, fresh_id, now) {
            self.effects.push(Effect::Joined(ticket, Err(error)));
        }
        self.take_effects()
    }

    fn admit(&mut self, ticket: Ticket, join: &Join, fresh_id: String, now: Millis) -> Result<(), GroupError> {
        self.check_alive()?;
        join.check(&self.rules)?;
        // The id of the member whose place the sender has already, or takes over.
        let own_place = if join.member.is_empty() {
            join.instance.as_ref().and_then(|instance| self.statics.get(instance)).cloned()
        } else {
            Some(join.member.clone())
        };
        self.check_protocols(join, own_place.as_deref())?;
        self.check_bytes(join, own_place.as_deref(), &fresh_id)?;
        if join.member.is_empty() {
            match own_place {
                Some(former) => self.replace_static(ticket, join, &former, fresh_id, now),
                None => self.join_unknown(ticket, join, fresh_id, now)?,
            }
            return Ok(());
        }
        // Only dynamic members are given an id in advance. A static member with such an id would take the instance id
        // of a living member without fencing it.
        if join.instance.is_some() && self.pending.contains_key(&join.member) {
            return Err(GroupError::UnknownMember);
        }
        if self.take_pending(&join.member) {
            self.check_size(&join.group)?;
            self.add_member(ticket, join, join.member.clone(), now);
            return Ok(());
        }
        self.check_identity(&join.member, join.instance.as_deref())?;
        self.join_again(ticket, join, now)
    }

    /// Checks that the join has the group's protocol type, and a protocol that all other members support.
    fn check_protocols(&self, join: &Join, own_place: Option<&str>) -> Result<(), GroupError> {
        let own = own_place.and_then(|id| self.members.get(id));
        let others = self.members.len() - usize::from(own.is_some());
        if others == 0 {
            return Ok(());
        }
        let own = own.map(|own| &own.protocols[..]);
        let has_common = join.protocols.iter().any(|(name, _)| self.supporters.all_others_support(own, name));
        if join.protocol_type == self.protocol_type && has_common {
            Ok(())
        } else {
            Err(GroupError::InconsistentProtocol)
        }
    }

    fn check_bytes(&self, join: &Join, own_place: Option<&str>, fresh_id: &str) -> Result<(), GroupError> {
        let own = own_place.and_then(|id| Some((id, self.members.get(id)?)));
        let replaced_bytes = match (own, own_place) {
            (Some((id, member)), _) => member.bytes(id, &self.draft),
            (None, Some(id)) if self.pending.contains_key(id) => pending_bytes(id),
            _ => 0,
        };
        let id = if join.member.is_empty() { fresh_id } else { &join.member };
        check_group_bytes(&join.group, self.bytes - replaced_bytes + join.bytes_with_id(id), &self.rules.limits)
    }

    fn check_size(&self, name: &str) -> Result<(), GroupError> {
        let wanted = self.members.len() + self.pending.len() + 1;
        let is_full = refuses(&limits::GROUP_SIZE, name, "another member", wanted, self.rules.group_size_max);
        if is_full { Err(GroupError::GroupFull) } else { Ok(()) }
    }

    fn join_unknown(&mut self, ticket: Ticket, join: &Join, fresh_id: String, now: Millis) -> Result<(), GroupError> {
        self.check_size(&join.group)?;
        if join.member_id_required && join.instance.is_none() {
            // The client must join again with this id. If it gives up instead, only an id is left behind, and not a
            // member that everyone waits for (KIP-394).
            let until = now + join.session_timeout();
            self.note_deadline(until);
            self.bytes += pending_bytes(&fresh_id);
            self.pending.insert(fresh_id.clone(), until);
            self.empty_check = None;
            return Err(GroupError::MemberIdRequired(fresh_id));
        }
        self.add_member(ticket, join, fresh_id, now);
        Ok(())
    }

    /// Removes an id that was given out, because it is used or given up. Returns whether it was there.
    pub(super) fn take_pending(&mut self, id: &str) -> bool {
        let was_there = self.pending.remove(id).is_some();
        if was_there {
            self.bytes -= pending_bytes(id);
        }
        was_there
    }

    fn add_member(&mut self, ticket: Ticket, join: &Join, id: String, now: Millis) {
        if self.members.is_empty() {
            self.protocol_type.clone_from(&join.protocol_type);
        }
        let mut member = Member {
            instance: join.instance.clone(),
            client_id: String::new(),
            client_host: String::new(),
            session_timeout: join.session_timeout(),
            rebalance_timeout: join.rebalance_timeout(),
            protocols: Vec::new(),
            assignment: Bytes::new(),
            session_deadline: now + NEW_MEMBER_JOIN_MS_MAX,
            joining: Some(ticket),
            syncing: None,
            is_new: true,
            skip_assignment_supported: false,
        };
        self.adopt(&mut member, join);
        self.leader.get_or_insert_with(|| id.clone());
        self.insert(id.clone(), member);
        if let Some(initial) = self.barrier.as_mut().and_then(|barrier| barrier.initial.as_mut()) {
            initial.newcomers = true;
        }
        self.ensure_rebalance(RebalanceReason::MemberJoined(id), join.reason.as_ref(), now);
    }

    /// Handles the join of a present member. Its first answer got lost, its subscription changed, or a rebalance asked
    /// for it.
    fn join_again(&mut self, ticket: Ticket, join: &Join, now: Millis) -> Result<(), GroupError> {
        let id = join.member.clone();
        let is_leader = self.leader.as_deref() == Some(id.as_str());
        let is_same = self.members.get(&id).is_some_and(|member| member.has_protocols(&join.protocols, &self.draft));
        match self.phase {
            // The size limit was lowered after the member joined. The members that join first stay.
            Phase::PreparingRebalance if self.has_no_place(&join.group, &id) => {
                self.remove_member(&id);
                self.complete_join_if_all_here(now);
                return Err(GroupError::GroupFull);
            }
            Phase::PreparingRebalance => {
                self.rejoin(ticket, join, &id);
                self.complete_join_if_all_here(now);
            }
            Phase::CompletingRebalance if is_same => self.answer_current(ticket, &id, now),
            // This excludes the leader: if it joins again, it wants to assign anew.
            Phase::Stable if is_same && !is_leader => self.answer_current(ticket, &id, now),
            Phase::CompletingRebalance | Phase::Stable => {
                self.rejoin(ticket, join, &id);
                let reason = if is_same {
                    RebalanceReason::LeaderRejoined(id)
                } else {
                    RebalanceReason::SubscriptionChanged(id)
                };
                self.prepare_rebalance(reason, join.reason.as_ref(), now);
            }
            Phase::Empty | Phase::Dead => return Err(GroupError::UnknownMember),
        }
        Ok(())
    }

    fn has_no_place(&self, name: &str, id: &str) -> bool {
        let is_here = self.members.get(id).is_some_and(|member| member.joining.is_some());
        !is_here && refuses(&limits::GROUP_SIZE, name, "another member", self.joining + 1, self.rules.group_size_max)
    }

    fn rejoin(&mut self, ticket: Ticket, join: &Join, id: &str) {
        if self.members.len() == 1 {
            // A member that is alone may even change the protocol type.
            self.protocol_type.clone_from(&join.protocol_type);
        }
        self.update(id, join);
        self.park_join(id, ticket);
    }

    /// Answers with the present generation, for a member that missed its answer.
    fn answer_current(&mut self, ticket: Ticket, id: &str, now: Millis) {
        self.refresh_session(id, now);
        let joined = self.joined(id);
        self.effects.push(Effect::Joined(ticket, Ok(joined)));
    }

    pub(super) fn joined(&self, id: &str) -> Joined {
        let leader = self.leader.clone().unwrap_or_default();
        Joined {
            member: id.to_string(),
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone().unwrap_or_default(),
            members: if leader == id { self.everyone() } else { Vec::new() },
            leader,
            skip_assignment: false,
        }
    }

    /// Handles a static member that came back without its id. It gets its former place under a new id, and the former
    /// id is fenced from now on.
    fn replace_static(&mut self, ticket: Ticket, join: &Join, former: &str, id: String, now: Millis) {
        let mut member = self.detach_member(former).expect("`statics` holds only members");
        if let Some(parked) = member.joining.take() {
            self.effects.push(Effect::Joined(parked, Err(GroupError::FencedInstance)));
        }
        if let Some(parked) = member.syncing.take() {
            self.effects.push(Effect::Synced(parked, Err(GroupError::FencedInstance)));
        }
        self.adopt(&mut member, join);
        member.joining = Some(ticket);
        member.session_deadline = now + member.session_timeout;
        member.is_new = false;
        let told_leader = self.leader.clone().unwrap_or_default();
        if self.leader.as_deref() == Some(former) {
            self.leader = Some(id.clone());
        }
        self.insert(id.clone(), member);
        match self.phase {
            Phase::PreparingRebalance => self.complete_join_if_all_here(now),
            Phase::Stable if self.select_protocol() == self.protocol => {
                // No new assignment is needed, but the new id must be committed before it is used.
                self.replaced.remove(former);
                self.replaced.insert(id, told_leader);
                self.commit_replacements();
            }
            // The leader may just be assigning partitions to the former id.
            Phase::CompletingRebalance | Phase::Stable => {
                self.prepare_rebalance(RebalanceReason::MemberReplaced(id), join.reason.as_ref(), now);
            }
            Phase::Empty | Phase::Dead => unreachable!("a group in this phase has no members"),
        }
    }

    /// Commits replaced static members, unless a commit is under way. Members that come back meanwhile share the next
    /// one.
    pub(super) fn commit_replacements(&mut self) {
        if self.committing.is_none() && !self.replaced.is_empty() {
            let replaced = std::mem::take(&mut self.replaced);
            self.commit(CommitKind::Replacements(replaced));
        }
    }

    /// Answers static members with the present generation, once their new ids are committed.
    pub(super) fn answer_replacements(&mut self, told: BTreeMap<String, String>, now: Millis) {
        for (id, told_leader) in told {
            let Some(member) = self.members.get(&id) else { continue };
            let skips = member.skip_assignment_supported;
            let Some(ticket) = self.take_joining(&id) else { continue };
            self.refresh_session(&id, now);
            let mut joined = self.joined(&id);
            if skips {
                joined.skip_assignment = joined.leader == id;
            } else {
                // An old client would assign anew if it learned that it is the leader. It is told that its former id
                // leads.
                joined.leader = told_leader;
                joined.members.clear();
            }
            self.effects.push(Effect::Joined(ticket, Ok(joined)));
        }
    }
}
