//! Restores a group from the metadata image when its coordinator moves.

use super::group::{Group, Phase};
use super::member::Member;
use crate::draft::Draft;
use crate::settings::Rules;
use crate::timers::Millis;
use highwater_metadata::group_change::{GroupHeader, GroupMember, RebalanceReason};
use highwater_metadata::image::groups;

impl Group {
    /// Restores a group from its committed state when its coordinator moves. Members and generation stay the same, and
    /// sessions start anew. If the last write was torn, nobody has been told of it, and everyone must join again.
    pub(crate) fn restore(rules: Rules, stored: &groups::Group, now: Millis) -> Group {
        let mut group = Group::new(rules, now);
        group.is_stored = true;
        group.draft = Draft::restore(stored);
        let GroupHeader::Classic { protocol_type, protocol, generation, leader, is_whole } = &stored.header else {
            return group;
        };
        group.generation = *generation;
        group.protocol_type.clone_from(protocol_type);
        let mut consumer_members = Vec::new();
        for (id, member) in &stored.members {
            let GroupMember::Classic(member) = &**member else {
                consumer_members.push(id);
                continue;
            };
            for (_, blob) in &member.protocols {
                group.draft.adopt(*blob);
            }
            group.insert(id.clone(), Member::restore(member, now));
        }
        group.count_assignments();
        group.draft.forget_changes();
        // A torn change of the protocol left these members behind. The next write removes them.
        consumer_members.into_iter().for_each(|id| group.draft.mark_changed(id));
        if group.members.is_empty() {
            return group;
        }
        group.phase = Phase::Stable;
        group.empty_check = None;
        group.protocol.clone_from(protocol);
        group.leader = leader.clone().filter(|leader| group.members.contains_key(leader));
        if group.leader.is_none() {
            group.leader = group.members.keys().next().cloned();
        }
        if !is_whole {
            group.prepare_rebalance(RebalanceReason::CoordinatorMoved, None, now);
        }
        group
    }
}
