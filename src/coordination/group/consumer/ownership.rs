//! Keeps track of the member that holds each partition, so that no two members hold the same one.

use super::group::{Group, Owner};
use highwater_ids::TopicId;
use highwater_metadata::group_change::MemberState;
use std::sync::Arc;

impl Group {
    /// Notes that the member holds its partitions from its present epoch on.
    pub(super) fn own(&mut self, id: &str) {
        let Some(member) = self.members.get(id) else { return };
        let since = member.stored.member_epoch.max(0);
        self.own_since(id, since);
    }

    pub(super) fn own_since(&mut self, id: &str, since: i32) {
        let Some(member) = self.members.get(id) else { return };
        let id: Arc<str> = id.into();
        for partition in member.held() {
            self.owners.insert(partition, Owner { member: id.clone(), since });
        }
    }

    /// Takes all partitions away from a member.
    pub(super) fn release(&mut self, id: &str) {
        self.disown(id);
        let Some(member) = self.members.get_mut(id) else { return };
        member.stored.assigned.clear();
        member.stored.pending_revocation.clear();
        member.stored.state = MemberState::Stable;
        member.rebalance_deadline = None;
    }

    /// Ends the member's ownership of its partitions. Returns the partitions that were assigned to it, each with the
    /// epoch since which the member had it. Partitions that it was revoking are left out: if the member gets one back,
    /// its ownership begins anew.
    pub(super) fn disown(&mut self, id: &str) -> Vec<((TopicId, i32), i32)> {
        let mut had = Vec::new();
        let Some(member) = self.members.get(id) else { return had };
        for partition in member.held() {
            if self.owners.get(&partition).is_some_and(|owner| *owner.member == *id)
                && let Some(owner) = self.owners.remove(&partition)
                && member.is_assigned(partition)
            {
                had.push((partition, owner.since));
            }
        }
        had
    }
}
