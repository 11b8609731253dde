//! DescribeProducers: the producers that a replica remembers, and their open transactions (KIP-664).

use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::{self, Code};
use crate::names::is_valid_topic;
use crate::repeated::each_partition_once;
use highwater_ids::TopicPartition;
use highwater_replica::partition::Partition;
use kafka_protocol::messages::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use kafka_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse};
use std::sync::Arc;

pub(crate) async fn describe(
    context: &RequestContext,
    Authorized { mut request, .. }: Authorized<DescribeProducersRequest>,
) -> DescribeProducersResponse {
    each_partition_once(&mut request.topics, |topic| topic.name.clone(), |topic| &mut topic.partition_indexes);
    let mut response = DescribeProducersResponse::default();
    for topic in request.topics {
        let mut rows = Vec::new();
        for index in topic.partition_indexes {
            let row = PartitionResponse::default().with_partition_index(index).with_error_message(None);
            rows.push(match producers(context, &topic.name, index) {
                Ok(producers) => row.with_active_producers(producers),
                Err(code) => row.with_error_code(code.code()),
            });
            tokio::task::consume_budget().await;
        }
        response.topics.push(TopicResponse::default().with_name(topic.name).with_partitions(rows));
    }
    response
}

fn producers(context: &RequestContext, topic: &str, index: i32) -> Result<Vec<ProducerState>, Code> {
    // Java's admin client would repeat the request after UNKNOWN_TOPIC_OR_PARTITION.
    if !is_valid_topic(topic) {
        return Err(Code::InvalidTopicException);
    }
    let producers = hosted(context, topic, index)?.producers().map_err(|error| errors::partition(&error))?;
    let rows = producers.into_iter().map(|producer| {
        ProducerState::default()
            .with_producer_id(producer.id.0.into())
            .with_producer_epoch(producer.epoch.0.into())
            .with_last_sequence(producer.last_sequence)
            .with_last_timestamp(producer.last_timestamp_ms)
            .with_coordinator_epoch(producer.coordinator_epoch)
            .with_current_txn_start_offset(producer.transaction_start.map_or(-1, |offset| offset.0))
    });
    Ok(rows.collect())
}

/// Returns this broker's replica of a partition.
pub(super) fn hosted(context: &RequestContext, topic: &str, index: i32) -> Result<Arc<Partition>, Code> {
    let image = context.services.quorum.image();
    let id = image.topic_by_name(topic).map(|topic| TopicPartition::new(topic.id, index));
    let id = id.filter(|id| image.partition(*id).is_some()).ok_or(Code::UnknownTopicOrPartition)?;
    context.services.local_partitions.get(id).ok_or(Code::NotLeaderOrFollower)
}
