//! Asks a Highwater source where its partitions have lost records.

use super::client::{Source, Target};
use super::error::SourceError;
use super::offsets::LedPartition;
use highwater_client::messages::topic_name;
use highwater_ids::BrokerId;
use highwater_wire::forks::{self, ForkRow};
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::{self, OffsetForLeaderEpochRequest};

impl Source {
    /// Asks the leader, because another broker may not know the newest fork yet.
    pub(crate) async fn forks(&self, leader: BrokerId, asked: &LedPartition<'_>) -> Result<Vec<ForkRow>, SourceError> {
        let mut partition = OffsetForLeaderPartition::default()
            .with_partition(asked.partition)
            .with_current_leader_epoch(asked.epoch.0)
            .with_leader_epoch(asked.epoch.0);
        forks::ask(&mut partition);
        let topic =
            OffsetForLeaderTopic::default().with_topic(topic_name(asked.topic)).with_partitions(vec![partition]);
        let request =
            OffsetForLeaderEpochRequest::default().with_replica_id(messages::BrokerId(-1)).with_topics(vec![topic]);
        let response = self.call(Target::Broker(leader), 4..=4, &request).await?;
        let subject = format!("{}-{}", asked.topic, asked.partition);
        match response.topics.first().and_then(|topic| topic.partitions.first()) {
            Some(found) if found.error_code == 0 => Ok(forks::of(found)),
            Some(found) => Err(SourceError::code(found.error_code, subject)),
            None => Err(SourceError::malformed(format!("it has no leader epoch for {subject}"))),
        }
    }
}
