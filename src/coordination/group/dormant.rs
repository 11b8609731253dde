//! The little that is left of a state machine while its group has no members and nothing to write.
//!
//! A dormant group has no timer. The next event wakes it in the way in which a new coordinator restores a group.

use bytes::Bytes;
use highwater_metadata::group_change::GroupHeader;
use highwater_metadata::image::groups::{Blob, Group};
use highwater_wire::streams::topology_description::TopologyDescription;
use std::sync::Arc;

/// An empty group between two events. It has no timer, and holds no metadata image.
#[derive(Clone, Debug)]
pub(crate) struct DormantGroup {
    pub header: GroupHeader,
    /// The metadata image may hold the group.
    pub is_stored: bool,
    /// The next generation of a classic group must be above this number.
    pub highest_issued_epoch: i32,
    /// The bytes that the header names, in its order.
    pub topology: Box<[Bytes]>,
    /// A streams group's description of its topology, with its size.
    pub description: Option<(Arc<TopologyDescription>, usize)>,
}

impl DormantGroup {
    pub(crate) fn new(header: GroupHeader, is_stored: bool) -> DormantGroup {
        DormantGroup { header, is_stored, highest_issued_epoch: 0, topology: Box::default(), description: None }
    }

    /// Returns the group in the form from which state machines are restored.
    pub(crate) fn stored(&self) -> Group {
        let blobs = self.topology.iter().map(|bytes| Blob { bytes: bytes.clone(), references: 0 });
        Group { blobs: self.header.blobs().iter().copied().zip(blobs).collect(), ..Group::new(self.header.clone()) }
    }

    /// Returns the size of the topology and its description.
    pub(crate) fn bytes(&self) -> usize {
        self.topology.iter().map(Bytes::len).chain(self.description.as_ref().map(|(_, bytes)| *bytes)).sum()
    }
}
