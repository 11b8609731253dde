//! Converts a group from the classic protocol to this one and back, while its members keep working (KIP-848's online
//! migration).
//!
//! The first member that speaks the new protocol converts the group. Generations continue as epochs, and classic
//! members keep their assigned partitions until they give them up. When the last member of the new protocol is gone,
//! the group becomes classic again.

use super::classic_members::to_topic_names;
use super::group::Group;
use super::member::Member;
use crate::classic::{self, Handover};
use crate::effect::Effect;
use crate::error::GroupError;
use crate::limits::refuses;
use crate::settings::Rules;
use crate::timers::Millis;
use crate::upkeep::Upkeep;
use bytes::Bytes;
use highwater_metadata::group_change::{
    ClassicMember, ClassicPart, ConsumerMember, GroupMember, MemberState, RebalanceReason,
};
use highwater_metadata::image::{Image, groups};
use highwater_telemetry::limits;
use highwater_wire::embedded::{self, CONSUMER};
use std::sync::Arc;

/// Checks whether a member of the new protocol may convert this classic group.
pub(crate) fn may_upgrade(name: &str, group: &classic::Group, rules: &Rules) -> Result<(), GroupError> {
    if refuses(&limits::CONSUMER_GROUP_SIZE, name, "another member", group.member_count() + 1, rules.consumer.size_max)
    {
        return Err(GroupError::GroupFull);
    }
    if is_upgradable(group, rules) { Ok(()) } else { Err(GroupError::GroupNotFound) }
}

/// Tells whether this classic group can be converted. An empty group always can. Other groups can if the policy allows
/// it and all members are consumers whose bytes can be read.
pub(crate) fn is_upgradable(group: &classic::Group, rules: &Rules) -> bool {
    let is_readable = |(subscription, assignment)| {
        embedded::subscription(&subscription).is_some() && embedded::read_assignment(&assignment).is_some()
    };
    let is_of_consumers =
        || group.protocol_type() == CONSUMER && group.subscriptions_and_assignments().all(is_readable);
    group.member_count() == 0 || rules.consumer.upgrades && is_of_consumers()
}

impl Group {
    /// Creates a group of this protocol from the members of a classic group.
    pub(crate) fn take_over(name: &str, rules: Rules, handover: Handover, image: &Arc<Image>, now: Millis) -> Group {
        let mut group = Group::new(name, rules, handover.epoch, image, now);
        group.core.draft = handover.draft;
        group.core.is_stored = handover.is_stored;
        for (id, member) in handover.members {
            let stored = group.to_consumer_member(member);
            // A partition has one owner, even if the leader of the classic group assigned it to two members.
            let mut member = Member { stored, knows_its_id: true, ..Member::default() };
            for (topic, partitions) in &mut member.stored.assigned {
                partitions.retain(|partition| !group.owners.contains_key(&(*topic, *partition)));
            }
            member.stored.assigned.retain(|_, partitions| !partitions.is_empty());
            member.stored.target.clone_from(&member.stored.assigned);
            group.insert(id, member);
        }
        for id in group.members.keys().cloned().collect::<Vec<_>>() {
            group.claim_unrevoked(&id);
        }
        group.restart_sessions(now);
        // Only the group's epoch rises to the highest one given out. Members keep the generation that they were told.
        group.core.epoch = handover.highest_issued_epoch.max(group.core.epoch);
        group.assignment_epoch = group.core.epoch;
        group.core.is_dirty = true;
        if group.members.is_empty() {
            return group;
        }
        group.core.add_cause(RebalanceReason::ProtocolChanged);
        group
    }

    pub(super) fn to_consumer_member(&self, member: ClassicMember) -> ConsumerMember {
        let first = member.protocols.first().map(|(_, blob)| self.core.draft.bytes(*blob)).unwrap_or_default();
        let subscription = embedded::subscription(&first).unwrap_or_default();
        let assigned = embedded::read_assignment(&member.assignment).unwrap_or_default();
        let mut topics = subscription.topics;
        topics.sort_unstable();
        topics.dedup();
        ConsumerMember {
            instance_id: member.instance_id,
            rack_id: subscription.rack,
            client_id: member.client_id,
            client_host: member.client_host,
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            subscribed_topics: topics,
            member_epoch: self.core.epoch,
            previous_epoch: self.core.epoch,
            assigned: self.to_topic_ids(&assigned),
            classic: Some(ClassicPart { session_timeout_ms: member.session_timeout_ms, protocols: member.protocols }),
            ..ConsumerMember::default()
        }
    }

