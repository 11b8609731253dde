//! Handles StreamsGroupDescribe.

use super::heartbeat::task_ids;
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors;
use crate::handlers::operations::{GROUP_OPERATIONS, NOT_ASKED};
use crate::repeated::first_of_each;
use highwater_group::streams::Description;
use highwater_group::streams::requests::NamedTasks;
use highwater_metadata::streams_group::{self as stored, InternalTopic, STREAMS_ASSIGNOR, StreamsMember, Tasks};
use highwater_wire::streams::common::{Endpoint, KeyValue, TopicInfo};
use highwater_wire::streams::describe::*;
use std::collections::BTreeMap;

pub(crate) async fn handle(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<StreamsGroupDescribeRequest>,
) -> StreamsGroupDescribeResponse {
    let bytes = context.services.groups.description_bytes(request.group_ids.iter().map(|group| group.as_str()));
    let _lease = context.services.groups.lease_response(bytes).await;
    let authorized_operations = if request.include_authorized_operations { GROUP_OPERATIONS } else { NOT_ASKED };
    let describe = |group_id: String| match context.services.groups.describe_streams(&group_id) {
        Err(error) => DescribedGroup::refused(group_id, errors::group(&error), error.to_string()),
        Ok(found) => DescribedGroup {
            group_id,
            authorized_operations,
            ..described(&found, request.include_topology_description)
        },
    };
    let groups = first_of_each(request.group_ids, Clone::clone).into_iter().map(describe).collect();
    StreamsGroupDescribeResponse { throttle_time_ms: 0, groups }
}

/// A group that is not ready has its subtopologies too, because Java's admin client fails without them.
fn described(found: &Description, with_description: bool) -> DescribedGroup {
    let topics = |topics: &BTreeMap<String, InternalTopic>| {
        let each = topics.iter().map(|(name, topic)| TopicInfo {
            name: name.clone(),
            partitions: found.plan.partitions.get(name).copied().unwrap_or(topic.partitions),
            replication_factor: topic.replication_factor,
            topic_configs: pairs(&topic.configs),
        });
        each.collect()
    };
    let subtopologies = found.topology.subtopologies.iter().map(|subtopology| Subtopology {
        subtopology_id: subtopology.id.clone(),
        source_topics: subtopology.source_topics.iter().cloned().collect(),
        repartition_sink_topics: subtopology.repartition_sinks.iter().cloned().collect(),
        state_changelog_topics: topics(&subtopology.changelogs),
        repartition_source_topics: topics(&subtopology.repartition_sources),
    });
    let (topology_description, topology_description_status) = match found.topology_description.as_deref() {
        _ if !with_description => (None, 0),
        None => (None, DescribedGroup::DESCRIPTION_NOT_STORED),
        Some(description) => (Some(description.clone()), DescribedGroup::DESCRIPTION_AVAILABLE),
    };
    DescribedGroup {
        topology_description,
        topology_description_status,
        assignor_name: Some(STREAMS_ASSIGNOR.to_string()),
        group_state: found.phase.name().to_string(),
        group_epoch: found.epoch,
        assignment_epoch: found.epoch,
        topology: Some(Topology { epoch: found.topology.epoch, subtopologies: Some(subtopologies.collect()) }),
        members: found.members.iter().map(|(id, stored)| member(id, stored, &found.topology)).collect(),
        ..DescribedGroup::default()
    }
}

fn member(id: &str, member: &StreamsMember, topology: &stored::Topology) -> Member {
    let assignment = |tasks: &Tasks| {
        let NamedTasks { active, standby } = NamedTasks::of(tasks, topology);
        Assignment { active_tasks: task_ids(active), standby_tasks: task_ids(standby), warmup_tasks: Vec::new() }
    };
    Member {
        member_id: id.to_string(),
        member_epoch: member.member_epoch,
        instance_id: member.instance_id.clone(),
        rack_id: member.rack_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        topology_epoch: topology.epoch,
        process_id: member.process_id.clone(),
        user_endpoint: member.endpoint.clone().map(|endpoint| Endpoint { host: endpoint.host, port: endpoint.port }),
        client_tags: pairs(&member.client_tags),
        assignment: assignment(&member.assigned),
        target_assignment: assignment(&member.target),
        ..Member::default()
    }
}

fn pairs(pairs: &BTreeMap<String, String>) -> Vec<KeyValue> {
    pairs.iter().map(|(key, value)| KeyValue { key: key.clone(), value: value.clone() }).collect()
}
