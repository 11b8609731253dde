//! DeleteRecords: moves the log start of partitions that this broker leads.
//!
//! ```text
//! request ─→ one row a partition ─→ the leader's log start moves ─→ wait for the live replicas, or time out ─→ answer
//! ```
//!
//! Kafka Streams purges its repartition topics with this request.

use crate::authorize::proof::Authorized;
use crate::context::{RequestContext, Services};
use crate::errors::{self, Code};
use crate::handlers::intents::timeout;
use crate::names::topic_name;
use highwater_ids::*;
use highwater_platform::{clock, threads};
use highwater_replica::deletion::{self, Deletion, DeletionError, TopicRefusal};
use kafka_protocol::messages::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Asks to delete all records that are replicated.
const HIGH_WATERMARK: i64 = -1;
const UNKNOWN: i64 = -1;

/// One partition of the request.
struct Row {
    topic: Arc<str>,
    number: i32,
    state: Deletion,
}

pub(crate) async fn delete(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<DeleteRecordsRequest>,
) -> DeleteRecordsResponse {
    let deadline = clock::now() + timeout(request.timeout_ms);
    let services = context.services.clone();
    // Each partition is locked, and one request may name thousands.
    match threads::spawn_blocking(move || plan_rows(&services, &request)).await {
        Ok(mut rows) => {
            let deletions = rows.iter_mut().map(|row| &mut row.state).collect();
            deletion::carry_out(&context.services.local_partitions, deletions, deadline).await;
            answer(rows)
        }
        // The node is stopping.
        Err(_) => DeleteRecordsResponse::default(),
    }
}

fn plan_rows(services: &Services, request: &DeleteRecordsRequest) -> Vec<Row> {
    // If a partition is named twice, the last offset counts, as in Kafka.
    let mut asked: BTreeMap<&str, BTreeMap<i32, i64>> = BTreeMap::new();
    for topic in &request.topics {
        let partitions = topic.partitions.iter().map(|partition| (partition.partition_index, partition.offset));
        asked.entry(&topic.name).or_default().extend(partitions);
    }
    let image = services.quorum.image();
    let mut rows = Vec::new();
    for (name, partitions) in asked {
        let deletable = deletion::deletable_topic(&image, &services.config, name);
        let topic: Arc<str> = name.into();
        for (number, offset) in partitions {
            let before = (offset != HIGH_WATERMARK).then_some(Offset(offset));
            let state = match deletable {
                Ok(found) => Deletion::plan(&services.local_partitions, found, number, before),
                Err(refusal) => Deletion::Failed(refusal.into()),
            };
            rows.push(Row { topic: topic.clone(), number, state });
        }
    }
    rows
}

fn code(error: &DeletionError) -> Code {
    match error {
        DeletionError::Topic(TopicRefusal::Unknown) | DeletionError::UnknownPartition => Code::UnknownTopicOrPartition,
        DeletionError::Topic(TopicRefusal::Internal) => Code::InvalidTopicException,
        DeletionError::Topic(TopicRefusal::OnlyCompacted | TopicRefusal::Mirror | TopicRefusal::Protected) => {
            Code::PolicyViolation
        }
        DeletionError::NegativeOffset => Code::OffsetOutOfRange,
        DeletionError::Partition(error) => errors::partition(error),
    }
}

fn answer(rows: Vec<Row>) -> DeleteRecordsResponse {
    let mut topics: Vec<DeleteRecordsTopicResult> = Vec::new();
    for row in rows {
        let (error_code, low_watermark) = match row.state {
            Deletion::Deleted(low_watermark) => (0, low_watermark.0),
            Deletion::Waiting { low_watermark, .. } => (Code::RequestTimedOut.code(), low_watermark.0),
            Deletion::Planned(..) => (Code::RequestTimedOut.code(), UNKNOWN),
            Deletion::Failed(error) => (code(&error).code(), UNKNOWN),
        };
        let partition = DeleteRecordsPartitionResult::default()
            .with_partition_index(row.number)
            .with_error_code(error_code)
            .with_low_watermark(low_watermark);
        match topics.last_mut().filter(|topic| *topic.name == *row.topic) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(
                DeleteRecordsTopicResult::default().with_name(topic_name(&row.topic)).with_partitions(vec![partition]),
            ),
        }
    }
    DeleteRecordsResponse::default().with_topics(topics)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing;
    use highwater_replica::error::PartitionError;
    use highwater_wire::apis::DELETE_RECORDS;

    #[test]
    fn every_version_encodes_deleted_and_failed_rows() {
        let row = |topic: &str, number, state| Row { topic: topic.into(), number, state };
        let rows = || {
            vec![
                row("a", 0, Deletion::Deleted(Offset(7))),
                row("a", 3, Deletion::Failed(PartitionError::OffsetNotAvailable.into())),
                row("b", 0, Deletion::Failed(TopicRefusal::OnlyCompacted.into())),
            ]
        };
        for version in 0..=2 {
            let response = answer(rows());
            testing::encodes(DELETE_RECORDS, version, &response);
            let told = response.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|p| (topic.name.as_str(), p.partition_index, p.error_code, p.low_watermark))
            });
            assert_eq!(told.collect::<Vec<_>>(), [("a", 0, 0, 7), ("a", 3, 78, -1), ("b", 0, 44, -1)]);
        }
    }
}
