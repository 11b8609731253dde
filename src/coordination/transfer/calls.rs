//! Produces to and fetches from the leader of any partition.

use bytes::Bytes;
use highwater_client::inter_broker::{PeerError, Peers};
use highwater_client::messages::{FETCH_BY_ID, fetch_one, fetch_topic, fetched_one};
use highwater_ids::{Offset, TopicPartition};
use highwater_metadata::history::Position;
use highwater_records::error::RecordError;
use highwater_wire::dead_letters::REDRIVE_TAG;
use highwater_wire::error_code::{self, ErrorCode};
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use std::ops::RangeInclusive;

/// These versions name the topic by id, so records never reach a recreated topic that was not checked.
const PRODUCE_VERSIONS: RangeInclusive<i16> = 13..=13;
const ACKS_ALL: i16 = -1;
const REPLICATION_TIMEOUT_MS: i32 = 5_000;

#[derive(Debug, thiserror::Error)]
pub enum SendError {
    #[error("partition {0} of the topic has no leader")]
    NoLeader(i32),
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error(transparent)]
    Batch(#[from] RecordError),
    #[error("the partition's leader refuses the records with {}", error_code::name_or_unknown(*.0))]
    Refused(i16),
    /// Either this leader is deposed, or an unclean election has lost stored steps. The caller stores the step again
    /// as the first of a new series, which fails in the first case.
    #[error("the partition has a later step of the transfer")]
    Overtaken,
}

/// Appends with acks=all, through the replica listener. This broker's own partitions take the same path.
pub(crate) async fn produce(
    peers: &Peers,
    target: TopicPartition,
    batch: Bytes,
) -> Result<Option<Position>, SendError> {
    let image = peers.image();
    let leader = image.partition(target).and_then(|found| found.leader);
    let partition = PartitionProduceData::default().with_index(target.partition).with_records(Some(batch));
    let data = TopicProduceData::default().with_topic_id(target.topic.0).with_partition_data(vec![partition]);
    let request = ProduceRequest::default()
        .with_transactional_id(None)
        .with_acks(ACKS_ALL)
        .with_timeout_ms(REPLICATION_TIMEOUT_MS)
        .with_topic_data(vec![data]);
    let response = peers.call(leader.ok_or(SendError::NoLeader(target.partition))?, PRODUCE_VERSIONS, &request).await?;
    let result = response.responses.first().and_then(|topic| topic.partition_responses.first());
    match result.map_or(ErrorCode::UnknownServerError.code(), |result| result.error_code) {
        0 => Ok(result.and_then(|result| image.position(target, Offset(result.base_offset)))),
        code => Err(SendError::Refused(code)),
    }
}

/// Reads like a consumer, through the replica listener. Returns the error code and the partition's response.
pub async fn fetch(
    peers: &Peers,
    id: TopicPartition,
    offset: Offset,
    bytes_max: i32,
) -> Result<(i16, Option<PartitionData>), SendError> {
    let leader = peers.image().partition(id).and_then(|found| found.leader).ok_or(SendError::NoLeader(id.partition))?;
    let asked = FetchPartition::default().with_partition(id.partition).with_fetch_offset(offset.0);
    let request = fetch_one(fetch_topic(FETCH_BY_ID, "", id.topic.0), asked, bytes_max);
    let request = request.with_unknown_tagged_field(REDRIVE_TAG, Bytes::new());
    Ok(fetched_one(peers.call(leader, FETCH_BY_ID..=FETCH_BY_ID, &request).await?))
}
