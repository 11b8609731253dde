//! The memory of a group: its estimate, and the dormant form of an empty group.

use super::group::Group;
use super::member::Member;
use crate::dormant::DormantGroup;

/// A topology is held encoded, decoded and as a plan. A task is in its member's lists and among the holders.
const HEAP_PER_COUNTED_BYTE: usize = 5;

impl Group {
    /// Returns the dormant form of an empty group; `None` while it has work left.
    pub(crate) fn to_dormant(&self) -> Option<DormantGroup> {
        let is_saved = self.is_stored && !self.is_dirty && self.writing.is_none() && self.draft.is_unchanged();
        (is_saved && self.causes.is_none() && self.leavers.is_empty()).then(|| DormantGroup {
            topology: self.topology_blobs.iter().map(|blob| self.draft.bytes(*blob)).collect(),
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
        let counted = HEAP_PER_COUNTED_BYTE * (self.topology_bytes + self.member_bytes);
        size_of::<[Member; 11]>() + counted + self.description_bytes + self.draft.heap_bytes()
    }

    pub(crate) fn described_bytes(&self, id: &str, _instance: Option<&str>) -> Option<usize> {
        Some(self.members.get(id)?.counted_bytes + self.topology_bytes)
    }
}
