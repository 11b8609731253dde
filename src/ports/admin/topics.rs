//! The `Topics` service.

use crate::context::audit_notes::{NotedLosses, RefusedItems};
use crate::context::errors::{self, Reply};
use crate::context::nodes::CallTerms;
use crate::context::parts::AdminParts;
use crate::context::views::ids;
use crate::context::views::topics::{number, remote_bytes, summary};
use crate::hidden;
use crate::losses::finder::Finder;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_admin_api::role::Role;
use highwater_group::topic::is_internal;
use highwater_ids::{BrokerId, TopicPartition};
use highwater_metadata::access::acl::Operation;
use highwater_metadata::config_edit;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Topic;
use highwater_metadata::intent::{Intent, IntentAnswer, PartitionsIntent, TopicIntent, TopicOutcome};
use highwater_metadata::losses::LossyChange;
use highwater_proto::admin::topics_server::Topics;
use highwater_proto::admin::{
    self as proto, CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicRequest, CreateTopicResponse,
    DeleteTopicRequest, DeleteTopicResponse, DescribeTopicRequest, DescribeTopicResponse, ElectLeadersRequest,
    ElectLeadersResponse, ListTopicsRequest, ListTopicsResponse, PartitionOffsets,
};
use highwater_proto::rpc;
use highwater_security::acl::resource::Resource;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

mod elections;
pub(crate) mod purge;

/// How long the other nodes may take to report their offsets.
const LEADER_CALL: CallTerms = CallTerms::wait(Duration::from_secs(1));

pub(crate) struct TopicsService {
    pub parts: Arc<AdminParts>,
    pub losses: Arc<Finder>,
}

impl Topics for TopicsService {
    async fn list(&self, request: Request<ListTopicsRequest>) -> Reply<ListTopicsResponse> {
        let (acls, include_internal) = (CallerAcls::of(&request), request.into_inner().include_internal);
        let image = self.parts.image();
        let mut topics: Vec<_> = image
            .topics
            .values()
            .filter(|topic| acls.sees_topic(&topic.name))
            .map(|topic| summary(topic, &image))
            .filter(|t| include_internal || !t.internal)
            .collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Response::new(ListTopicsResponse { topics }))
    }

    async fn describe(&self, request: Request<DescribeTopicRequest>) -> Reply<DescribeTopicResponse> {
        let (acls, DescribeTopicRequest { name, local_only }) = (CallerAcls::of(&request), request.into_inner());
        let mut answer = self.describe_here(&name)?;
        if !local_only {
            let image = self.parts.image();
            let schedules = crate::schedules::around(&self.parts, &image, |topic| topic == name);
            (answer.schedules, ()) = tokio::join!(schedules, self.ask_leaders(&mut answer));
        }
        hidden::limit_schedules(&acls, &mut answer.schedules);
        if !acls.allows(Operation::DescribeConfigs, Resource::Topic(&name), Some(Role::Viewer)) {
            answer.configs.clear();
        }
        answer.configs.iter_mut().for_each(|(name, value)| hidden::conceal_config(&acls, name, value));
        Ok(Response::new(answer))
    }

    async fn create(&self, request: Request<CreateTopicRequest>) -> Reply<CreateTopicResponse> {
        let (acls, request) = (CallerAcls::of(&request), request.into_inner());
        let (name, validate_only) = (request.name.clone(), request.validate_only);
        let intent = Intent::CreateTopics { topics: vec![new_topic(&self.parts.image(), request)?], validate_only };
        let image = self.parts.proven_image().await?;
        let outcome = self.outcome(intent).await.map_err(|status| hidden::conceal_in(&acls, &image, &name, status))?;
        let outcome = outcome.ok_or_else(errors::of_mismatch)?;
        Ok(Response::new(CreateTopicResponse {
            id: outcome.id.to_string(),
            partitions: outcome.partitions,
            replication_factor: i32::from(outcome.replication_factor),
        }))
    }

    async fn delete(&self, request: Request<DeleteTopicRequest>) -> Reply<DeleteTopicResponse> {
        let noted = NotedLosses::of(&request);
        let name = request.into_inner().name;
        let id = errors::find_topic(&*self.parts.proven_image().await?, &name)?.id;
        let deletion = async {
            self.outcome(Intent::DeleteTopics { topics: vec![id] }).await?;
            Ok(Response::new(DeleteTopicResponse { id: id.to_string() }))
        };
        self.losses.noting(noted, LossyChange::Delete(id), deletion).await
    }

    async fn create_partitions(&self, request: Request<CreatePartitionsRequest>) -> Reply<CreatePartitionsResponse> {
        let acls = CallerAcls::of(&request);
        let CreatePartitionsRequest { topic, count, validate_only } = request.into_inner();
        let intent = Intent::CreatePartitions {
            topics: vec![PartitionsIntent { topic: topic.clone(), count, assignments: None }],
            validate_only,
        };
        let image = self.parts.proven_image().await?;
        self.outcome(intent).await.map_err(|status| hidden::conceal_in(&acls, &image, &topic, status))?;
        Ok(Response::new(CreatePartitionsResponse {}))
    }

    async fn purge(&self, request: Request<proto::PurgeTopicRequest>) -> Reply<proto::PurgeTopicResponse> {
        let noted = NotedLosses::of(&request);
        let (request, image) = (request.into_inner(), self.parts.proven_image().await?);
        let change = purge::lossy_change(errors::find_topic(&image, &request.name)?, &request);
        let purging = async {
            let results = purge::purge(&self.parts, request.clone()).await?;
            let refused = RefusedItems(results.iter().filter(|result| result.refused.is_some()).count());
            Ok(refused.with(proto::PurgeTopicResponse { results }))
        };
        // Any caller can set `forwarded`, so the leader notes the losses of its partitions too.
        self.losses.noting(noted, change, purging).await
    }

    async fn elect_leaders(&self, request: Request<ElectLeadersRequest>) -> Reply<ElectLeadersResponse> {
        let answer = elections::elect(&self.parts, request.into_inner()).await?;
        Ok(RefusedItems(answer.results.iter().filter(|result| result.refused.is_some()).count()).with(answer))
    }
}