    /// Notes the partitions that a cooperative member still owns, though they are no longer assigned to it. The member
    /// owns all partitions that its subscription named, until it joins again without them. If a partition is assigned
    /// to another member, the subscription is out of date there. This is called once `owners` holds all assigned
    /// partitions.
    pub(super) fn claim_unrevoked(&mut self, id: &str) {
        let Some(member) = self.members.get(id) else { return };
        let protocols = member.stored.classic.iter().flat_map(|classic| &classic.protocols);
        let first = protocols.map(|(_, blob)| self.core.draft.bytes(*blob)).next().unwrap_or_default();
        let mut claimed = self.to_topic_ids(&embedded::subscription(&first).unwrap_or_default().owned);
        for (topic, partitions) in &mut claimed {
            partitions.retain(|partition| !self.owners.contains_key(&(*topic, *partition)));
        }
        claimed.retain(|_, partitions| !partitions.is_empty());
        let Some(member) = self.members.get_mut(id).filter(|_| !claimed.is_empty()) else { return };
        member.stored.pending_revocation = claimed;
        member.stored.state = MemberState::Unrevoked;
        self.own(id);
        self.mark_changed(id);
    }

    /// Tells whether the group must become classic. All of its members speak the classic protocol, and the policy and
    /// the size limit allow it.
    pub(crate) fn wants_downgrade(&self) -> bool {
        self.core.rules.consumer.downgrades
            && self.core.end_error.is_none()
            && !self.members.is_empty()
            && self.members.len() <= self.core.rules.group_size_max
            && self.members.values().all(Member::is_classic)
    }

    /// Hands all members over to the classic protocol. Members with a parked request are told to join again, and those
    /// that are leaving are told that they have left.
    pub(crate) fn hand_over(mut self) -> (Handover, Vec<Effect>) {
        let mut effects = self.core.dismiss_leavers();
        effects.extend(self.end(GroupError::RebalanceInProgress));
        // Leave out members that do not know their ids yet. Such a client may be gone, and the others would wait for
        // it. If it is there, it joins as a new member.
        let is_ghost = |member: &Member| !member.knows_its_id && member.stored.instance_id.is_none();
        let ghosts: Vec<String> =
            self.members.iter().filter(|(_, member)| is_ghost(member)).map(|(id, _)| id.clone()).collect();
        for id in &ghosts {
            self.take_member(id, &GroupError::RebalanceInProgress);
        }
        // Continue from the last generation that any member was told. Members then learn from their heartbeats that
        // they must join again.
        let told = self.members.values().map(|member| member.stored.member_epoch).filter(|epoch| *epoch > 0).max();
        let epoch = told.unwrap_or(self.core.epoch);
        let members = std::mem::take(&mut self.members);
        let members = members.into_entries().map(|(id, member)| {
            let classic = member.stored.classic.clone().unwrap_or_default();
            let first = classic.protocols.first().map(|(_, blob)| self.core.draft.bytes(*blob)).unwrap_or_default();
            (id, to_classic_member(member.stored, classic, &first, &self.core.image))
        });
        let members = members.collect();
        (
            Handover {
                epoch,
                highest_issued_epoch: self.core.epoch,
                members,
                draft: self.core.draft,
                is_stored: self.core.is_stored,
            },
            effects,
        )
    }
}

/// Converts a member to the form that the classic protocol stores. `first` holds the metadata of the member's first
/// protocol.
fn to_classic_member(stored: ConsumerMember, classic: ClassicPart, first: &Bytes, image: &Image) -> ClassicMember {
    let version = embedded::subscription(first).map_or(0, |subscription| subscription.version);
    ClassicMember {
        instance_id: stored.instance_id,
        client_id: stored.client_id,
        client_host: stored.client_host,
        session_timeout_ms: classic.session_timeout_ms,
        rebalance_timeout_ms: stored.rebalance_timeout_ms,
        protocols: classic.protocols,
        assignment: embedded::assignment(version, &to_topic_names(&stored.assigned, image)),
    }
}

/// Finishes a conversion to the classic protocol whose write was torn. Members that the write did not reach are
/// converted as it would have done. Members that speak only the new protocol have left, and stay out. Returns the
/// group, and the ids of the converted members, which must be written again.
pub(crate) fn finish_torn_downgrade(stored: &groups::Group, image: &Image) -> (groups::Group, Vec<String>) {
    let mut whole = stored.clone();
    let mut changed = Vec::new();
    for (id, member) in &stored.members {
        let GroupMember::Consumer(member) = member.as_ref() else { continue };
        let Some(classic) = &member.classic else { continue };
        let first = classic.protocols.first().and_then(|(_, blob)| stored.blobs.get(blob));
        let first = first.map(|blob| blob.bytes.clone()).unwrap_or_default();
        let member = to_classic_member(member.clone(), classic.clone(), &first, image);
        whole.members.insert(id.clone(), Arc::new(GroupMember::Classic(member)));
        changed.push(id.clone());
    }
    (whole, changed)
}
