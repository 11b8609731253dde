//! Handles StreamsGroupHeartbeat.

use super::{internal_topics, request};
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors;
use crate::handlers::groups::deposed::unless_deposed;
use highwater_group::error::GroupError;
use highwater_group::streams::plan::Obstacle;
use highwater_group::streams::requests::{Endpoints, HeartbeatResponse};
use highwater_wire::streams::common::{Endpoint, TaskIds};
use highwater_wire::streams::heartbeat::*;
use std::collections::{BTreeMap, BTreeSet};

/// The heartbeat interval of a member whose internal topics were just created. Its tasks are ready by then.
const AFTER_CREATION_INTERVAL_MS: i32 = 200;
/// Kafka's default. With 0, members would send the offsets of their tasks in every heartbeat.
const TASK_OFFSET_INTERVAL_MS: i32 = 60_000;

pub(crate) async fn handle(
    context: &RequestContext,
    Authorized { request, scope }: Authorized<StreamsGroupHeartbeatRequest>,
) -> StreamsGroupHeartbeatResponse {
    let group = request.group_id.clone();
    let outcome = match request::translate(context, request) {
        Ok(beat) => unless_deposed(context, &group, context.services.groups.streams_heartbeat(beat)).await,
        Err(error) => Err(error),
    };
    let mut decided = match outcome {
        Ok(decided) => decided,
        Err(error) => return refusal(&error),
    };
    if let Some(Obstacle::MissingInternalTopics(detail, missing)) = &mut decided.obstacle {
        match internal_topics::create(context, &scope, missing).await {
            Ok(()) => decided.interval_ms = decided.interval_ms.min(AFTER_CREATION_INTERVAL_MS),
            Err(why) => *detail = format!("{detail} {why}"),
        }
    }
    response(decided)
}

fn refusal(error: &GroupError) -> StreamsGroupHeartbeatResponse {
    let (error_code, error_message) = (errors::group(error), Some(error.to_string()));
    StreamsGroupHeartbeatResponse { error_code, error_message, ..StreamsGroupHeartbeatResponse::default() }
}

fn response(decided: HeartbeatResponse) -> StreamsGroupHeartbeatResponse {
    let status = Some(statuses(&decided));
    let (active, standby) = decided.assignment.map(|tasks| (task_ids(tasks.active), task_ids(tasks.standby))).unzip();
    StreamsGroupHeartbeatResponse {
        member_id: decided.member,
        member_epoch: decided.epoch,
        heartbeat_interval_ms: decided.interval_ms,
        // Both serve warm-up tasks, which are never assigned.
        task_offset_interval_ms: TASK_OFFSET_INTERVAL_MS,
        acceptable_recovery_lag: -1,
        topology_description_required: decided.wants_description,
        status,
        warmup_tasks: active.is_some().then(Vec::new),
        active_tasks: active,
        standby_tasks: standby,
        endpoint_information_epoch: decided.endpoints_epoch,
        partitions_by_user_endpoint: decided.endpoints.as_deref().map(endpoints),
        ..StreamsGroupHeartbeatResponse::default()
    }
}

fn statuses(decided: &HeartbeatResponse) -> Vec<Status> {
    let obstacle = decided.obstacle.as_ref().map(|obstacle| {
        let code = match obstacle {
            Obstacle::MissingSources(_) => Status::MISSING_SOURCE_TOPICS,
            Obstacle::WronglyPartitioned(_) => Status::INCORRECTLY_PARTITIONED_TOPICS,
            Obstacle::MissingInternalTopics(..) => Status::MISSING_INTERNAL_TOPICS,
        };
        (code, obstacle.detail().to_string())
    });
    let delay = decided.is_delayed.then(|| {
        let detail = "The group waits for more members during streams.initial.rebalance.delay.ms.";
        (Status::ASSIGNMENT_DELAYED, detail.to_string())
    });
    let shutdown = decided.shutdown_by.as_ref().map(|member| {
        (Status::SHUTDOWN_APPLICATION, format!("Member {member} has failed, and asked all instances to stop."))
    });
    let all = [obstacle, delay, shutdown].into_iter().flatten();
    all.map(|(status_code, status_detail)| Status { status_code, status_detail }).collect()
}

pub(super) fn task_ids(tasks: Vec<(String, Vec<i32>)>) -> Vec<TaskIds> {
    tasks.into_iter().map(|(subtopology_id, partitions)| TaskIds { subtopology_id, partitions }).collect()
}

fn endpoints(endpoints: &Endpoints) -> Vec<EndpointToPartitions> {
    let rows = |topics: &BTreeMap<String, BTreeSet<i32>>| {
        let row = |(topic, partitions): (&String, &BTreeSet<i32>)| TopicPartitions {
            topic: topic.clone(),
            partitions: partitions.iter().copied().collect(),
        };
        topics.iter().map(row).collect()
    };
    let each = endpoints.iter().map(|(endpoint, hosted)| EndpointToPartitions {
        user_endpoint: Endpoint { host: endpoint.host.clone(), port: endpoint.port },
        active_partitions: rows(&hosted.active),
        standby_partitions: rows(&hosted.standby),
    });
    each.collect()
}
