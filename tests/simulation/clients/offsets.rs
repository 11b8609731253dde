//! Commits and fetches the offset of a group without members, for the first partition of a topic.

use super::client::{Client, CoordinatorKind, Failure, check};
use highwater_client::messages::{text, topic_name};
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{GroupId, OffsetCommitRequest, OffsetFetchRequest};
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

impl Client {
    pub async fn commit_offset(&self, coordinator: i32, group: &str, topic: &str, offset: i64) -> Result<(), Failure> {
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![OffsetCommitRequestPartition::default().with_committed_offset(offset)]);
        let request = OffsetCommitRequest::default().with_group_id(GroupId(text(group))).with_topics(vec![topic]);
        check(self.call(coordinator, 8, &request, REQUEST_TIMEOUT).await?.topics[0].partitions[0].error_code)
    }

    /// Returns the group's offset, or -1 if it has none.
    pub async fn fetch_offset(&self, group: &str, topic: &str) -> Result<i64, Failure> {
        let topic = OffsetFetchRequestTopic::default().with_name(topic_name(topic)).with_partition_indexes(vec![0]);
        let request = OffsetFetchRequest::default().with_group_id(GroupId(text(group))).with_topics(Some(vec![topic]));
        let coordinator = self.find_coordinator(CoordinatorKind::Group, group).await?;
        let response = self.call(coordinator, 7, &request, REQUEST_TIMEOUT).await?;
        check(response.error_code)?;
        let found = &response.topics[0].partitions[0];
        check(found.error_code).map(|()| found.committed_offset)
    }
}
