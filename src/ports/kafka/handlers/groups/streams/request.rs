//! Translates a StreamsGroupHeartbeat request for the coordinator, and refuses the features that are not served.

use crate::context::RequestContext;
use highwater_group::error::GroupError;
use highwater_group::streams::requests::{Heartbeat, NamedTasks};
use highwater_metadata::streams_group::{Endpoint, InternalTopic, Subtopology, Topology};
use highwater_metadata::topic_names::check_name;
use highwater_wire::streams::common::{KeyValue, TaskIds, TopicInfo};
use highwater_wire::streams::heartbeat::{self as wire, StreamsGroupHeartbeatRequest};
use std::collections::{BTreeMap, BTreeSet};

/// The offsets of tasks are hints for warm-up tasks, and are ignored.
pub(crate) fn translate(
    context: &RequestContext,
    request: StreamsGroupHeartbeatRequest,
) -> Result<Heartbeat, GroupError> {
    let refuse = |why: &'static str| Err(GroupError::InvalidRequest(why));
    if request.group_id.is_empty() {
        return refuse("GroupId must not be empty");
    }
    let owned = match (request.active_tasks, request.standby_tasks, request.warmup_tasks) {
        (None, None, None) => None,
        (Some(active), Some(standby), Some(warmup)) if warmup.is_empty() => {
            Some(NamedTasks { active: tasks(active), standby: tasks(standby) })
        }
        (Some(_), Some(_), Some(_)) => return refuse("the member reports warm-up tasks, but none are assigned"),
        _ => return refuse("the three lists of tasks must all be given, or all be null"),
    };
    Ok(Heartbeat {
        group: request.group_id,
        member: request.member_id,
        epoch: request.member_epoch,
        instance: request.instance_id,
        endpoints_epoch: request.endpoint_information_epoch,
        rack: request.rack_id,
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|timeout| *timeout >= 0),
        topology: request.topology.map(topology).transpose()?,
        owned,
        process: request.process_id,
        endpoint: request.user_endpoint.map(|endpoint| Endpoint { host: endpoint.host, port: endpoint.port }),
        client_tags: request.client_tags.map(pairs),
        requests_shutdown: request.shutdown_application,
        client_id: context.client_id.clone(),
        client_host: format!("/{}", context.peer.ip()),
    })
}

fn tasks(tasks: Vec<TaskIds>) -> Vec<(String, Vec<i32>)> {
    tasks.into_iter().map(|tasks| (tasks.subtopology_id, tasks.partitions)).collect()
}

fn pairs(pairs: Vec<KeyValue>) -> BTreeMap<String, String> {
    pairs.into_iter().map(|pair| (pair.key, pair.value)).collect()
}

/// Sorts all lists, so that two instances of one application have equal topologies.
fn topology(topology: wire::Topology) -> Result<Topology, GroupError> {
    let mut subtopologies = topology.subtopologies.into_iter().map(subtopology).collect::<Result<Vec<_>, _>>()?;
    subtopologies.sort_by(|one, other| one.id.cmp(&other.id));
    Ok(Topology { epoch: topology.epoch, subtopologies })
}

fn subtopology(given: wire::Subtopology) -> Result<Subtopology, GroupError> {
    if !given.source_topic_regex.is_empty() {
        return Err(GroupError::InvalidRequest("streams groups have no topic patterns; use group.protocol=classic"));
    }
    // The names are copied for each group below, so their length needs its bound first.
    for name in given.topics() {
        check_name(name).map_err(|why| GroupError::InvalidTopology(why.to_string()))?;
    }
    let joined = |group: &wire::CopartitionGroup| {
        let at = |index: &i16| usize::try_from(*index).ok();
        let sources = group.source_topics.iter().map(|index| given.source_topics.get(at(index)?));
        let repartitioned = group.repartition_source_topics.iter();
        let repartitioned = repartitioned.map(|index| Some(&given.repartition_source_topics.get(at(index)?)?.name));
        let names: Option<BTreeSet<String>> = sources.chain(repartitioned).map(|name| name.cloned()).collect();
        names.filter(|_| group.source_topic_regex.is_empty())
    };
    let copartitioned = given.copartition_groups.iter().map(joined).collect::<Option<_>>().ok_or_else(|| {
        GroupError::InvalidTopology("a co-partition group has an index that its subtopology lacks".to_string())
    })?;
    Ok(Subtopology {
        id: given.subtopology_id,
        source_topics: given.source_topics.into_iter().collect(),
        repartition_sources: internal_topics(given.repartition_source_topics),
        repartition_sinks: given.repartition_sink_topics.into_iter().collect(),
        changelogs: internal_topics(given.state_changelog_topics),
        copartitioned,
    })
}

fn internal_topics(topics: Vec<TopicInfo>) -> BTreeMap<String, InternalTopic> {
    let settings = |TopicInfo { name, partitions, replication_factor, topic_configs }| {
        (name, InternalTopic { partitions, replication_factor, configs: pairs(topic_configs) })
    };
    topics.into_iter().map(settings).collect()
}
