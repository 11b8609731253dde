//! One member: the state that is stored in Raft, and the state that only this coordinator knows.

use super::reconcile;
use super::visibility::Visibility;
use crate::draft::Draft;
use crate::timers::{Millis, to_millis};
use highwater_ids::TopicId;
use highwater_metadata::group_change::{ConsumerMember, MemberState, TopicPartitions};

/// Sizes in bytes, of one member or of all members of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct MemberBytes {
    /// The member's description: its ids, its subscription and its protocols.
    pub description: usize,
    /// The member's partition lists: assigned, pending revocation and target.
    pub partition_lists: usize,
}

/// The approximate size of a topic in a partition list, without the partition numbers.
const TOPIC_BYTES: usize = 64;

#[derive(Clone, Debug, Default)]
pub(super) struct Member {
    pub stored: ConsumerMember,
    pub visibility: Visibility,
    /// The member's share in the group's byte count.
    pub counted: MemberBytes,
    /// The member has had an answer, so it knows its id.
    pub knows_its_id: bool,
    /// The member's epoch or assignment changed after its last answer.
    pub has_unsent_changes: bool,
    /// When the member's session ends. The deadline counts only while no request of the member is parked.
    pub session_deadline: Millis,
    /// When the member must have revoked the partitions that it was asked to revoke. A classic member must have joined
    /// again, or synced, by then.
    pub rebalance_deadline: Option<Millis>,
}

/// The partitions that the response to a parked request depends on.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    /// The partitions that the member says it owns.
    pub owned: Option<TopicPartitions>,
    /// The assignment that the member already knows; `None` if it must be told in any case.
    pub known: Option<TopicPartitions>,
}

impl Member {
    pub(crate) fn rebalance_timeout(&self) -> Millis {
        to_millis(self.stored.rebalance_timeout_ms)
    }

    /// Returns the deadline for the member's part in the rebalance, if it still has one to do. A member that says it
    /// revoked everything has no deadline, because its parked heartbeat only waits for Raft.
    pub(crate) fn unmet_rebalance_deadline(&self, owned: Option<&TopicPartitions>) -> Option<Millis> {
        let has_revoked = self.stored.state == MemberState::Unrevoked
            && owned
                .is_some_and(|owned| reconcile::overlap_and_rest(owned, &self.stored.pending_revocation).0.is_empty());
        self.rebalance_deadline.filter(|_| !has_revoked)
    }

    pub(crate) fn is_reconciled(&self, assignment_epoch: i32) -> bool {
        self.stored.state == MemberState::Stable && self.stored.member_epoch == assignment_epoch
    }

    /// Estimates the member's present size.
    pub(crate) fn count(&self, id: &str, draft: &Draft) -> MemberBytes {
        let stored = &self.stored;
        let texts = [&stored.instance_id, &stored.rack_id, &stored.subscribed_regex].into_iter().flatten();
        let texts = texts.chain(&stored.subscribed_topics).chain([&stored.client_id, &stored.client_host]);
        let texts: usize = texts.map(|text| text.len() + 8).sum();
        let protocols = stored.classic.iter().flat_map(|classic| &classic.protocols);
        let protocols: usize = protocols.map(|(name, blob)| name.len() + draft.bytes(*blob).len() + 16).sum();
        let lists = [&stored.assigned, &stored.pending_revocation, &stored.target];
        let of = |list: &TopicPartitions| list.values().map(|list| TOPIC_BYTES + list.len() * 4).sum::<usize>();
        MemberBytes { description: id.len() + 8 + texts + protocols, partition_lists: lists.into_iter().map(of).sum() }
    }

    /// Returns the partitions that no other member may have now: the assigned ones, and those still to be revoked.
    pub(crate) fn held(&self) -> impl Iterator<Item = (TopicId, i32)> + '_ {
        let each = self.stored.assigned.iter().chain(&self.stored.pending_revocation);
        each.flat_map(|(topic, partitions)| partitions.iter().map(|partition| (*topic, *partition)))
    }

    /// Returns the oldest epoch that the member may still take for its own, because the answer with the next one may
    /// have got lost.
    pub(crate) fn oldest_known_epoch(&self) -> i32 {
        let stored = &self.stored;
        let is_before = (1..stored.member_epoch).contains(&stored.previous_epoch);
        if is_before { stored.previous_epoch } else { stored.member_epoch.max(0) }
    }

    pub(crate) fn is_assigned(&self, (topic, partition): (TopicId, i32)) -> bool {
        self.stored.assigned.get(&topic).is_some_and(|assigned| assigned.binary_search(&partition).is_ok())
    }

    pub(crate) fn is_classic(&self) -> bool {
        self.stored.classic.is_some()
    }
}
