//! The memory of a group: its estimate, and the dormant form of an empty group.

use super::group::Group;
use crate::dormant::DormantGroup;

impl Group {
    /// Returns the dormant form of an empty group; `None` while it has work left.
    pub(crate) fn to_dormant(&self) -> Option<DormantGroup> {
        let is_idle = self.pending.is_empty()
            && self.committing.is_none()
            && self.retry_emptied_at.is_none()
            && (!self.is_stored || self.draft.is_unchanged());
        let highest_issued_epoch = self.highest_issued_epoch;
        is_idle.then(|| DormantGroup { highest_issued_epoch, ..DormantGroup::new(self.header(), self.is_stored) })
    }

    /// Takes back the parts of a dormant group that its header lacks.
    pub(crate) fn resume(&mut self, dormant: &DormantGroup) {
        (self.is_stored, self.highest_issued_epoch) = (dormant.is_stored, dormant.highest_issued_epoch);
    }

    /// Estimates the heap beyond the fixed sizes of a group and its members.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.bytes + self.assigned_bytes + self.draft.heap_bytes()
    }

    pub(super) fn count_assignments(&mut self) {
        self.assigned_bytes = self.members.values().map(|member| member.assignment.len()).sum();
    }

    pub(crate) fn assigned_bytes(&self) -> usize {
        self.assigned_bytes
    }

    pub(crate) fn described_bytes(&self, id: &str, instance: Option<&str>) -> Option<usize> {
        let id = instance.and_then(|instance| self.statics.get(instance)).map_or(id, String::as_str);
        Some(self.members.get(id)?.bytes(id, &self.draft))
    }
}
