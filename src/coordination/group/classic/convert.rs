//! Converts a group from this protocol to the consumer protocol and back (KIP-848's online migration).

use super::group::{Group, Phase};
use super::member::Member;
use crate::draft::Draft;
use crate::effect::Effect;
use crate::error::GroupError;
use crate::settings::Rules;
use crate::timers::Millis;
use bytes::Bytes;
use highwater_metadata::group_change::{ClassicMember, GroupMember, RebalanceReason};

/// The state that the state machine of one protocol hands over to that of the other.
#[derive(Clone, Debug)]
pub(crate) struct Handover {
    /// The generation or epoch that members were told.
    pub epoch: i32,
    /// The highest generation or epoch that was given out. The next one must be above it.
    pub highest_issued_epoch: i32,
    pub members: Vec<(String, ClassicMember)>,
    /// Holds the members' opaque bytes, to which they refer by id.
    pub draft: Draft,
    pub is_stored: bool,
}

impl Group {
    /// Hands over all members with their committed assignments. Members with a parked request are told to join again.
    pub(crate) fn hand_over(mut self) -> (Handover, Vec<Effect>) {
        let effects = self.end(GroupError::RebalanceInProgress);
        // Leave out new members whose first JoinGroup is parked. Such a client may be gone, and the others would wait
        // for it. If it is there, it joins again and loses nothing.
        let is_ghost = |member: &Member| member.is_new && member.instance.is_none();
        let ghosts: Vec<String> =
            self.members.iter().filter(|(_, member)| is_ghost(member)).map(|(id, _)| id.clone()).collect();
        for id in &ghosts {
            self.detach_member(id);
        }
        let stored = |(id, member): (&String, &Member)| match member.stored(member.assignment.clone()) {
            GroupMember::Classic(member) => (id.clone(), member),
            _ => unreachable!("a classic group has classic members"),
        };
        let members = self.members.iter().map(stored).collect();
        (
            Handover {
                epoch: self.generation,
                highest_issued_epoch: self.highest_issued_epoch,
                members,
                draft: self.draft,
                is_stored: self.is_stored,
            },
            effects,
        )
    }

    /// Creates a classic group from a group of the consumer protocol that has only classic members left. They must join
    /// again.
    pub(crate) fn take_over(rules: Rules, handover: Handover, now: Millis) -> (Group, Vec<Effect>) {
        let mut group = Group::new(rules, now);
        group.generation = handover.epoch;
        group.highest_issued_epoch = handover.highest_issued_epoch;
        group.draft = handover.draft;
        group.is_stored = handover.is_stored;
        group.protocol_type = if handover.members.is_empty() { String::new() } else { "consumer".to_string() };
        for (id, member) in &handover.members {
            group.insert(id.clone(), Member::restore(member, now));
        }
        if handover.members.is_empty() && group.is_stored && !group.draft.is_unchanged() {
            // The image still holds members that the handover left out, so commit that the group is empty.
            group.retry_emptied_at = Some(now);
        }
        if let Some(first) = handover.members.first() {
            group.leader = Some(first.0.clone());
            group.empty_check = None;
            group.phase = Phase::Stable;
            group.protocol = group.select_protocol();
            group.prepare_rebalance(RebalanceReason::ProtocolChanged, None, now);
        }
        let effects = group.take_effects();
        (group, effects)
    }

    /// Marks these members as changed, so that the next write holds them.
    pub(crate) fn mark_members_changed(&mut self, members: &[String]) {
        members.iter().for_each(|id| self.draft.mark_changed(id));
    }

    pub(crate) fn rules(&self) -> &Rules {
        &self.rules
    }

    /// Returns each member's metadata for its first protocol, and its assignment.
    pub(crate) fn subscriptions_and_assignments(&self) -> impl Iterator<Item = (Bytes, Bytes)> + '_ {
        self.members.values().map(|member| {
            let first = member.protocols.first().map(|(_, blob)| self.draft.bytes(*blob)).unwrap_or_default();
            (first, member.assignment.clone())
        })
    }
}
