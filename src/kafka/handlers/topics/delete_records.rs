//! DeleteRecords: moves the log start of partitions that this broker leads.
//!
//! ```text
//! request ─→ one row a partition ─→ the leader's log start moves ─→ wait for the live replicas, or time out ─→ answer
//! ```
//!
//! Kafka Streams purges its repartition topics with this request.

use crate::group::topic::is_internal;
use crate::ids::*;
use crate::kafka::authorize::proof::Authorized;
use crate::kafka::context::{RequestContext, Services};
use crate::kafka::errors::{self, Code};
use crate::kafka::handlers::intents::timeout;
use crate::kafka::names::topic_name;
use crate::metadata::image::Image;
use crate::metadata::image::config_layers::ConfigLayers;
use crate::platform::clock;
use crate::replica::partition::Partition;
use crate::replica::watcher::Watcher;
use kafka_protocol::messages::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::broadcast::error::RecvError;

/// Asks to delete all records that are replicated.
const HIGH_WATERMARK: i64 = -1;
const UNKNOWN: i64 = -1;

/// One partition of the request.
struct Row {
    topic: Arc<str>,
    number: i32,
    state: State,
}

enum State {
    Failed(Code),
    /// The leader's log starts at `required` or later, but some live replica still has records below it.
    Waiting {
        partition: Arc<Partition>,
        required: Offset,
        low_watermark: Offset,
    },
    Deleted(Offset),
}

pub async fn delete(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<DeleteRecordsRequest>,
) -> DeleteRecordsResponse {
    let deadline = clock::now() + timeout(request.timeout_ms);
    let services = context.services.clone();
    // Each log start is written to the disk, and one request may name thousands.
    match tokio::task::spawn_blocking(move || delete_here(&services, &request)).await {
        Ok(mut rows) => {
            wait(&context.services, &mut rows, deadline).await;
            answer(rows)
        }
        // The node is stopping.
        Err(_) => DeleteRecordsResponse::default(),
    }
}

fn delete_here(services: &Services, request: &DeleteRecordsRequest) -> Vec<Row> {
    // If a partition is named twice, the last offset counts, as in Kafka.
    let mut asked: BTreeMap<&str, BTreeMap<i32, i64>> = BTreeMap::new();
    for topic in &request.topics {
        let partitions = topic.partitions.iter().map(|partition| (partition.partition_index, partition.offset));
        asked.entry(&topic.name).or_default().extend(partitions);
    }
    let image = services.quorum.image();
    let mut rows = Vec::new();
    for (name, partitions) in asked {
        let refusal = refusal(services, &image, name);
        let topic: Arc<str> = name.into();
        for (number, offset) in partitions {
            let state = match refusal {
                Some(code) => State::Failed(code),
                None => delete_one(services, &image, name, number, offset),
            };
            rows.push(Row { topic: topic.clone(), number, state });
        }
    }
    rows
}

/// Returns the reason why clients may delete nothing of this topic, if there is one.
fn refusal(services: &Services, image: &Image, topic: &str) -> Option<Code> {
    if image.topic_by_name(topic).is_none() {
        return Some(Code::UnknownTopicOrPartition);
    }
    if is_internal(topic) {
        return Some(Code::InvalidTopicException);
    }
    let layers = ConfigLayers::new(&image.configs, &services.config.kafka, services.config.node_id);
    let config = layers.topic_config(topic);
    // Compaction alone decides which records of this topic go.
    (config.compact && !config.delete).then_some(Code::PolicyViolation)
}

fn delete_one(services: &Services, image: &Image, topic: &str, number: i32, offset: i64) -> State {
    let known = image.topic_by_name(topic);
    let exists = |count: usize| usize::try_from(number).is_ok_and(|number| number < count);
    let Some(topic) = known.filter(|topic| exists(topic.partitions.len())) else {
        return State::Failed(Code::UnknownTopicOrPartition);
    };
    let Some(partition) = services.local_partitions.get(TopicPartition::new(topic.id, number)) else {
        return State::Failed(Code::NotLeaderOrFollower);
    };
    let deleted = match offset {
        HIGH_WATERMARK => partition.delete_replicated_records(),
        0.. => partition.delete_records(Offset(offset)).map(|_| Offset(offset)),
        _ => return State::Failed(Code::OffsetOutOfRange),
    };
    match deleted {
        Ok(required) => check_replicas(partition, required),
        Err(error) => State::Failed(errors::partition(&error)),
    }
}

/// Checks whether the live replicas have deleted the records, too.
fn check_replicas(partition: Arc<Partition>, required: Offset) -> State {
    match partition.low_watermark() {
        Ok(low_watermark) if low_watermark >= required => State::Deleted(low_watermark),
        Ok(low_watermark) => State::Waiting { partition, required, low_watermark },
        Err(error) => State::Failed(errors::partition(&error)),
    }
}

impl Row {
    fn check_again(&mut self) {
        if let State::Waiting { partition, required, .. } = &self.state {
            self.state = check_replicas(partition.clone(), *required);
        }
    }

    fn is_waiting(&self) -> bool {
        matches!(self.state, State::Waiting { .. })
    }
}

/// Waits until no live replica has any of the deleted records, or until the deadline.
async fn wait(services: &Services, rows: &mut [Row], deadline: Instant) {
    // These updates tell when a broker dies. It is then not waited for any longer.
    let mut updates = services.quorum.subscribe();
    let watcher = Watcher::of_deletion();
    for (token, row) in (0..).zip(rows.iter_mut()) {
        if let State::Waiting { partition, .. } = &row.state {
            partition.watch(&watcher, token);
            // A change before the watch began has set no mark, so check again.
            row.check_again();
        }
    }
    while rows.iter().any(Row::is_waiting) {
        tokio::select! {
            () = watcher.marked() => {
                let marked = watcher.take().into_iter().filter_map(|token| usize::try_from(token).ok());
                marked.for_each(|token| rows[token].check_again());
            }
            update = updates.recv() => match update {
                Err(RecvError::Closed) => return,
                Ok(_) | Err(RecvError::Lagged(_)) => rows.iter_mut().for_each(Row::check_again),
            },
            () = tokio::time::sleep_until(deadline.into()) => return,
        }
    }
}

fn answer(rows: Vec<Row>) -> DeleteRecordsResponse {
    let mut topics: Vec<DeleteRecordsTopicResult> = Vec::new();
    for row in rows {
        let (code, low_watermark) = match row.state {
            State::Deleted(low_watermark) => (0, low_watermark.0),
            State::Waiting { low_watermark, .. } => (Code::RequestTimedOut.code(), low_watermark.0),
            State::Failed(code) => (code.code(), UNKNOWN),
        };
        let partition = DeleteRecordsPartitionResult::default()
            .with_partition_index(row.number)
            .with_error_code(code)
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
    use crate::kafka::handlers::testing;
    use crate::kafka::versions::DELETE_RECORDS;
    use crate::replica::error::PartitionError;

    #[test]
    fn every_version_encodes_deleted_and_failed_rows() {
        let row = |topic: &str, number, state| Row { topic: topic.into(), number, state };
        let rows = || {
            vec![
                row("a", 0, State::Deleted(Offset(7))),
                row("a", 3, State::Failed(errors::partition(&PartitionError::OffsetNotAvailable))),
                row("b", 0, State::Failed(Code::PolicyViolation)),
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