pub(crate) fn new_topic(image: &Image, request: CreateTopicRequest) -> Result<TopicIntent, Status> {
    let mut configs = BTreeMap::from_iter(request.configs);
    config_edit::drop_defaults_above_level(image, &mut configs);
    Ok(TopicIntent {
        name: request.name,
        partitions: at_least_one("partitions", request.partitions)?,
        replication_factor: i16::try_from(at_least_one("replication_factor", request.replication_factor)?)
            .map_err(|_| Status::invalid_argument("replication_factor is over 32767"))?,
        assignments: None,
        configs,
    })
}

/// Checks a count. The default is −1 inside the broker, and an absent field in the admin API.
fn at_least_one(name: &str, value: Option<i32>) -> Result<i32, Status> {
    match value {
        None => Ok(-1),
        Some(count) if count >= 1 => Ok(count),
        Some(count) => Err(Status::invalid_argument(format!("{name} is {count}; it must be at least 1, or absent"))),
    }
}

impl TopicsService {
    /// Submits an intent for one item. Returns `None` if the answer is a plain success.
    async fn outcome(&self, intent: Intent) -> Result<Option<TopicOutcome>, Status> {
        match self.parts.submit(intent).await? {
            IntentAnswer::Done => Ok(None),
            IntentAnswer::Topics(mut items) => match items.pop() {
                Some(item) => item.map(Some).map_err(|error| errors::of_intent(&error)),
                None => Err(errors::of_mismatch()),
            },
            IntentAnswer::Results(mut items) => match items.pop() {
                Some(item) => item.map(|()| None).map_err(|error| errors::of_intent(&error)),
                None => Err(errors::of_mismatch()),
            },
            _ => Err(errors::of_mismatch()),
        }
    }

    /// Describes a topic with the offsets of this node's replicas.
    fn describe_here(&self, name: &str) -> Result<DescribeTopicResponse, Status> {
        let image = self.parts.image();
        let topic = errors::find_topic(&image, name)?;
        let mut answer = describe(topic, &image);
        for partition in &mut answer.partitions {
            partition.offsets = self.local_offsets(TopicPartition::new(topic.id, partition.partition));
        }
        Ok(answer)
    }

    fn local_offsets(&self, id: TopicPartition) -> Option<PartitionOffsets> {
        let status = self.parts.local_partitions.get(id)?.status();
        Some(PartitionOffsets {
            told_by: self.parts.me().0,
            told_by_leader: status.is_leader,
            log_start: status.log_start.0,
            high_watermark: status.high_watermark.0,
            log_end: status.log_end.0,
            durable_end: status.durable_end.0,
            size_bytes: i64::try_from(status.size_bytes).unwrap_or(i64::MAX),
        })
    }

