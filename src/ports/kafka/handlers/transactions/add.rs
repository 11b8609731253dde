//! AddPartitionsToTxn and AddOffsetsToTxn.

use super::codes;
use crate::audit::lines;
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::Code;
use futures::future::join_all;
use highwater_metadata::group_partition::{OFFSETS_TOPIC, partition_for};
use highwater_transaction::coordinator::PartitionResults;
use highwater_transaction::error::TransactionError;
use highwater_transaction::types::{PartitionName, Producer, Verification};
use kafka_protocol::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
};

/// From this version on, both APIs have PRODUCER_FENCED.
const WITH_FENCED: i16 = 2;
/// From this version on, AddPartitionsToTxn holds many transactions, and only brokers may send it (KIP-890).
pub(crate) const FOR_BROKERS: i16 = 4;

pub(crate) async fn partitions(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<AddPartitionsToTxnRequest>,
) -> AddPartitionsToTxnResponse {
    let response = AddPartitionsToTxnResponse::default();
    if context.version >= FOR_BROKERS {
        if !context.is_replica_listener {
            lines::wrong_listener(context);
            return response.with_error_code(Code::ClusterAuthorizationFailed.code());
        }
        let answers = request.transactions.into_iter().map(|transaction| answer_leader(context, transaction));
        return response.with_results_by_transaction(join_all(answers).await);
    }
    let added = Verification {
        transactional_id: request.v3_and_below_transactional_id.to_string(),
        producer: Producer::new(request.v3_and_below_producer_id.0, request.v3_and_below_producer_epoch),
        partitions: names(&request.v3_and_below_topics),
        adds: true,
    };
    let results = context.services.transactions.add(&added, context.connection).await;
    response.with_results_by_topic_v3_and_below(rows(context, request.v3_and_below_topics, results))
}

async fn answer_leader(context: &RequestContext, asked: AddPartitionsToTxnTransaction) -> AddPartitionsToTxnResult {
    let verification = Verification {
        transactional_id: asked.transactional_id.to_string(),
        producer: Producer::new(asked.producer_id.0, asked.producer_epoch),
        partitions: names(&asked.topics),
        adds: !asked.verify_only,
    };
    let results = context.services.transactions.answer_leader(&verification).await;
    AddPartitionsToTxnResult::default().with_transactional_id(asked.transactional_id).with_topic_results(rows(
        context,
        asked.topics,
        results,
    ))
}

pub(crate) async fn offsets(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<AddOffsetsToTxnRequest>,
) -> AddOffsetsToTxnResponse {
    AddOffsetsToTxnResponse::default().with_error_code(code(context, add_offsets(context, request).await))
}

/// Adds the group's partition of the offsets topic.
async fn add_offsets(context: &RequestContext, request: AddOffsetsToTxnRequest) -> Result<(), TransactionError> {
    // This creates the topic if no group has needed it yet. The group needs no coordinator at this moment.
    let _coordinator = context.services.groups.locate(&request.group_id).await;
    let image = context.services.quorum.image();
    let count = image.topic_by_name(OFFSETS_TOPIC).ok_or(TransactionError::Loading)?.partitions.len();
    let partition = partition_for(&request.group_id, i32::try_from(count).unwrap_or(i32::MAX));
    let added = Verification {
        transactional_id: request.transactional_id.to_string(),
        producer: Producer::new(request.producer_id.0, request.producer_epoch),
        partitions: vec![PartitionName { topic: OFFSETS_TOPIC.into(), partition }],
        adds: true,
    };
    context.services.transactions.add(&added, context.connection).await.into_iter().collect()
}

fn names(topics: &[AddPartitionsToTxnTopic]) -> Vec<PartitionName> {
    topics.iter().flat_map(|topic| PartitionName::all(&topic.name, &topic.partitions)).collect()
}

fn rows(
    context: &RequestContext,
    topics: Vec<AddPartitionsToTxnTopic>,
    results: PartitionResults,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let mut results = results.into_iter();
    let row = |topic: AddPartitionsToTxnTopic| {
        let partitions = topic.partitions.into_iter().zip(&mut results).map(|(index, result)| {
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(index)
                .with_partition_error_code(code(context, result))
        });
        AddPartitionsToTxnTopicResult::default().with_name(topic.name).with_results_by_partition(partitions.collect())
    };
    topics.into_iter().map(row).collect()
}

fn code(context: &RequestContext, result: Result<(), TransactionError>) -> i16 {
    let error = result.err().map(|error| codes::suited_to(&context.client_id, error));
    error.map_or(0, |error| codes::for_coordinator(error, context.version >= WITH_FENCED).code())
}
