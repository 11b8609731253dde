//! The memory of a group: its estimate, and the dormant form of an empty group.

use super::group::{Group, Member, member_bytes};
use crate::dormant::DormantGroup;
use highwater_metadata::group_memory::partitions_bytes;

const TOPIC_BYTES: usize = 128;

impl Group {
    /// Returns the dormant form of an empty group; `None` while it has work left.
    pub(crate) fn to_dormant(&self) -> Option<DormantGroup> {
        let is_saved = !self.is_dirty && self.writing.is_none() && self.draft.is_unchanged();
        (is_saved && self.causes.is_none() && self.leavers.is_empty()).then(|| DormantGroup::new(self.header(), true))
    }

    /// Estimates the heap beyond the fixed sizes of a group and its members.
    pub(crate) fn heap_bytes(&self) -> usize {
        let members = size_of::<[Member; 11]>() + 2 * self.bytes + self.assigned_bytes;
        members + self.assigned_topics.len() * TOPIC_BYTES + self.draft.heap_bytes()
    }

    pub(super) fn count_assignments(&mut self) {
        self.assigned_bytes = self.members.values().map(|member| partitions_bytes(&member.stored.assigned)).sum();
    }

    pub(crate) fn described_bytes(&self, id: &str, _instance: Option<&str>) -> Option<usize> {
        self.members.get_key_value(id).map(|(id, member)| member_bytes(id, &member.stored))
    }
}
