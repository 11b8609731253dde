//! The memory of a group: its estimate, and the dormant form of an empty group.

use super::group::{Group, Member, member_bytes};
use crate::dormant::DormantGroup;
use highwater_ids::TopicId;
use highwater_metadata::group_memory::partitions_bytes;

const TOPIC_BYTES: usize = 128;
/// A partition in an assignment, and in the lists of those that their leaders should load.
const PARTITION_BYTES: usize = 56;

impl Group {
    /// Returns the dormant form of an empty group; `None` while it has work left.
    pub(crate) fn to_dormant(&self) -> Option<DormantGroup> {
        self.core.is_idle().then(|| DormantGroup::new(self.header(), true))
    }

    /// Estimates the heap beyond the fixed sizes of a group and its members.
    pub(crate) fn heap_bytes(&self) -> usize {
        // Partitions count before they are assigned, because that cannot be refused.
        let partitions: usize = self.assigned_topics.values().map(|(_, count)| count * PARTITION_BYTES).sum();
        let members = size_of::<[Member; 11]>() + 2 * self.bytes + self.assigned_bytes.max(partitions);
        members + self.assigned_topics.len() * TOPIC_BYTES + self.core.draft.heap_bytes()
    }

    /// Returns how many partitions of a topic the group has memory for already.
    pub(super) fn admitted_partitions(&self, topic: TopicId) -> usize {
        let assigned = self.members.values().filter_map(|member| member.stored.assigned.get(&topic)).flatten();
        let seen = self.assigned_topics.get(&topic).map_or(0, |(_, count)| *count);
        assigned.map(|partition| partition.unsigned_abs() as usize + 1).fold(seen, usize::max)
    }

    pub(super) fn count_assignments(&mut self) {
        self.assigned_bytes = self.members.values().map(|member| partitions_bytes(&member.stored.assigned)).sum();
    }

    pub(crate) fn described_bytes(&self, id: &str, _instance: Option<&str>) -> Option<usize> {
        self.members.get_key_value(id).map(|(id, member)| member_bytes(id, &member.stored))
    }
}
