//! The messages of StreamsGroupDescribe.

use super::common::{Endpoint, KeyValue, TaskIds, TaskOffset, TopicInfo};
use super::topology_description::TopologyDescription;
use crate::structs::structs;

structs! {
    StreamsGroupDescribeRequest {
        group_ids: Vec<String>,
        include_authorized_operations: bool,
        include_topology_description(1+): bool,
    }

    StreamsGroupDescribeResponse {
        throttle_time_ms: i32,
        groups: Vec<DescribedGroup>,
    }

    DescribedGroup {
        error_code: i16,
        error_message: Option<String>,
        group_id: String,
        group_state: String,
        group_epoch: i32,
        assignment_epoch: i32,
        topology: Option<Topology>,
        members: Vec<Member>,
        authorized_operations: i32,
        topology_description(1+): Option<TopologyDescription>,
        /// 0 if the client did not ask for the description.
        topology_description_status(1+): i8,
        assignor_name(1+): Option<String>,
    }

    Topology {
        epoch: i32,
        subtopologies: Option<Vec<Subtopology>>,
    }

    Subtopology {
        subtopology_id: String,
        source_topics: Vec<String>,
        repartition_sink_topics: Vec<String>,
        state_changelog_topics: Vec<TopicInfo>,
        repartition_source_topics: Vec<TopicInfo>,
    }

    Member {
        member_id: String,
        member_epoch: i32,
        instance_id: Option<String>,
        rack_id: Option<String>,
        client_id: String,
        client_host: String,
        topology_epoch: i32,
        process_id: String,
        user_endpoint: Option<Endpoint>,
        client_tags: Vec<KeyValue>,
        task_offsets: Vec<TaskOffset>,
        task_end_offsets: Vec<TaskOffset>,
        assignment: Assignment,
        target_assignment: Assignment,
        is_classic: bool,
    }

    Assignment {
        active_tasks: Vec<TaskIds>,
        standby_tasks: Vec<TaskIds>,
        warmup_tasks: Vec<TaskIds>,
    }
}

impl DescribedGroup {
    pub const DESCRIPTION_NOT_STORED: i8 = 1;
    pub const DESCRIPTION_AVAILABLE: i8 = 3;

    /// Returns the row of a group that cannot be described.
    pub fn refused(group_id: String, error_code: i16, message: String) -> DescribedGroup {
        let (error_message, authorized_operations) = (Some(message), i32::MIN);
        DescribedGroup { group_id, error_code, error_message, authorized_operations, ..DescribedGroup::default() }
    }
}

impl Subtopology {
    pub fn topics(&self) -> impl Iterator<Item = &String> {
        let internal = self.state_changelog_topics.iter().chain(&self.repartition_source_topics);
        self.source_topics.iter().chain(&self.repartition_sink_topics).chain(internal.map(|topic| &topic.name))
    }
}
