//! Handles members of the classic protocol in a group of the new one. Such a group exists while the processes of an
//! application are upgraded one by one.
//!
//! A classic member's generation is its member epoch. The member sends JoinGroup to take a step towards its target, and
//! SyncGroup to learn its assignment. The answers to its heartbeats tell it when to join again. Its subscription says
//! which partitions it owns.

use super::group::Group;
use super::member::{Member, Report};
use super::visibility::may_see;
use crate::classic::requests::{Join, Joined, Leaver, SyncGroup, Synced};
use crate::effect::{Effect, Request, Ticket};
use crate::error::GroupError;
use crate::group_core::Parked;
use crate::timers::Millis;
use crate::upkeep::Upkeep;
use highwater_ids::TopicId;
use highwater_metadata::group_change::*;
use highwater_metadata::image::Image;
use highwater_wire::embedded::{self, CONSUMER, Named, Subscription};

impl Group {
    /// Handles the JoinGroup of a classic member, which joins the group or takes its next step. `fresh_id` becomes the
    /// id of a member that has none.
    pub(crate) fn join(&mut self, ticket: Ticket, join: &Join, fresh_id: String, now: Millis) -> Vec<Effect> {
        if let Err(error) = self.take_join(ticket, join, fresh_id, now) {
            self.core.effects.push(Effect::Joined(ticket, Err(error)));
        }
        self.process_changes(now);
        self.core.take_effects()
    }

    fn take_join(&mut self, ticket: Ticket, join: &Join, fresh_id: String, now: Millis) -> Result<(), GroupError> {
        self.core.check_alive()?;
        join.check(&self.core.rules)?;
        let subscription = self.check_protocols(join)?;
        // The coordinator assigns here, and its assignment would tell whether a hidden topic exists.
        if let Some(permissions) = &join.permissions
            && !subscription.topics.iter().all(|topic| may_see(permissions, topic))
        {
            return Err(GroupError::TopicDenied);
        }
        if join.member.is_empty() && join.instance.is_none() && join.member_id_required {
            self.check_size()?;
            return Err(GroupError::MemberIdRequired(fresh_id));
        }
        let id = if join.member.is_empty() { fresh_id } else { join.member.clone() };
        if id.len() > self.core.rules.limits.name_bytes {
            // The coordinator never gives out such a long id. The error makes the client ask for a new one.
            return Err(GroupError::UnknownMember);
        }
        let replaced_bytes = self.members.get(&id).map_or(0, |member| member.counted.description);
        self.check_group_bytes((self.counted.description + kept_bytes(join, &id)).saturating_sub(replaced_bytes))?;
        // The member's topics are stored twice: by themselves, and within the bytes of its protocols.
        let named: usize = subscription.topics.iter().map(|topic| topic.len() + 8).sum();
        self.check_fits(&id, kept_bytes(join, &id) + named)?;
        let mut is_new = !self.members.contains_key(&id);
        let place = match &join.instance {
            Some(instance) => self.statics.get(instance).cloned(),
            None => self.members.contains_key(&id).then(|| id.clone()),
        };
        match place {
            Some(place) if place == id => {}
            Some(former) if join.member.is_empty() => {
                is_new = false;
                self.replace_static(&former, &id);
            }
            Some(_) => return Err(GroupError::FencedInstance),
            None if join.instance.is_some() && !join.member.is_empty() => return Err(GroupError::UnknownMember),
            // This member was removed and does not know it yet. Others own its partitions by now, so it must join again
            // without an id and without partitions. A member that was just given its id owns nothing, and may join.
            None if !join.member.is_empty() && !subscription.owned.is_empty() => return Err(GroupError::UnknownMember),
            None => {
                self.check_size()?;
                self.add(&id, join.instance.clone());
            }
        }
        let owned = self.to_topic_ids(&subscription.owned);
        self.take_subscription(&id, join, subscription, is_new);
        self.refresh_session(&id, now);
        let (request, report) = (Request::Join(ticket), Report { owned: Some(owned), known: None });
        self.core.park(&id, Parked { request, report, awaits_write: false });
        Ok(())
    }

