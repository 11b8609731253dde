//! The heartbeats that members send, and the responses to them.

use super::plan::Obstacle;
use super::topology;
use crate::consumer::requests::{JOIN, LEAVE_STATIC};
use crate::error::GroupError;
use crate::limits::{Limits, refuses};
use crate::old_members::INSTANCE_TAG;
use crate::settings::STREAMS_TEXT_BYTES_MAX;
use crate::split::encoded_bytes;
use highwater_metadata::streams_group::{Endpoint, Tasks, Topology};
use highwater_telemetry::limits;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A StreamsGroupHeartbeat request. A field that is `None` has not changed since the last request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Heartbeat {
    pub group: String,
    pub member: String,
    /// The member's epoch, 0 to join, -1 to leave, or -2 to leave and return.
    pub epoch: i32,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    /// Names the list of endpoints that the member has.
    pub endpoints_epoch: i32,
    pub rack: Option<String>,
    pub rebalance_timeout_ms: Option<i32>,
    pub topology: Option<Topology>,
    pub owned: Option<NamedTasks>,
    pub process: Option<String>,
    pub endpoint: Option<Endpoint>,
    pub client_tags: Option<BTreeMap<String, String>>,
    /// The member asks all instances of the application to stop.
    pub requests_shutdown: bool,
    pub client_id: String,
    pub client_host: String,
}

/// Tasks as clients name them: partition numbers for each subtopology's id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedTasks {
    pub active: Vec<(String, Vec<i32>)>,
    pub standby: Vec<(String, Vec<i32>)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeartbeatResponse {
    pub member: String,
    pub epoch: i32,
    /// After how many milliseconds the next heartbeat is due.
    pub interval_ms: i32,
    /// All tasks that the member may run; `None` if they are those of the last response.
    pub assignment: Option<NamedTasks>,
    /// The member should push its description of the topology.
    pub wants_description: bool,
    pub obstacle: Option<Obstacle>,
    /// The group waits for more members before its first assignment.
    pub is_delayed: bool,
    /// The member that asked all instances to stop.
    pub shutdown_by: Option<String>,
    pub endpoints_epoch: i32,
    /// `None` if the member has this list already.
    pub endpoints: Option<Arc<Endpoints>>,
}

/// The input partitions whose state each instance holds.
pub type Endpoints = BTreeMap<Endpoint, HostedPartitions>;

#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct HostedPartitions {
    pub active: BTreeMap<String, BTreeSet<i32>>,
    pub standby: BTreeMap<String, BTreeSet<i32>>,
}

impl Heartbeat {
    /// Checks the fields that can be checked without the group.
    pub(crate) fn check(&self, max: &Limits) -> Result<(), GroupError> {
        let refuse = |why: &'static str| Err(GroupError::InvalidRequest(why));
        if self.member.is_empty()
            || [&self.instance, &self.rack, &self.process].into_iter().flatten().any(String::is_empty)
        {
            return refuse("MemberId, InstanceId, RackId and ProcessId must not be empty");
        }
        if self.client_tags.as_ref().is_some_and(|tags| tags.contains_key(INSTANCE_TAG)) {
            return refuse("the client tag highwater.group.instance.id is reserved");
        }
        let longest = self.texts().map(String::len).max().unwrap_or(0);
        let name_bytes = max.name_bytes.min(STREAMS_TEXT_BYTES_MAX);
        if refuses(&limits::GROUP_NAME_BYTES, &self.group, "a member's id, host or tag", longest, name_bytes) {
            return refuse("an id, a host or a tag is longer than the broker's highwater.group.name.max.bytes");
        }
        if refuses(&limits::GROUP_MEMBER_BYTES, &self.group, "a member", self.member_bytes(), max.member_bytes) {
            return refuse("the client tags are larger than the broker's highwater.group.member.max.bytes");
        }
        let owns_nothing = |owned: &NamedTasks| owned.active.is_empty() && owned.standby.is_empty();
        match (self.epoch, &self.topology) {
            (epoch, _) if epoch < LEAVE_STATIC => refuse("MemberEpoch must be -2 or above"),
            (LEAVE_STATIC, _) if self.instance.is_none() => refuse("MemberEpoch -2 needs an InstanceId"),
            (JOIN, None) => refuse("a member that joins must send its topology"),
            (JOIN, _) if self.rebalance_timeout_ms.is_none() => refuse("a member that joins needs RebalanceTimeoutMs"),
            (JOIN, _) if !self.owned.as_ref().is_some_and(owns_nothing) => {
                refuse("a member that joins must send empty lists of tasks")
            }
            (JOIN, Some(topology)) => topology::check(&self.group, topology, max),
            (_, Some(_)) => refuse("only a member that joins may send a topology"),
            (_, None) => Ok(()),
        }
    }

    fn texts(&self) -> impl Iterator<Item = &String> {
        let tags = self.client_tags.iter().flatten().flat_map(|(key, value)| [key, value]);
        let host = self.endpoint.iter().map(|endpoint| &endpoint.host);
        // Each heartbeat names the instance, but only a join stores it.
        let instance = self.instance.iter().filter(|_| self.epoch == JOIN);
        [&self.member].into_iter().chain(instance).chain(&self.rack).chain(&self.process).chain(host).chain(tags)
    }

    /// Estimates how many bytes the group must keep of this heartbeat, without the topology. A heartbeat that changes
    /// none of the member's texts counts nothing.
    pub(crate) fn member_bytes(&self) -> usize {
        if self.epoch != JOIN && self.texts().count() == 1 {
            return 0;
        }
        self.texts().chain([&self.client_id, &self.client_host]).map(|text| text.len() + 8).sum()
    }

    pub(crate) fn topology_bytes(&self) -> usize {
        self.topology.as_ref().map_or(0, encoded_bytes)
    }
}

impl NamedTasks {
    pub fn of(tasks: &Tasks, topology: &Topology) -> NamedTasks {
        let [active, standby] = [&tasks.active, &tasks.standby].map(|tasks| {
            let grouped = topology.group_tasks(tasks).into_iter();
            grouped.map(|(subtopology, partitions)| (subtopology.id.clone(), partitions)).collect()
        });
        NamedTasks { active, standby }
    }
}