    /// Asks all leaders on other nodes at the same time. Where one does not answer, the offsets known here stay.
    async fn ask_leaders(&self, answer: &mut DescribeTopicResponse) {
        let request = DescribeTopicRequest { name: answer.name.clone(), local_only: true };
        let requests = leaders_to_ask(answer).into_iter().map(|leader| (BrokerId(leader), request.clone()));
        let here = |_| async { self.describe_here(&request.name) };
        let responses = self.parts.nodes.ask_all(requests, rpc::topics::DESCRIBE, LEADER_CALL, here).await;
        responses.into_iter().flat_map(|(_, told)| told).for_each(|told| merge(answer, told));
    }
}

fn leaders_to_ask(answer: &DescribeTopicResponse) -> Vec<i32> {
    let mut leaders: Vec<i32> = answer
        .partitions
        .iter()
        .filter(|partition| !partition.offsets.as_ref().is_some_and(|offsets| offsets.told_by_leader))
        .filter_map(|partition| partition.leader)
        .collect();
    leaders.sort_unstable();
    leaders.dedup();
    leaders
}

/// Replaces offsets by those that a leader reported. If the topic was deleted and created again meanwhile, nothing is
/// replaced.
fn merge(answer: &mut DescribeTopicResponse, told: DescribeTopicResponse) {
    if told.id != answer.id {
        return;
    }
    let mut by_partition: BTreeMap<i32, PartitionOffsets> = told
        .partitions
        .into_iter()
        .filter_map(|partition| Some((partition.partition, partition.offsets?)))
        .filter(|(_, offsets)| offsets.told_by_leader)
        .collect();
    for partition in &mut answer.partitions {
        if let Some(offsets) = by_partition.remove(&partition.partition) {
            partition.offsets = Some(offsets);
        }
    }
}

fn describe(topic: &Topic, image: &Image) -> DescribeTopicResponse {
    DescribeTopicResponse {
        schedules: Vec::new(),
        name: topic.name.clone(),
        id: topic.id.to_string(),
        internal: is_internal(&topic.name),
        partitions: topic
            .partitions
            .iter()
            .enumerate()
            .map(|(partition, state)| proto::Partition {
                partition: number(partition),
                leader: state.leader.map(|leader| leader.0),
                leader_epoch: state.leader_epoch.0,
                partition_epoch: state.partition_epoch.0,
                replicas: ids(&state.replicas),
                isr: ids(&state.isr),
                elr: ids(&state.elr),
                offsets: None,
                adding: ids(state.adding()),
                removing: ids(state.removing()),
                remote_bytes: remote_bytes(topic, image, number(partition)..=number(partition)),
            })
            .collect(),
        configs: image.configs.of_topic(&topic.name).into_iter().collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(number: i32, leader: Option<i32>, offsets: Option<PartitionOffsets>) -> proto::Partition {
        proto::Partition { partition: number, leader, offsets, ..proto::Partition::default() }
    }

    fn offsets(told_by: i32, told_by_leader: bool, high_watermark: i64) -> PartitionOffsets {
        PartitionOffsets { told_by, told_by_leader, high_watermark, ..PartitionOffsets::default() }
    }

    fn topic(id: &str, partitions: Vec<proto::Partition>) -> DescribeTopicResponse {
        DescribeTopicResponse { id: id.into(), partitions, ..DescribeTopicResponse::default() }
    }

    #[test]
    fn only_leaders_elsewhere_are_asked_and_each_once() {
        let here = topic(
            "a",
            vec![
                partition(0, Some(1), Some(offsets(1, true, 5))),
                partition(1, Some(2), Some(offsets(1, false, 5))),
                partition(2, Some(2), None),
                partition(3, None, None),
            ],
        );
        assert_eq!(leaders_to_ask(&here), [2]);
    }

    #[test]
    fn a_leaders_word_replaces_a_followers_and_nothing_else_does() {
        let mut here = topic("a", vec![partition(0, Some(2), Some(offsets(1, false, 5)))]);
        merge(&mut here, topic("other", vec![partition(0, Some(2), Some(offsets(2, true, 9)))]));
        merge(&mut here, topic("a", vec![partition(0, Some(2), Some(offsets(3, false, 7)))]));
        assert_eq!(here.partitions[0].offsets.as_ref().unwrap().high_watermark, 5);
        merge(&mut here, topic("a", vec![partition(0, Some(2), Some(offsets(2, true, 9)))]));
        assert_eq!(here.partitions[0].offsets.as_ref().unwrap().high_watermark, 9);
    }

    #[test]
    fn absence_means_the_default_and_zero_is_refused() {
        assert_eq!(at_least_one("partitions", None).unwrap(), -1);
        assert_eq!(at_least_one("partitions", Some(3)).unwrap(), 3);
        assert!(at_least_one("partitions", Some(0)).is_err());
        assert!(at_least_one("partitions", Some(-1)).is_err());
    }
}
