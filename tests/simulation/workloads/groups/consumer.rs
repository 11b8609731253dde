//! A member's side of the consumer protocol (KIP-848), which has only ConsumerGroupHeartbeat.

use super::group::{GROUP, REQUEST_TIMEOUT, SESSION_MS};
use super::member::Member;
use crate::machine::now_ms;
use highwater_client::messages::{text, topic_name};
use kafka_protocol::error::ResponseError::{FencedMemberEpoch, UnknownMemberId, UnreleasedInstanceId};
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::consumer_group_heartbeat_response::Assignment;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, GroupId};
use std::collections::BTreeSet;

const VERSION: i16 = 1;
const JOIN: i32 = 0;
const LEAVE: i32 = -1;
const LEAVE_STATIC: i32 = -2;

pub struct Consumer {
    uses_pattern: bool,
    /// Whether an earlier process of the seat may still hold the instance id.
    may_find_instance_held: bool,
    owned: Vec<TopicPartitions>,
    /// The partitions that the coordinator knows the member to own. After a failure the member sends all fields.
    reported: Option<Vec<TopicPartitions>>,
}

impl Consumer {
    pub fn new(member: &mut Member) -> Consumer {
        member.id = text(&member.client.name);
        let uses_pattern = member.client.chance().one_in(3);
        let may_find_instance_held = member.seat.is_instance_held.replace(true);
        Consumer { uses_pattern, may_find_instance_held, owned: Vec::new(), reported: None }
    }

    /// Sends a heartbeat, and follows its response. Returns whether the member is in the group.
    pub async fn step(&mut self, member: &mut Member) -> bool {
        let (request, sent_ms) = (self.heartbeat(member), now_ms());
        self.reported = None;
        let attempt = member.coordinator.attempt(VERSION, &request, REQUEST_TIMEOUT, |response| response.error_code);
        let outcome = if member.epoch == JOIN { member.first_join(attempt).await } else { attempt.await };
        let Some((error, response)) = outcome else { return false };
        match error {
            None => {
                (member.epoch, self.reported) = (response.member_epoch, Some(self.owned.clone()));
                self.may_find_instance_held = false;
                match response.assignment {
                    Some(assignment) => self.reconcile(member, assignment).await,
                    None => member.quiet_heartbeat = Some((member.coordinator.broker.get(), sent_ms)),
                }
            }
            Some(error @ (UnknownMemberId | FencedMemberEpoch)) if member.epoch != JOIN => {
                member.client.tell(format_args!("got {error:?} in epoch {}", member.epoch));
                member.drop_partitions();
                (member.epoch, self.owned) = (JOIN, Vec::new());
            }
            // The application ends, and is started again until the former session is over.
            Some(UnreleasedInstanceId) if self.may_find_instance_held || member.seat.abandoned_joins.get() > 0 => {
                member.client.pause(200, 600).await;
            }
            Some(error) => member.meet_fatal_error(error, "ConsumerGroupHeartbeat"),
        }
        error.is_none()
    }

    pub async fn leave(&mut self, member: &mut Member) {
        member.epoch = if member.seat.instance.is_some() { LEAVE_STATIC } else { LEAVE };
        let request = identity(member);
        let outcome = member.coordinator.attempt(VERSION, &request, REQUEST_TIMEOUT, |it| it.error_code).await;
        if matches!(outcome, Some((None, _))) {
            member.seat.is_instance_held.set(false);
        }
    }

    fn heartbeat(&self, member: &Member) -> ConsumerGroupHeartbeatRequest {
        let is_changed = self.reported.as_ref() != Some(&self.owned);
        let request = identity(member).with_topic_partitions(is_changed.then(|| self.owned.clone()));
        if self.reported.is_some() && member.epoch != JOIN {
            return request;
        }
        let (request, topics) = (request.with_rebalance_timeout_ms(SESSION_MS), member.group.topics());
        match self.uses_pattern {
            true => request.with_subscribed_topic_regex(Some(text(&topics.join("|")))),
            false => request.with_subscribed_topic_names(Some(topics.iter().map(|name| topic_name(name)).collect())),
        }
    }

    /// Commits the offsets of the partitions that the member must give up, and takes the assignment.
    async fn reconcile(&mut self, member: &mut Member, assignment: Assignment) {
        let (mut partitions, mut side) = (BTreeSet::new(), BTreeSet::new());
        self.owned.clear();
        for topic in assignment.topic_partitions {
            match topic.topic_id == member.group.topic_id {
                true => partitions.extend(&topic.partitions),
                false => side.extend(topic.partitions.iter().map(|partition| (Some(topic.topic_id), *partition))),
            }
            self.owned.push(TopicPartitions::default().with_topic_id(topic.topic_id).with_partitions(topic.partitions));
        }
        if member.held.keys().any(|partition| !partitions.contains(partition)) {
            member.commit().await;
        }
        member.assign(&partitions, &side);
    }
}

fn identity(member: &Member) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(GROUP)))
        .with_member_id(member.id.clone())
        .with_instance_id(member.instance())
        .with_member_epoch(member.epoch)
}
