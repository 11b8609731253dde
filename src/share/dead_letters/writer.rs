//! Appends dead letters to their topic, and creates that topic if brokers may.

use super::letter::{DeadRecord, Origin, Payload};
use super::originals;
use super::target::{Target, TargetError, TargetTopic};
use crate::types::{DeadLetterSink, DeadRecords, LetterOutcome};
use bytes::Bytes;
use futures::future::BoxFuture;
use highwater_client::inter_broker::{PeerError, Peers};
use highwater_config::node::NodeConfig;
use highwater_config::topic::ACCEPTS_DEAD_LETTERS;
use highwater_ids::*;
use highwater_metadata::command::MetadataError;
use highwater_metadata::image::topics::Topic;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer, IntentError, TopicIntent};
use highwater_metadata::quorum::Quorum;
use highwater_platform::{clock, threads};
use highwater_records::error::RecordError;
use highwater_replica::error::PartitionError;
use highwater_replica::partition::Partition;
use highwater_wire::error_code::{self, ErrorCode};
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::sleep;

/// These versions name the topic by id, so letters never reach a recreated topic that was not checked.
const PRODUCE_VERSIONS: RangeInclusive<i16> = 13..=13;
const ACKS_ALL: i16 = -1;
const REPLICATION_TIMEOUT_MS: i32 = 5_000;
const CREATE_TIMEOUT: Duration = Duration::from_secs(10);
/// The most batches under way on one broker.
const BATCHES_MAX: usize = 32;
/// The most threads that read source records. Each may hold one decompressed batch.
const READS_MAX: usize = 2;
const PAUSE: Duration = Duration::from_millis(100);
const RETRIES_MAX: u32 = 300;

/// Writes the dead letters of one broker.
pub struct DeadLetterWriter {
    node: Arc<NodeConfig>,
    quorum: Quorum,
    controller: Arc<dyn ControllerChannel>,
    peers: Peers,
    batches: Semaphore,
    reads: Arc<Semaphore>,
}

