//! WriteTxnMarkers: a coordinator ends transactions in the partitions that this broker leads. A client's request
//! goes on to `operator_abort`.

use super::operator_abort;
use super::producers::hosted;
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::{self, Code};
use highwater_ids::*;
use highwater_log::partition::transactions::types::TransactionMarker;
use highwater_records::control::Outcome;
use highwater_replica::request::HighWatermarkWait;
use highwater_transaction::messages::image_index;
use highwater_wire::markers::{MarkerFacts, leader_epoch};
use kafka_protocol::messages::write_txn_markers_request::WritableTxnMarker;
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long a request waits for the replicas. It is short, because one slow partition holds up the answers for all
/// others. The coordinator then sends that marker again, and the retry goes on waiting for the first copy.
const REPLICATION_WAIT: Duration = Duration::from_millis(250);
/// How long a request waits for this broker to know the metadata that its sender knows.
const IMAGE_WAIT: Duration = Duration::from_secs(1);

type Written = Result<Option<HighWatermarkWait>, Code>;

/// Appends all markers first, so that they are replicated together. A marker counts once the high watermark covers it.
pub(crate) async fn write(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<WriteTxnMarkersRequest>,
) -> WriteTxnMarkersResponse {
    // With an older image, this leader could let a deposed coordinator verify a late batch. The sender tries again.
    if context.is_replica_listener && !context.services.quorum.await_applied(image_index(&request), IMAGE_WAIT).await {
        return WriteTxnMarkersResponse::default();
    }
    let (mut response, mut written) = (WriteTxnMarkersResponse::default(), Vec::new());
    for given in request.markers {
        let marker = marker_of(&given);
        let mut result = WritableTxnMarkerResult::default().with_producer_id(given.producer_id);
        for topic in given.topics {
            let indexes = topic.partition_indexes.iter();
            for (place, index) in indexes.clone().enumerate() {
                written.push(match context.is_replica_listener {
                    true => append(context, &marker, &topic.name, *index, leader_epoch(&topic, place)),
                    false => operator_abort::abort(context, &marker, &topic.name, *index).await.map(|()| None),
                });
            }
            let rows = indexes.map(|index| WritableTxnMarkerPartitionResult::default().with_partition_index(*index));
            result
                .topics
                .push(WritableTxnMarkerTopicResult::default().with_name(topic.name).with_partitions(rows.collect()));
        }
        response.markers.push(result);
    }
    let deadline = Instant::now() + REPLICATION_WAIT;
    let mut codes = Vec::with_capacity(written.len());
    for one in written {
        codes.push(replicated(one, deadline).await.err().map_or(0, |code| code.code()));
    }
    let rows =
        response.markers.iter_mut().flat_map(|marker| &mut marker.topics).flat_map(|topic| &mut topic.partitions);
    rows.zip(codes).for_each(|(row, code)| row.error_code = code);
    response
}

fn marker_of(given: &WritableTxnMarker) -> TransactionMarker {
    let facts = MarkerFacts::of(given);
    TransactionMarker {
        producer: ProducerId(given.producer_id.0),
        producer_epoch: ProducerEpoch(given.producer_epoch),
        outcome: if given.transaction_result { Outcome::Commit } else { Outcome::Abort },
        coordinator_epoch: given.coordinator_epoch,
        has_new_epoch: facts.is_some_and(|facts| facts.is_epoch_raised),
        decision: facts.map(|facts| facts.decision),
    }
}

fn append(
    context: &RequestContext,
    marker: &TransactionMarker,
    topic: &str,
    index: i32,
    epoch: LeaderEpoch,
) -> Written {
    if marker.producer.0 < 0 || marker.producer_epoch.0 < 0 {
        return Err(Code::InvalidRequest);
    }
    let appended = hosted(context, topic, index)?.append_marker(marker, epoch);
    appended.map(|outcome| outcome.wait).map_err(|error| errors::partition(&error))
}

async fn replicated(written: Written, deadline: Instant) -> Result<(), Code> {
    let Some(HighWatermarkWait(wait)) = written? else { return Ok(()) };
    match timeout_at(deadline, wait).await {
        Ok(Ok(result)) => result.map(drop).map_err(|error| errors::partition(&error)),
        // The partition has left this broker.
        Ok(Err(_)) => Err(Code::NotLeaderOrFollower),
        Err(_) => Err(Code::RequestTimedOut),
    }
}
