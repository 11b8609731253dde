//! Asks a broker about the offsets of many partitions at once, with ListOffsets and OffsetForLeaderEpoch.

use super::client::{Client, Failure, check};
use crate::report;
use highwater_client::messages::topic_name;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::{ListOffsetsRequest, OffsetForLeaderEpochRequest};
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The timestamps by which ListOffsets asks for the ends of a log, and for the record with the largest timestamp.
pub const EARLIEST: i64 = -2;
pub const LATEST: i64 = -1;
pub const MAX_TIMESTAMP: i64 = -3;

#[derive(Clone, Copy, Debug)]
pub struct Question<'a> {
    pub topic: &'a str,
    pub partition: i32,
    /// The epoch in which the broker must lead, or −1.
    pub leader_epoch: i32,
    /// A timestamp for ListOffsets, and an epoch for OffsetForLeaderEpoch.
    pub wanted: i64,
}

/// A field is −1 if the broker has not found it, or if the response lacks it.
#[derive(Clone, Copy, Debug)]
pub struct FoundOffset {
    pub offset: i64,
    pub timestamp_ms: i64,
    pub epoch: i32,
}

/// One result for each question, in the same order.
pub type FoundOffsets = Vec<Result<FoundOffset, Failure>>;

impl Client {
    pub async fn list_offsets(&self, broker: i32, is_read_committed: bool, questions: &[Question<'_>]) -> FoundOffsets {
        let partition = |question: &Question<'_>| {
            ListOffsetsPartition::default()
                .with_partition_index(question.partition)
                .with_current_leader_epoch(question.leader_epoch)
                .with_timestamp(question.wanted)
        };
        let topics = questions.chunk_by(|one, next| one.topic == next.topic).map(|of_topic| {
            let topic = ListOffsetsTopic::default().with_name(topic_name(of_topic[0].topic));
            topic.with_partitions(of_topic.iter().map(partition).collect())
        });
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_isolation_level(is_read_committed.into())
            .with_topics(topics.collect());
        let wants_max = questions.iter().any(|question| question.wanted == MAX_TIMESTAMP);
        let version = self.versions.list_offsets.max(if wants_max { 7 } else { 2 * i16::from(is_read_committed) });
        let Ok(response) = self.call(broker, version, &request, REQUEST_TIMEOUT).await else {
            return vec![Err(Failure::NoResponse); questions.len()];
        };
        let rows = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(move |row| {
                let found = FoundOffset { offset: row.offset, timestamp_ms: row.timestamp, epoch: row.leader_epoch };
                ((topic.name.as_str(), row.partition_index), check(row.error_code).map(|()| found))
            })
        });
        self.in_order_of(questions, rows.collect())
    }

    /// Returns the largest epoch up to the wanted one, and the offset at which it ends.
    pub async fn find_epoch_ends(&self, broker: i32, questions: &[Question<'_>]) -> FoundOffsets {
        let partition = |question: &Question<'_>| {
            OffsetForLeaderPartition::default()
                .with_partition(question.partition)
                .with_current_leader_epoch(question.leader_epoch)
                .with_leader_epoch(question.wanted as i32)
        };
        let topics = questions.chunk_by(|one, next| one.topic == next.topic).map(|of_topic| {
            let topic = OffsetForLeaderTopic::default().with_topic(topic_name(of_topic[0].topic));
            topic.with_partitions(of_topic.iter().map(partition).collect())
        });
        let request = OffsetForLeaderEpochRequest::default().with_replica_id((-1).into()).with_topics(topics.collect());
        let Ok(response) = self.call(broker, self.versions.offset_for_leader_epoch, &request, REQUEST_TIMEOUT).await
        else {
            return vec![Err(Failure::NoResponse); questions.len()];
        };
        let rows = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(move |row| {
                let found = FoundOffset { offset: row.end_offset, timestamp_ms: -1, epoch: row.leader_epoch };
                ((topic.topic.as_str(), row.partition), check(row.error_code).map(|()| found))
            })
        });
        self.in_order_of(questions, rows.collect())
    }

    /// Fails the run unless the response has one row for each question.
    fn in_order_of(&self, questions: &[Question<'_>], rows: Vec<Row<'_>>) -> FoundOffsets {
        let row_of =
            |question: &Question<'_>| rows.iter().find(|(key, _)| *key == (question.topic, question.partition));
        let found = Vec::from_iter(questions.iter().filter_map(row_of).map(|(_, found)| *found));
        if found.len() != questions.len() || rows.len() != questions.len() {
            report::fail("malformed response", format_args!("{} got {rows:?} for {questions:?}", self.name));
        }
        found
    }
}

type Row<'a> = ((&'a str, i32), Result<FoundOffset, Failure>);
