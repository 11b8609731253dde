//! The heartbeats of the consumer protocol (KIP-848) and of streams groups (KIP-1071), which work alike.

use super::identity::{Assignment, Identity, Protocol, REQUEST_TIMEOUT, SESSION_MS};
use super::topology;
use crate::clients::group_coordinator::{GroupCoordinator, Outcome};
use highwater_client::messages::{text, topic_name};
use highwater_wire::streams::common::TaskIds;
use highwater_wire::streams::heartbeat::StreamsGroupHeartbeatRequest;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, GroupId};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;

pub const JOIN: i32 = 0;
const LEAVE: i32 = -1;
const LEAVE_STATIC: i32 = -2;

/// The content of a response.
pub struct Told {
    pub id: StrBytes,
    pub epoch: i32,
    pub assignment: Option<Assignment>,
}

impl Identity {
    /// Sends a heartbeat. With `is_full` it has the subscription.
    pub async fn heartbeat(
        &self,
        coordinator: &GroupCoordinator,
        owned: Option<&Assignment>,
        is_full: bool,
    ) -> Outcome<Told> {
        match self.protocol {
            Protocol::Streams => self.streams_heartbeat(coordinator, owned, is_full).await,
            _ => self.consumer_heartbeat(coordinator, owned, is_full).await,
        }
    }

    /// Leaves the group in any protocol. Returns whether the coordinator has confirmed that.
    pub async fn leave(&self, coordinator: &GroupCoordinator) -> bool {
        if self.protocol == Protocol::Classic {
            return matches!(self.classic_leave(coordinator).await, Some((None, ())));
        }
        let leaver = Identity { epoch: if self.instance.is_some() { LEAVE_STATIC } else { LEAVE }, ..self.clone() };
        matches!(leaver.heartbeat(coordinator, None, false).await, Some((None, _)))
    }

    async fn consumer_heartbeat(
        &self,
        coordinator: &GroupCoordinator,
        owned: Option<&Assignment>,
        is_full: bool,
    ) -> Outcome<Told> {
        let mut request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(coordinator.group)))
            .with_member_id(self.id.clone())
            .with_instance_id(self.instance.clone())
            .with_member_epoch(self.epoch)
            .with_topic_partitions(owned.map(|owned| self.topic_partitions(owned)));
        if is_full {
            (request.rebalance_timeout_ms, request.server_assignor) = (SESSION_MS, self.assignor.map(text));
            match self.uses_pattern {
                true => request.subscribed_topic_regex = Some(text(&self.topics.join("|"))),
                false => request.subscribed_topic_names = Some(self.topics.iter().map(|it| topic_name(it)).collect()),
            }
        }
        // Only in version 0 does the coordinator make up a member's id.
        let version = if self.id.is_empty() { 0 } else { coordinator.version(self.uses_pattern.into(), 1) };
        let (error, response) = coordinator.attempt(version, &request, REQUEST_TIMEOUT, |it| it.error_code).await?;
        let assignment = response.assignment.map(|given| {
            let mut assignment = Assignment::default();
            for topic in given.topic_partitions {
                match topic.topic_id == self.topic_id {
                    true => assignment.partitions.extend(&topic.partitions),
                    false => assignment.side.extend(topic.partitions.iter().map(|it| (Some(topic.topic_id), *it))),
                }
            }
            assignment
        });
        Some((error, Told { id: response.member_id.unwrap_or_default(), epoch: response.member_epoch, assignment }))
    }

    fn topic_partitions(&self, owned: &Assignment) -> Vec<TopicPartitions> {
        let mut topics = BTreeMap::<_, Vec<i32>>::new();
        for (id, partition) in owned.partitions.iter().map(|it| (None, *it)).chain(owned.side.iter().copied()) {
            topics.entry(id.unwrap_or(self.topic_id)).or_default().push(partition);
        }
        let topic = |(id, partitions)| TopicPartitions::default().with_topic_id(id).with_partitions(partitions);
        topics.into_iter().map(topic).collect()
    }

    async fn streams_heartbeat(
        &self,
        coordinator: &GroupCoordinator,
        owned: Option<&Assignment>,
        is_full: bool,
    ) -> Outcome<Told> {
        let has_state = self.streams_instance.is_some();
        let request = StreamsGroupHeartbeatRequest {
            group_id: coordinator.group.into(),
            member_id: self.id.to_string(),
            member_epoch: self.epoch,
            instance_id: self.instance.as_ref().map(ToString::to_string),
            rebalance_timeout_ms: if is_full { SESSION_MS } else { -1 },
            topology: (self.epoch == JOIN).then(|| topology::of(self.topics[0], has_state)),
            active_tasks: owned.map(|owned| task_ids(owned, true)),
            standby_tasks: owned.map(|owned| task_ids(owned, false)),
            warmup_tasks: owned.map(|_| Vec::new()),
            process_id: self.streams_instance.filter(|_| is_full).map(|number| format!("process-{number}")),
            ..StreamsGroupHeartbeatRequest::default()
        };
        let version = coordinator.version(0, 1);
        let (error, response) = coordinator.attempt(version, &request, REQUEST_TIMEOUT, |it| it.error_code).await?;
        let assignment = response.active_tasks.zip(response.standby_tasks).map(|(active, standby)| {
            let mut assignment = Assignment::default();
            for (lists, is_active) in [(standby, false), (active, true)] {
                for TaskIds { subtopology_id, partitions } in lists {
                    let subtopology = subtopology_id.parse().unwrap_or(u8::MAX);
                    assignment.tasks.extend(partitions.iter().map(|it| ((subtopology, *it), is_active)));
                    assignment.partitions.extend(partitions.iter().filter(|_| is_active && subtopology == 0));
                }
            }
            assignment
        });
        Some((error, Told { id: text(&response.member_id), epoch: response.member_epoch, assignment }))
    }
}

fn task_ids(owned: &Assignment, are_active: bool) -> Vec<TaskIds> {
    let tasks = Vec::from_iter(owned.tasks.iter().filter(|(_, is_active)| **is_active == are_active).map(|it| *it.0));
    let list = |tasks: &[(u8, i32)]| TaskIds {
        subtopology_id: tasks[0].0.to_string(),
        partitions: tasks.iter().map(|task| task.1).collect(),
    };
    tasks.chunk_by(|one, next| one.0 == next.0).map(list).collect()
}
