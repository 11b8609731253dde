//! Describes a group for StreamsGroupDescribe, ListGroups, operators and metrics.

use super::group::Group;
use super::plan::Plan;
use crate::phase::Phase;
use highwater_metadata::streams_group::{StreamsMember, Topology};
use highwater_telemetry::limits;
use highwater_wire::streams::topology_description::TopologyDescription;
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    pub phase: Phase,
    pub epoch: i32,
    pub topology: Arc<Topology>,
    pub topology_description: Option<Arc<TopologyDescription>>,
    pub plan: Plan,
    pub members: Vec<(String, StreamsMember)>,
}

impl Group {
    pub(crate) fn phase(&self) -> Phase {
        if self.core.end_error.is_some() {
            Phase::Dead
        } else if self.members.is_empty() {
            Phase::Empty
        } else if self.plan.obstacle.is_some() {
            Phase::NotReady
        } else if self.core.causes.is_some() {
            Phase::Assigning
        } else if self.members.values().all(|member| member.is_reconciled(self.core.epoch)) {
            Phase::Stable
        } else {
            Phase::Reconciling
        }
    }

    pub(crate) fn describe(&self) -> Description {
        Description {
            phase: self.phase(),
            epoch: self.core.epoch,
            topology: self.topology.clone(),
            topology_description: self.description.clone(),
            plan: self.plan.clone(),
            members: self.members.iter().map(|(id, member)| (id.clone(), member.stored.clone())).collect(),
        }
    }

    /// Reports how near the group is to its limits, for metrics. Visits every member.
    pub(crate) fn note_usage(&self) {
        let described: usize = self.members.iter().map(|(id, member)| member.description_bytes(id)).sum();
        limits::STREAMS_GROUP_SIZE.note_usage(self.members.len(), self.core.rules.streams.group_size_max);
        limits::GROUP_BYTES.note_usage(self.topology_bytes + described, self.core.rules.limits.group_bytes);
        limits::GROUP_MEMBER_BYTES.note_usage(self.topology_bytes, self.core.rules.limits.member_bytes);
    }
}
