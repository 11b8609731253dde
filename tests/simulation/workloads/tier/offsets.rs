//! Group offsets for the site's first partition, which checkpoints save.

use super::site::{Partition, Site};
use crate::clients::client::{Client, CoordinatorKind, Failure, check};
use highwater_client::messages::{text, topic_name};
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{GroupId, OffsetCommitRequest, OffsetFetchRequest};
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Commits the end of the acknowledged records until the site stops.
///
/// A commit that failed may still take effect after a later one. So each failure leads to a new group, and no group's
/// offset ever falls.
pub async fn commit(site: &Site, client: &Client) {
    let (partition, mut failures) = (&site.partitions[0], 0);
    while !site.is_stopping.get() {
        client.pause(100, 1_000).await;
        let (group, offset) = (format!("{}-{failures}", client.name), partition.ledger.borrow().acked_end);
        let Ok(coordinator) = client.find_coordinator(CoordinatorKind::Group, &group).await else { continue };
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name(&partition.topic))
            .with_partitions(vec![OffsetCommitRequestPartition::default().with_committed_offset(offset)]);
        let request = OffsetCommitRequest::default().with_group_id(GroupId(text(&group))).with_topics(vec![topic]);
        let response = client.call(coordinator, 8, &request, REQUEST_TIMEOUT).await;
        match response.and_then(|response| check(response.topics[0].partitions[0].error_code)) {
            Ok(()) => drop(site.commits.borrow_mut().insert(group, offset)),
            Err(failure) => {
                failures += 1;
                client.retry_after(failure, "OffsetCommit").await;
            }
        }
    }
}

/// Returns a group's offset, or -1 if it has none.
pub async fn fetch(client: &Client, group: &str, partition: &Partition) -> Result<i64, Failure> {
    let topic =
        OffsetFetchRequestTopic::default().with_name(topic_name(&partition.topic)).with_partition_indexes(vec![0]);
    let request = OffsetFetchRequest::default().with_group_id(GroupId(text(group))).with_topics(Some(vec![topic]));
    let coordinator = client.find_coordinator(CoordinatorKind::Group, group).await?;
    let response = client.call(coordinator, 7, &request, REQUEST_TIMEOUT).await?;
    check(response.error_code)?;
    let found = &response.topics[0].partitions[0];
    check(found.error_code).map(|()| found.committed_offset)
}
