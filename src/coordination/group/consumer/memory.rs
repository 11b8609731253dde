//! The memory of a group: its estimate, and the dormant form of an empty group.

use super::group::Group;
use super::target::PartitionCounts;
use crate::dormant::DormantGroup;

/// The first nodes of a member's lists of partitions.
const LISTS_BYTES: usize = 1_024;
const OWNER_BYTES: usize = 88;
/// A topic in a member's target and in its assignment.
const ASSIGNED_TOPIC_BYTES: usize = 176;
/// A topic in the counts of partitions, or in the matches of a pattern.
const TOPIC_BYTES: usize = 32;

impl Group {
    /// Returns the dormant form of an empty group; `None` while it has work left.
    pub(crate) fn to_dormant(&self) -> Option<DormantGroup> {
        self.core.is_idle().then(|| DormantGroup::new(self.header(), true))
    }

    /// Estimates the heap beyond the fixed sizes of a group and its members.
    pub(crate) fn heap_bytes(&self) -> usize {
        let topics =
            2 * self.partition_counts.0.len() + self.patterns.values().map(|topics| topics.len()).sum::<usize>();
        let members = self.members.len() * LISTS_BYTES + 2 * self.counted.description + self.counted.partition_lists;
        // A partition gets its owner only with a later heartbeat, which cannot be refused.
        let assigned: usize = self.assigned_counts.0.values().map(|count| count.unsigned_abs() as usize).sum();
        let partitions =
            self.owners.len().max(assigned) * OWNER_BYTES + self.assigned_counts.0.len() * ASSIGNED_TOPIC_BYTES;
        members + partitions + topics * TOPIC_BYTES + self.core.draft.heap_bytes()
    }

    /// Returns the partitions that the group has already, if the node has no memory for more.
    pub(super) fn counts_max(&self) -> Option<PartitionCounts> {
        let mut counts = (!self.core.may_grow).then(|| self.assigned_counts.clone())?;
        for (topic, partitions) in
            self.members.values().flat_map(|member| member.stored.target.iter().chain(&member.stored.assigned))
        {
            let count = counts.0.entry(*topic).or_default();
            *count = partitions.iter().map(|partition| partition.saturating_add(1)).fold(*count, i32::max);
        }
        Some(counts)
    }

    pub(crate) fn described_bytes(&self, id: &str, instance: Option<&str>) -> Option<usize> {
        let id = instance.and_then(|instance| self.statics.get(instance)).map_or(id, String::as_str);
        Some(self.members.get(id)?.counted.description)
    }
}
