//! Keeps the description of the application's processors that members push (KIP-1331). It decides nothing.
//!
//! The description lives in memory. Each coordinator asks each member for it once, and keeps the last one. So it also
//! follows a new version of the application that has the same topics.

use super::group::Group;
use crate::error::GroupError;
use crate::limits::refuses;
use crate::settings::STREAMS_TEXT_BYTES_MAX;
use highwater_telemetry::limits;
use highwater_wire::streams::topology_description::{Node, TopologyDescription};
use std::sync::Arc;

impl Group {
    /// Takes a member's description. `check_memory` tells whether the broker can hold so many more bytes.
    pub(crate) fn take_description(
        &mut self,
        member: &str,
        topology_epoch: i32,
        description: TopologyDescription,
        check_memory: impl FnOnce(usize) -> Result<(), GroupError>,
    ) -> Result<(), GroupError> {
        self.core.check_alive()?;
        // After a refusal the member would only send the same description again.
        self.members.get_mut(member).ok_or(GroupError::UnknownMember)?.has_pushed_description = true;
        let refuse = |why: &'static str| Err(GroupError::InvalidRequest(why));
        if topology_epoch != self.topology.epoch {
            return refuse("TopologyEpoch is not the epoch of the group's topology");
        }
        // Java's admin client could not read such a description.
        if description.nodes().any(|node| !(Node::SOURCE..=Node::SINK).contains(&node.node_type)) {
            return refuse("a node is neither a source, a processor nor a sink");
        }
        let mut stores = description.global_stores.iter();
        if stores.any(|store| (store.source.node_type, store.processor.node_type) != (Node::SOURCE, Node::PROCESSOR)) {
            return refuse("a global store needs a source and a processor");
        }
        if description.texts().any(|text| text.len() > STREAMS_TEXT_BYTES_MAX) {
            return refuse("a name in the description is too long");
        }
        let text_bytes: usize = description.texts().map(|text| text.len() + size_of::<String>()).sum();
        let bytes = text_bytes + description.nodes().count() * size_of::<Node>();
        let max = self.core.rules.limits.member_bytes;
        if refuses(&limits::GROUP_MEMBER_BYTES, &self.core.name, "a topology description", bytes, max) {
            return refuse("the description is larger than the broker's highwater.group.member.max.bytes");
        }
        check_memory(bytes.saturating_sub(self.description_bytes))?;
        (self.description, self.description_bytes) = (Some(Arc::new(description)), bytes);
        Ok(())
    }
}
