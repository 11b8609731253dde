//! Commits and fetches offsets.

use super::identity::{Identity, Protocol, REQUEST_TIMEOUT};
use crate::clients::group_coordinator::{GroupCoordinator, Outcome, first_error};
use highwater_client::messages::{text, topic_name};
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::{
    GroupId, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse,
};

/// An offset that is committed or fetched.
#[derive(Clone, Debug)]
pub struct Row {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    /// `None` in a version without this field.
    pub leader_epoch: Option<i32>,
    pub metadata: String,
    /// Whether the row's error is that of the whole commit. Other rows may be refused on their own.
    pub decides: bool,
}

impl Row {
    pub fn new(topic: &str, partition: i32, offset: i64) -> Row {
        Row { topic: topic.into(), partition, offset, leader_epoch: None, metadata: String::new(), decides: true }
    }
}

impl Identity {
    /// Draws a version of OffsetCommit that can name this member.
    pub fn commit_version(&self, coordinator: &GroupCoordinator) -> i16 {
        if self.protocol == Protocol::Classic { coordinator.version(self.oldest_version(2, 7), 9) } else { 9 }
    }

    /// Returns the error code of each row. Only the versions 2 to 4 have `retention_ms`.
    pub async fn commit(
        &self,
        coordinator: &GroupCoordinator,
        version: i16,
        rows: &[Row],
        retention_ms: Option<u32>,
    ) -> Outcome<Vec<i16>> {
        let partition = |row: &Row| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(row.partition)
                .with_committed_offset(row.offset)
                .with_committed_leader_epoch(row.leader_epoch.unwrap_or(-1))
                .with_committed_metadata(Some(text(&row.metadata)))
        };
        let topics = rows.chunk_by(|one, next| one.topic == next.topic).map(|rows| {
            let topic = OffsetCommitRequestTopic::default().with_name(topic_name(&rows[0].topic));
            topic.with_partitions(rows.iter().map(partition).collect())
        });
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(text(coordinator.group)))
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance.clone())
            .with_generation_id_or_member_epoch(self.epoch)
            .with_retention_time_ms(retention_ms.map_or(-1, i64::from))
            .with_topics(topics.collect());
        let codes = |response: &OffsetCommitResponse| {
            Vec::from_iter(response.topics.iter().flat_map(|topic| &topic.partitions).map(|row| row.error_code))
        };
        let code_of = |response: &OffsetCommitResponse| deciding_code(rows, &codes(response));
        let (error, response) = coordinator.attempt(version, &request, REQUEST_TIMEOUT, code_of).await?;
        Some((error, codes(&response)))
    }

    /// Fetches the `wanted` partitions, or from version 2 on all. From version 7 on it can ask for stable offsets. In
    /// version 9 it names the member, unless that is a classic one.
    pub async fn fetch(
        &self,
        coordinator: &GroupCoordinator,
        version: i16,
        wanted: Option<&[(&str, Vec<i32>)]>,
        is_stable: bool,
    ) -> Outcome<Vec<Row>> {
        let (mut request, group_id) = (OffsetFetchRequest::default(), GroupId(text(coordinator.group)));
        let topics = wanted.map(|wanted| wanted.iter().filter(|(_, partitions)| !partitions.is_empty()).cloned());
        if version < 8 {
            let topic = |(name, list)| {
                OffsetFetchRequestTopic::default().with_name(topic_name(name)).with_partition_indexes(list)
            };
            (request.group_id, request.topics) = (group_id, topics.map(|topics| topics.map(topic).collect()));
        } else {
            let topic = |(name, list)| {
                OffsetFetchRequestTopics::default().with_name(topic_name(name)).with_partition_indexes(list)
            };
            let mut group = OffsetFetchRequestGroup::default().with_group_id(group_id);
            group.topics = topics.map(|topics| topics.map(topic).collect());
            if version >= 9 && self.protocol != Protocol::Classic {
                (group.member_id, group.member_epoch) = (Some(self.id.clone()), self.epoch);
            }
            request.groups = vec![group];
        }
        request.require_stable = is_stable;
        let (error, response) = coordinator.attempt(version, &request, REQUEST_TIMEOUT, code_of_fetch).await?;
        Some((error, fetched_rows(version, &response)))
    }
}

pub(super) fn deciding_code(rows: &[Row], codes: &[i16]) -> i16 {
    first_error(rows.iter().zip(codes).filter(|(row, _)| row.decides).map(|(_, code)| *code))
}

fn code_of_fetch(response: &OffsetFetchResponse) -> i16 {
    let old = response.topics.iter().flat_map(|topic| &topic.partitions).map(|row| row.error_code);
    let new = response.groups.iter().flat_map(|group| {
        let rows = group.topics.iter().flat_map(|topic| &topic.partitions);
        [group.error_code].into_iter().chain(rows.map(|row| row.error_code))
    });
    first_error([response.error_code].into_iter().chain(old).chain(new))
}

fn fetched_rows(version: i16, response: &OffsetFetchResponse) -> Vec<Row> {
    // The two shapes of the response have fields of the same names.
    macro_rules! rows {
        ($topics:expr) => {
            $topics.flat_map(|topic| {
                topic.partitions.iter().map(move |row| Row {
                    leader_epoch: (version >= 5).then_some(row.committed_leader_epoch),
                    metadata: row.metadata.as_deref().unwrap_or_default().into(),
                    ..Row::new(&topic.name, row.partition_index, row.committed_offset)
                })
            })
        };
    }
    rows!(response.topics.iter()).chain(rows!(response.groups.iter().flat_map(|group| &group.topics))).collect()
}
