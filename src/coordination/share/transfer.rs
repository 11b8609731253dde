//! Copies records to a partition exactly once: dead letters, due records, and the copies of a redrive.
//!
//! ```text
//! Series::next: a step ─→ the caller stores it, fenced ─→ Series::send: one batch ─→ the caller stores its end
//! ```
//!
//! A step names its records, its target, a producer id and a sequence. A new leader sends the stored step again, and
//! the target drops a batch that has the sequence of its newest one. A former leader can send only a step that was
//! stored, and the target refuses it once it has a later one (`log/partition/producers.rs`).

use bytes::Bytes;
use highwater_client::inter_broker::{PeerError, Peers};
use highwater_client::messages::{FETCH_BY_ID, fetch_one, fetch_topic, fetched_one};
use highwater_config::node::NodeConfig;
use highwater_config::topic::Durability;
use highwater_ids::*;
use highwater_metadata::history::Position;
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::share_state::{from_steps, key_of, partition_of, to_steps};
use highwater_platform::bugs::{self, Bug};
use highwater_platform::{random, simulated};
use highwater_proto::metadata::Transfer;
use highwater_records::batch::sequence_after;
use highwater_records::builder::BatchBuilder;
use highwater_records::error::RecordError;
use highwater_wire::dead_letters::REDRIVE_TAG;
use highwater_wire::error_code::{self, ErrorCode};
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

/// These versions name the topic by id, so records never reach a recreated topic that was not checked.
const PRODUCE_VERSIONS: RangeInclusive<i16> = 13..=13;
const ACKS_ALL: i16 = -1;
const REPLICATION_TIMEOUT_MS: i32 = 5_000;
/// After this time the image shows the replicas that have missed a record.
const SETTLE_AFTER: Duration = Duration::from_secs(4);
/// After this time the kernel has written a record of a page-cache topic.
const WRITEBACK_AFTER: Duration = Duration::from_secs(60);

#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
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

/// The steps that one leader takes in one transfer.
#[derive(Debug, Default)]
pub(crate) struct Series {
    has_begun: bool,
    has_letters: bool,
}

impl Series {
    pub(crate) fn of_letters() -> Series {
        Series { has_letters: true, ..Series::default() }
    }

    /// Returns the step after `last`. Without one, it begins under a new producer id.
    pub(crate) fn next(
        &mut self,
        last: Option<&Transfer>,
        target: TopicPartition,
        offsets: impl IntoIterator<Item = Offset>,
    ) -> Transfer {
        // If stored steps were lost, the next number may be the target's newest, and it would drop these records.
        let jump = if std::mem::replace(&mut self.has_begun, true) { 1 } else { random::between(1..1 << 16) as i32 };
        let (producer_id, sequence) = match last.filter(|last| self.producer_ids().contains(&last.producer_id)) {
            Some(last) => (last.producer_id, sequence_after(last.sequence.max(0), jump)),
            None => (self.new_producer_id(), 0),
        };
        let offsets = to_steps(offsets.into_iter().map(|offset| offset.0));
        Transfer { producer_id, sequence, target: Some(key_of(target)), offsets }
    }

    /// Returns once all in-sync replicas of the target have the records of a stored step. The position is just before
    /// the first of them, unless the batch is empty.
    pub(crate) async fn send(
        &self,
        peers: &Peers,
        step: &Transfer,
        batch: BatchBuilder,
    ) -> Result<Option<Position>, SendError> {
        let Some(target) = partition_of(&step.target).filter(|_| !batch.is_empty()) else { return Ok(None) };
        if !self.has_begun {
            simulated::reached("step of a former leader");
        }
        let producer =
            if !self.has_begun && bugs::is(Bug::RenumberSteps) { self.new_producer_id() } else { step.producer_id };
        let batch = batch.producer(ProducerId(producer), ProducerEpoch(0), step.sequence);
        match produce(peers, target, batch.build()?).await {
            Err(SendError::Refused(code)) if code == ErrorCode::OutOfOrderSequenceNumber.code() => {
                Err(SendError::Overtaken)
            }
            sent => sent,
        }
    }

    fn producer_ids(&self) -> Range<i64> {
        let letters = ProducerId::OF_LETTERS;
        if self.has_letters { letters } else { ProducerId::OF_TRANSFERS.start..letters.start }
    }

    fn new_producer_id(&self) -> i64 {
        let ids = self.producer_ids();
        random::between(ids.start.unsigned_abs()..ids.end.unsigned_abs()).cast_signed()
    }
}

/// Returns the records of a step that is under way.
pub(crate) fn offsets_of(step: &Transfer) -> Vec<Offset> {
    from_steps(&step.offsets).map(Offset).collect()
}

/// Whether the step goes to this topic. Otherwise the topic was deleted, or an operator has chosen another.
pub(crate) fn goes_to(step: &Transfer, topic: TopicId) -> bool {
    partition_of(&step.target).is_some_and(|target| target.topic == topic)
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
pub(crate) async fn fetch(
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

/// Whether a purge has deleted the records below `end`. One after a fork may have meant other records.
pub(crate) fn is_purged(image: &Image, end: Position) -> bool {
    let purges = image.purges.of(end.partition).iter();
    purges.filter(|purge| purge.epoch >= end.epoch && purge.offset >= end.offset).any(|purge| {
        let mut between = image.forks(end.partition);
        between.retain(|fork| end.epoch < fork.epoch && fork.epoch <= purge.epoch);
        between.iter().all(|fork| fork.offset >= Some(end.offset))
    })
}

pub(crate) fn settling_time(image: &Image, node: &NodeConfig, target: TopicPartition) -> Duration {
    let layers = ConfigLayers::new(&image.configs, &node.kafka, node.node_id);
    match image.topic(target.topic).map(|topic| layers.topic_config(&topic.name).durability) {
        Some(Durability::PageCache) => WRITEBACK_AFTER,
        _ => SETTLE_AFTER,
    }
}
