//! Asks a source where its partitions have lost records. Only Highwater tells.

use super::client::{Source, Target};
use super::error::SourceError;
use super::offsets::LedPartition;
use highwater_client::messages::topic_name;
use highwater_ids::BrokerId;
use highwater_wire::forks::{self, ForkRow};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::{self, OffsetForLeaderEpochRequest};
use std::collections::BTreeMap;

impl Source {
    /// Asks the leader, because another broker may not know the newest fork yet. A source that cannot tell has none.
    pub(crate) async fn forks_at(
        &self,
        leader: BrokerId,
        partitions: &[LedPartition<'_>],
    ) -> Vec<Result<Vec<ForkRow>, SourceError>> {
        let response = match self.call(Target::Broker(leader), 4..=4, &request(partitions)).await {
            Ok(response) => response,
            Err(SourceError::Unsupported(_)) => return vec![Ok(Vec::new()); partitions.len()],
            Err(error) => return vec![Err(error); partitions.len()],
        };
        let mut found = BTreeMap::new();
        for topic in &response.topics {
            found.extend(topic.partitions.iter().map(|one| ((topic.topic.0.as_str(), one.partition), one)));
        }
        let forks = |asked: &LedPartition<'_>| match found.get(&(asked.topic, asked.partition)) {
            Some(one) if ResponseError::try_from_code(one.error_code).is_some_and(|error| error.is_retriable()) => {
                Err(SourceError::code(one.error_code, format_args!("{}-{}", asked.topic, asked.partition)))
            }
            one => Ok(one.map(|one| forks::of(one)).unwrap_or_default()),
        };
        partitions.iter().map(forks).collect()
    }
}

fn request(partitions: &[LedPartition<'_>]) -> OffsetForLeaderEpochRequest {
    let mut topics = BTreeMap::<&str, Vec<OffsetForLeaderPartition>>::new();
    for asked in partitions {
        let mut partition = OffsetForLeaderPartition::default()
            .with_partition(asked.partition)
            .with_current_leader_epoch(asked.epoch.0)
            .with_leader_epoch(asked.epoch.0);
        forks::ask(&mut partition);
        topics.entry(asked.topic).or_default().push(partition);
    }
    let topic =
        |(name, partitions)| OffsetForLeaderTopic::default().with_topic(topic_name(name)).with_partitions(partitions);
    OffsetForLeaderEpochRequest::default()
        .with_replica_id(messages::BrokerId(-1))
        .with_topics(topics.into_iter().map(topic).collect())
}
