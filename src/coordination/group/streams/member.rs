//! One member: the state that is stored in Raft, and the state that only this coordinator knows.

use crate::timers::Millis;
use highwater_metadata::streams_group::{StreamsMember, Tasks};

/// The approximate memory of one task in one of a member's lists.
pub(super) const TASK_BYTES: usize = 32;

#[derive(Clone, Debug, Default)]
pub(super) struct Member {
    pub stored: StreamsMember,
    /// The member's share in the group's byte count.
    pub counted_bytes: usize,
    /// The next response must name the member's tasks.
    pub needs_assignment: bool,
    /// The member has sent this coordinator its description of the topology.
    pub has_pushed_description: bool,
    /// When the member's session ends. The deadline counts only while no heartbeat of the member is parked.
    pub session_deadline: Millis,
    /// When the member must have given up the tasks that it is revoking.
    pub revocation_deadline: Option<Millis>,
}

/// The fields of a parked heartbeat that its response depends on.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    /// The tasks that the member says it runs.
    pub owned: Option<Tasks>,
    pub endpoints_epoch: i32,
}

impl Member {
    pub(crate) fn is_reconciled(&self, epoch: i32) -> bool {
        let stored = &self.stored;
        stored.member_epoch == epoch && stored.revoking.is_empty() && stored.assigned == stored.target
    }

    /// Estimates the bytes of the member's ids and tags.
    pub(crate) fn description_bytes(&self, id: &str) -> usize {
        let stored = &self.stored;
        let tags = stored.client_tags.iter().flat_map(|(key, value)| [key, value]);
        let host = stored.endpoint.iter().map(|endpoint| &endpoint.host);
        let texts = [&stored.client_id, &stored.client_host, &stored.process_id].into_iter().chain(&stored.rack_id);
        id.len() + texts.chain(&stored.instance_id).chain(host).chain(tags).map(|text| text.len() + 8).sum::<usize>()
    }

    pub(crate) fn bytes(&self, id: &str) -> usize {
        let lists = [&self.stored.assigned, &self.stored.revoking, &self.stored.target];
        let tasks: usize = lists.iter().map(|tasks| tasks.active.len() + tasks.standby.len()).sum();
        self.description_bytes(id) + tasks * TASK_BYTES
    }
}
