//! The memory of a group: its estimate, and the dormant form of an empty group.

use super::group::Group;
use super::member::{Member, TASK_BYTES};
use crate::dormant::DormantGroup;

/// A topology is held encoded, decoded and as a plan. A task is in its member's lists and among the holders.
const HEAP_PER_COUNTED_BYTE: usize = 5;

impl Group {
    /// Returns the dormant form of an empty group; `None` while it has work left.
    pub(crate) fn to_dormant(&self) -> Option<DormantGroup> {
        self.core.is_idle().then(|| DormantGroup {
            topology: self.topology_blobs.iter().map(|blob| self.core.draft.bytes(*blob)).collect(),
            description: self.description.clone().map(|description| (description, self.description_bytes)),
            ..DormantGroup::new(self.header(), true)
        })
    }

    /// Takes back the parts of a dormant group that its header lacks.
    pub(crate) fn resume(&mut self, dormant: &DormantGroup) {
        if let Some((description, bytes)) = dormant.description.clone() {
            (self.description, self.description_bytes) = (Some(description), bytes);
        }
    }

    /// Estimates the heap beyond the fixed sizes of a group and its members.
    pub(crate) fn heap_bytes(&self) -> usize {
        // A member takes the tasks of its target only with a later heartbeat, which cannot be refused.
        let tasks: usize = self.target_counts.values().map(|count| count.unsigned_abs() as usize).sum();
        let counted = HEAP_PER_COUNTED_BYTE * (self.topology_bytes + self.member_bytes.max(2 * tasks * TASK_BYTES));
        size_of::<[Member; 11]>() + counted + self.description_bytes + self.core.draft.heap_bytes()
    }

    /// Returns the number of tasks of each subtopology, as far as the node has memory for them.
    pub(super) fn admitted_task_counts(&self) -> Vec<i32> {
        let counts = self.topology.indexed().zip(&self.plan.task_counts).map(|((subtopology, _), planned)| {
            if self.core.may_grow { planned } else { planned.min(self.target_counts.get(&subtopology).unwrap_or(&0)) }
        });
        counts.copied().collect()
    }

    pub(super) fn count_targets(&mut self) {
        self.target_counts.clear();
        for task in self.members.values().flat_map(|member| &member.stored.target.active) {
            let count = self.target_counts.entry(task.subtopology).or_default();
            *count = task.partition.saturating_add(1).max(*count);
        }
    }

    pub(crate) fn described_bytes(&self, id: &str, _instance: Option<&str>) -> Option<usize> {
        Some(self.members.get(id)?.counted_bytes + self.topology_bytes)
    }
}