    /// Checks that the join is a consumer's, and that it has a protocol in common with the other classic members.
    /// Returns its subscription.
    fn check_protocols(&self, join: &Join) -> Result<Subscription, GroupError> {
        let own = self.members.get(&join.member).and_then(|member| member.stored.classic.as_ref());
        let own = own.map(|classic| &classic.protocols[..]);
        let has_common = join.protocols.iter().any(|(name, _)| self.supporters.all_others_support(own, name));
        if join.protocol_type != CONSUMER || !has_common {
            return Err(GroupError::InconsistentProtocol);
        }
        // All of a consumer's protocols carry the same topics.
        let first = join.protocols.first().ok_or(GroupError::InconsistentProtocol)?;
        embedded::subscription(&first.1).ok_or(GroupError::InconsistentProtocol)
    }

    fn take_subscription(&mut self, id: &str, join: &Join, subscription: Subscription, is_new: bool) {
        let protocols: Vec<_> =
            join.protocols.iter().map(|(name, data)| (name.clone(), self.core.draft.acquire(data))).collect();
        let Some(member) = self.members.get_mut(id) else { return };
        let before = member.stored.clone();
        let stored = &mut member.stored;
        stored.client_id.clone_from(&join.client_id);
        stored.client_host.clone_from(&join.client_host);
        let timeout = join.rebalance_timeout_ms;
        stored.rebalance_timeout_ms = if timeout < 0 { join.session_timeout_ms } else { timeout };
        if subscription.rack.is_some() {
            stored.rack_id = subscription.rack;
        }
        stored.subscribed_topics = subscription.topics;
        stored.subscribed_topics.sort_unstable();
        stored.subscribed_topics.dedup();
        stored.subscribed_regex = None;
        stored.assignor = None;
        self.supporters.add(&protocols);
        let former = stored.classic.replace(ClassicPart { session_timeout_ms: join.session_timeout_ms, protocols });
        if let Some(former) = &former {
            self.supporters.remove(&former.protocols);
        }
        member.rebalance_deadline = None;
        self.note_changes(id, &before, is_new);
        for (_, blob) in former.iter().flat_map(|classic| &classic.protocols) {
            self.core.draft.release(*blob);
        }
    }

    /// Answers a JoinGroup once the step is committed. The member learns its generation, and must sync within its
    /// rebalance timeout.
    pub(super) fn answer_join(&mut self, ticket: Ticket, id: &str, now: Millis) {
        self.start_rebalance_deadline(id, now);
        let member = &self.members[id];
        let joined = Joined {
            member: id.to_string(),
            generation: member.stored.member_epoch,
            protocol_type: CONSUMER.to_string(),
            protocol: protocol(member),
            // The group has no leader, because the coordinator computes the assignment.
            leader: String::new(),
            members: Vec::new(),
            skip_assignment: false,
        };
        self.core.effects.push(Effect::Joined(ticket, Ok(joined)));
    }

    fn start_rebalance_deadline(&mut self, id: &str, now: Millis) {
        let Some(member) = self.members.get_mut(id) else { return };
        let deadline = *member.rebalance_deadline.get_or_insert(now + member.rebalance_timeout());
        self.core.note_deadline(deadline);
    }

    /// Answers a SyncGroup. It never waits, because the assignment was committed before the JoinGroup was answered.
    pub(crate) fn sync(&mut self, ticket: Ticket, sync: &SyncGroup, now: Millis) -> Vec<Effect> {
        let answer = self.synced(sync, now);
        self.core.effects.push(Effect::Synced(ticket, answer));
        self.core.take_effects()
    }

    fn synced(&mut self, sync: &SyncGroup, now: Millis) -> Result<Synced, GroupError> {
        self.check_classic(&sync.member, sync.instance.as_deref(), sync.generation)?;
        let member = &self.members[&sync.member];
        let own = protocol(member);
        let is_other_type = sync.protocol_type.as_ref().is_some_and(|given| given != CONSUMER);
        if is_other_type || sync.protocol.as_ref().is_some_and(|given| *given != own) {
            return Err(GroupError::InconsistentProtocol);
        }
        // A member that must revoke partitions is answered in any epoch, because the answer tells it which ones it
        // keeps. It learns of the newer epoch once it has revoked the others.
        if member.stored.member_epoch < self.core.epoch && member.stored.state != MemberState::Unrevoked {
            self.start_rebalance_deadline(&sync.member, now);
            return Err(GroupError::RebalanceInProgress);
        }
        let metadata = member.stored.classic.iter().flat_map(|classic| &classic.protocols).next();
        let metadata = metadata.map(|(_, blob)| self.core.draft.bytes(*blob)).unwrap_or_default();
        let version = embedded::subscription(&metadata).map_or(0, |subscription| subscription.version);
        let assignment = embedded::assignment(version, &self.to_topic_names(&member.stored.assigned));
        if let Some(member) = self.members.get_mut(&sync.member) {
            member.rebalance_deadline = None;
        }
        self.refresh_session(&sync.member, now);
        Ok(Synced { protocol_type: CONSUMER.to_string(), protocol: own, assignment })
    }