#[derive(Debug, thiserror::Error)]
enum WriteError {
    #[error(transparent)]
    Target(#[from] TargetError),
    #[error("cannot create the dead-letter topic: {0}")]
    Create(String),
    #[error("cannot read the source records: {0}")]
    Read(#[from] PartitionError),
    #[error(transparent)]
    Batch(#[from] RecordError),
    #[error("partition {0} of the dead-letter topic has no leader")]
    NoLeader(i32),
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error("the leader of the dead-letter partition refuses the letters with {0}")]
    Refused(String),
    /// No failure: the records need no letters any more.
    #[error("{0}")]
    Needless(&'static str),
    #[error("the broker is stopping")]
    Stopping,
}

impl DeadLetterSink for DeadLetterWriter {
    fn write(&self, dead: DeadRecords) -> BoxFuture<'_, Result<LetterOutcome, String>> {
        Box::pin(async move { self.write_all(&dead).await.map_err(|error| error.to_string()) })
    }
}

impl DeadLetterWriter {
    pub fn new(node: Arc<NodeConfig>, quorum: Quorum, controller: Arc<dyn ControllerChannel>) -> DeadLetterWriter {
        let peers = Peers::of(quorum.clone());
        let (batches, reads) = (Semaphore::new(BATCHES_MAX), Arc::new(Semaphore::new(READS_MAX)));
        DeadLetterWriter { node, quorum, controller, peers, batches, reads }
    }

    /// Returns once all in-sync replicas have a letter for each record, or once the group needs none any more.
    async fn write_all(&self, dead: &DeadRecords) -> Result<LetterOutcome, WriteError> {
        let records: Vec<DeadRecord> = dead.runs.iter().flat_map(DeadRecord::all_of).collect();
        let (mut done, mut failures) = (0, 0);
        while done < records.len() {
            match self.attempt(dead, &records[done..]).await {
                Ok(count) => done += count,
                Err(WriteError::Needless(reason)) => return Ok(LetterOutcome::GivenUp(reason)),
                // After an error the caller begins again with the first record, which would repeat letters.
                Err(_) if done > 0 && failures < RETRIES_MAX => {
                    failures += 1;
                    sleep(PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(LetterOutcome::Written)
    }

    /// Writes one batch. Returns how many of the first `records` are done.
    async fn attempt(&self, dead: &DeadRecords, records: &[DeadRecord]) -> Result<usize, WriteError> {
        let _turn = self.batches.acquire().await.map_err(|_| WriteError::Stopping)?;
        let (image, group, source) = (self.quorum.image(), &*dead.group, dead.source.id);
        let target =
            Target::of(&image, group).ok_or(WriteError::Needless("the group's dead-letter topic was unset"))?;
        let source_topic = image.topic(source.topic).ok_or(WriteError::Needless("their topic was deleted"))?;
        // A group that reads its own dead-letter topic would otherwise write letters about letters for ever.
        if source_topic.name == target.topic {
            return Err(WriteError::Needless("they are records of the dead-letter topic itself"));
        }
        let TargetTopic::Ready { topic, batch_bytes_max } = target.check(&image, &self.node)? else {
            return self.create(target.topic).await.map(|()| 0);
        };
        let payloads = match target.copies_records {
            true => self.read_originals(dead.source.clone(), records, batch_bytes_max).await?,
            false => vec![Payload::default(); records.len()],
        };
        let origin = Origin { group, topic: &source_topic.name, topic_id: source.topic, partition: source.partition };
        let batch = origin.batch(records.iter().zip(payloads), batch_bytes_max, clock::wall_ms());
        let count = batch.len();
        self.append(&topic, source.partition, batch.build()?).await?;
        Ok(count)
    }

    async fn create(&self, name: String) -> Result<(), WriteError> {
        let (partitions, replication_factor) = self.node.own_topic_defaults();
        let configs = [(ACCEPTS_DEAD_LETTERS.to_string(), "true".to_string())].into();
        let topic = TopicIntent { name, partitions, replication_factor, assignments: None, configs };
        let intent = Intent::CreateTopics { topics: vec![topic], validate_only: false };
        let answer = self.controller.submit(intent, CREATE_TIMEOUT).await;
        let IntentAnswer::Topics(results) = answer.map_err(|error| WriteError::Create(error.to_string()))? else {
            return Err(WriteError::Create("the controller's response has another type".into()));
        };
        match results.into_iter().find_map(Result::err) {
            None => Ok(()),
            // Another partition's letters were faster, and the image will soon show the topic.
            Some(IntentError::Metadata(MetadataError::TopicExists(_))) => {
                sleep(PAUSE).await;
                Ok(())
            }
            Some(error) => Err(WriteError::Create(error.to_string())),
        }
    }

    async fn read_originals(
        &self,
        partition: Arc<Partition>,
        records: &[DeadRecord],
        bytes_max: usize,
    ) -> Result<Vec<Payload>, WriteError> {
        let offsets: Vec<Offset> = records.iter().map(|record| record.offset).collect();
        let turn = self.reads.clone().acquire_owned().await.map_err(|_| WriteError::Stopping)?;
        let read = threads::spawn_blocking(move || {
            // The thread holds the turn, because the caller may give up meanwhile.
            let _turn = turn;
            originals::read(&partition, &offsets, bytes_max)
        });
        Ok(read.await.map_err(|_| WriteError::Stopping)??)
    }

    /// Appends to the partition that Kafka would choose. This broker's own partitions take the same path.
    async fn append(&self, topic: &Topic, source_partition: i32, batch: Bytes) -> Result<(), WriteError> {
        let index = source_partition % i32::try_from(topic.partitions.len().max(1)).unwrap_or(i32::MAX);
        let leader = self.quorum.image().partition(TopicPartition::new(topic.id, index)).and_then(|found| found.leader);
        let partition = PartitionProduceData::default().with_index(index).with_records(Some(batch));
        let data = TopicProduceData::default().with_topic_id(topic.id.0).with_partition_data(vec![partition]);
        let request = ProduceRequest::default()
            .with_transactional_id(None)
            .with_acks(ACKS_ALL)
            .with_timeout_ms(REPLICATION_TIMEOUT_MS)
            .with_topic_data(vec![data]);
        let response = self.peers.call(leader.ok_or(WriteError::NoLeader(index))?, PRODUCE_VERSIONS, &request).await?;
        let result = response.responses.first().and_then(|topic| topic.partition_responses.first());
        match result.map_or(ErrorCode::UnknownServerError.code(), |result| result.error_code) {
            0 => Ok(()),
            code => Err(WriteError::Refused(error_code::name_or_unknown(code))),
        }
    }
}