    /// Handles a heartbeat of the classic protocol. The error `RebalanceInProgress` tells the member to join again for
    /// its next step.
    pub(crate) fn classic_heartbeat(
        &mut self,
        id: &str,
        instance: Option<&str>,
        generation: i32,
        now: Millis,
    ) -> Result<(), GroupError> {
        self.check_classic(id, instance, generation)?;
        self.refresh_session(id, now);
        let member = &self.members[id];
        let waits_in_vain = || {
            let free = |topic: &TopicId, partition: &i32| !self.owners.contains_key(&(*topic, *partition));
            member.stored.target.iter().any(|(topic, list)| list.iter().any(|partition| free(topic, partition)))
        };
        let has_step = match member.stored.state {
            _ if member.stored.member_epoch < self.core.epoch => true,
            MemberState::Unrevoked => true,
            MemberState::Unreleased => waits_in_vain(),
            MemberState::Stable => false,
        };
        if has_step {
            self.start_rebalance_deadline(id, now);
            return Err(GroupError::RebalanceInProgress);
        }
        Ok(())
    }

    /// Handles one member of a LeaveGroup request. Operators name static members by their instance id alone, and may
    /// remove members of either protocol.
    pub(crate) fn classic_leave(&mut self, leaver: &Leaver, now: Millis) -> (Result<(), GroupError>, Vec<Effect>) {
        let outcome = self.take_leaver(leaver);
        self.process_changes(now);
        (outcome, self.core.take_effects())
    }

    fn take_leaver(&mut self, leaver: &Leaver) -> Result<(), GroupError> {
        self.core.check_alive()?;
        let id = self.leaver_id(&leaver.member, leaver.instance.as_deref())?;
        if self.take_member(&id, &GroupError::UnknownMember).is_none() {
            return Err(GroupError::UnknownMember);
        }
        self.core.add_cause(RebalanceReason::MemberLeft(id));
        Ok(())
    }

    fn check_classic(&self, id: &str, instance: Option<&str>, generation: i32) -> Result<(), GroupError> {
        self.core.check_alive()?;
        if let Some(instance) = instance {
            match self.statics.get(instance) {
                None => return Err(GroupError::UnknownMember),
                Some(current) if current != id => return Err(GroupError::FencedInstance),
                Some(_) => {}
            }
        }
        let member = self.members.get(id).filter(|member| member.is_classic()).ok_or(GroupError::UnknownMember)?;
        if member.stored.member_epoch == generation { Ok(()) } else { Err(GroupError::IllegalGeneration) }
    }

    /// Converts topic names to ids. Topics that do not exist are left out.
    pub(super) fn to_topic_ids(&self, named: &Named) -> TopicPartitions {
        let id = |name: &String| self.core.image.topic_ids.get(name).copied();
        named.iter().filter_map(|(name, partitions)| Some((id(name)?, partitions.clone()))).collect()
    }

    pub(super) fn to_topic_names(&self, assigned: &TopicPartitions) -> Named {
        to_topic_names(assigned, &self.core.image)
    }
}

/// Converts topic ids to names. Topics that do not exist are left out.
pub(super) fn to_topic_names(assigned: &TopicPartitions, image: &Image) -> Named {
    let name = |topic: TopicId| image.topic(topic).map(|topic| topic.name.clone());
    assigned.iter().filter_map(|(topic, partitions)| Some((name(*topic)?, partitions.clone()))).collect()
}

/// Estimates how many bytes the group must keep of a join.
fn kept_bytes(join: &Join, id: &str) -> usize {
    let protocols: usize = join.protocols.iter().map(|(name, data)| name.len() + data.len()).sum();
    id.len() + join.client_id.len() + join.client_host.len() + protocols
}

/// Returns the protocol that the answers to a classic member name. It is the member's own first choice, since no member
/// assigns by it.
fn protocol(member: &Member) -> String {
    let first = member.stored.classic.iter().flat_map(|classic| &classic.protocols).next();
    first.map(|(name, _)| name.clone()).unwrap_or_default()
}
