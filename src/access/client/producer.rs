//! An idempotent producer. Each partition has a task with one batch in flight, which it retries until it is written
//! once.

use super::errors::{self, Reaction};
use super::leader::Leader;
use super::messages::topic_name;
use super::metadata::Metadata;
use bytes::Bytes;
use futures::future::{select_all, try_join_all};
use highwater_platform::clock;
use highwater_records::batch::sequence_after;
use highwater_records::builder::BatchBuilder;
use highwater_records::compression::Compression;
use highwater_records::error::RecordError;
use highwater_records::partitioner::partition_of;
use highwater_text::escape::escaped;
use highwater_wire::error_code::ErrorCode;
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProducerId};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio::time::sleep;

const PRODUCE_VERSION: i16 = 9;
const INIT_VERSION: i16 = 4;
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(20);
/// Limits of one batch.
const BATCH_RECORDS_MAX: usize = 1_000;
const BATCH_BYTES_MAX: usize = 256 * 1024;
/// Records that wait for one partition. Beyond this a sender waits.
const QUEUED_MAX: usize = 4_096;
/// Bytes that wait for all partitions together.
const QUEUED_BYTES_MAX: u32 = 64 << 20;
/// Brokers refuse larger batches by default. A copied record may have fitted only because it was compressed.
const UNCOMPRESSED_BYTES_MAX: usize = 1 << 20;

/// The state in which the broker acks a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Acks {
    /// Do not wait for the broker's answer
    #[value(name = "0")]
    None,
    /// The leader has the record
    #[value(name = "1")]
    Leader,
    /// All in-sync replicas have the record; retries do not write it twice
    #[value(name = "all", alias = "-1")]
    All,
}

impl Acks {
    pub fn code(self) -> i16 {
        match self {
            Acks::None => 0,
            Acks::Leader => 1,
            Acks::All => -1,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct RecordToSend {
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<(Bytes, Option<Bytes>)>,
    /// `None`: the time at which the record is sent.
    pub timestamp_ms: Option<i64>,
    /// `None`: the key chooses the partition.
    pub partition: Option<usize>,
}

impl RecordToSend {
    pub fn new(key: Option<Bytes>, value: Bytes) -> RecordToSend {
        RecordToSend { key, value: Some(value), ..RecordToSend::default() }
    }

    /// Returns the size of a batch with only this record. A topic's `max.message.bytes` limits that size.
    pub fn batch_bytes(&self) -> Result<usize, RecordError> {
        Ok(batch(std::slice::from_ref(self), None, clock::wall_ms())?.len())
    }

    fn size(&self) -> usize {
        let headers = self.headers.iter().flat_map(|(key, value)| [Some(key), value.as_ref()]);
        [self.key.as_ref(), self.value.as_ref()].into_iter().chain(headers).flatten().map(|bytes| bytes.len() + 1).sum()
    }
}

/// A record that waits for its partition, with its share of [`QUEUED_BYTES_MAX`].
pub struct Queued {
    record: RecordToSend,
    _share: Option<OwnedSemaphorePermit>,
}

impl From<RecordToSend> for Queued {
    fn from(record: RecordToSend) -> Queued {
        Queued { record, _share: None }
    }
}

/// Reports that some records of a partition were acked; with acks=0, that they were sent.
#[derive(Clone, Copy, Debug)]
pub struct Acked {
    pub partition: usize,
    pub records: u64,
    pub at: Instant,
    /// The leader epoch, and the offset behind the records, if the broker has told it.
    pub end: Option<(i32, i64)>,
}

#[derive(Clone, Debug)]
pub struct Options {
    pub acks: Acks,
    /// How long a partition's task waits for more records once it has one.
    pub linger: Duration,
    /// Time limit for one batch; `None` for no limit.
    pub deadline: Option<Duration>,
}

/// Stamped into batches so that the broker recognizes a retry (KIP-98); −1 in each field means none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ProducerIdentity {
    id: i64,
    epoch: i16,
}

/// A topic has refused a batch for the contents of a record.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidRecord(String);

pub struct Producer {
    queues: Vec<mpsc::Sender<Queued>>,
    queue_bytes: Arc<Semaphore>,
    tasks: Vec<JoinHandle<anyhow::Result<u64>>>,
    /// Counts records without a key. They go to the partitions in turn, some at a time, so that batches form.
    turn: usize,
}

impl Producer {
    /// Starts the producer; the metadata must already know the topic. `acked` gets a message for every batch.
    pub async fn start(
        metadata: &Metadata,
        partitions: usize,
        options: Options,
        acked: mpsc::Sender<Acked>,
    ) -> anyhow::Result<Producer> {
        let identity = match options.acks {
            Acks::All => Some(identity(metadata, options.deadline).await?),
            Acks::None | Acks::Leader => None,
        };
        let (queues, tasks) = (0..partitions)
            .map(|partition| {
                let (sender, inbox) = mpsc::channel(QUEUED_MAX);
                let writer = PartitionWriter {
                    leader: Leader::new(metadata.clone(), partition),
                    options: options.clone(),
                    identity,
                    sequence: 0,
                    end: None,
                    acked: acked.clone(),
                };
                (sender, tokio::spawn(writer.run(inbox)))
            })
            .unzip();
        Ok(Producer { queues, queue_bytes: Arc::new(Semaphore::new(QUEUED_BYTES_MAX as usize)), tasks, turn: 0 })
    }

    /// Returns the queue of one partition, for callers that choose the partition themselves.
    pub fn queue(&self, partition: usize) -> mpsc::Sender<Queued> {
        self.queues[partition].clone()
    }

    /// Queues a record for its own partition, which must exist, or else for the one that Kafka's default partitioner
    /// would choose. Waits while the queues are full. Returns false if the partition's task has given up;
    /// [`finish`](Self::finish) then returns the reason.
    pub async fn send(&mut self, record: RecordToSend) -> bool {
        const IN_A_ROW: usize = 16;
        let partition = match (record.partition, &record.key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => partition_of(key, self.queues.len()),
            (None, None) => {
                self.turn += 1;
                self.turn / IN_A_ROW % self.queues.len()
            }
        };
        let size = u32::try_from(record.size()).unwrap_or(u32::MAX).min(QUEUED_BYTES_MAX);
        let _share = self.queue_bytes.clone().acquire_many_owned(size).await.ok();
        self.queues[partition].send(Queued { record, _share }).await.is_ok()
    }

    /// Waits until the task of any partition has given up.
    pub async fn failed(&self) {
        select_all(Vec::from_iter(self.queues.iter().map(|queue| Box::pin(queue.closed())))).await;
    }

    /// Waits until all queued records are written, and returns their number. Fails as soon as one partition's task
    /// does.
    pub async fn finish(self) -> anyhow::Result<u64> {
        drop(self.queues);
        let tasks = self.tasks.into_iter().map(|task| async { task.await? });
        Ok(try_join_all(tasks).await?.into_iter().sum())
    }
}

/// Gets a producer id, which any broker can give.
async fn identity(metadata: &Metadata, deadline: Option<Duration>) -> anyhow::Result<ProducerIdentity> {
    let began = clock::now();
    let request = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_transaction_timeout_ms(60_000)
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1);
    let mut turn = 0;
    loop {
        let seen = metadata.view().version;
        let failure = match metadata.call_in_turn(turn, INIT_VERSION, &request, CALL_TIMEOUT).await {
            Ok(answer) => match errors::reaction(answer.error_code) {
                Reaction::Done => {
                    return Ok(ProducerIdentity { id: answer.producer_id.0, epoch: answer.producer_epoch });
                }
                Reaction::Retry | Reaction::AskMetadata => errors::code_name(answer.error_code),
                Reaction::Final | Reaction::OutOfRange => {
                    anyhow::bail!("cannot get a producer id: {}", errors::code_name(answer.error_code))
                }
            },
            Err(error) => error.to_string(),
        };
        if deadline.is_some_and(|deadline| began.elapsed() > deadline) {
            anyhow::bail!("cannot get a producer id within {:.0?}: {failure}", began.elapsed());
        }
        turn += 1;
        metadata.dialer.check()?;
        metadata.refresh(seen).await;
        sleep(PAUSE).await;
    }
}

/// Writes one partition's batches, in order.
///
/// Invariant: `sequence` is the first sequence number of the next batch. A batch keeps its bytes, and so its sequence
/// numbers, through all retries.
struct PartitionWriter {
    leader: Leader,
    options: Options,
    identity: Option<ProducerIdentity>,
    sequence: i32,
    /// As in [`Acked`], for the last batch.
    end: Option<(i32, i64)>,
    acked: mpsc::Sender<Acked>,
}

impl PartitionWriter {
    async fn run(mut self, mut inbox: mpsc::Receiver<Queued>) -> anyhow::Result<u64> {
        let mut written = 0;
        // The record that did not fit into the last batch.
        let mut left_over = None;
        loop {
            let first = if left_over.is_some() { left_over.take() } else { inbox.recv().await };
            let Some(Queued { record: first, .. }) = first else { break };
            if !self.options.linger.is_zero() {
                sleep(self.options.linger).await;
            }
            let mut bytes = first.size();
            let mut records = vec![first];
            while records.len() < BATCH_RECORDS_MAX && bytes < BATCH_BYTES_MAX {
                let Ok(next) = inbox.try_recv() else { break };
                bytes += next.record.size();
                if bytes > BATCH_BYTES_MAX {
                    left_over = Some(next);
                } else {
                    records.push(next.record);
                }
            }
            let count = u64::try_from(records.len()).expect("a batch is small");
            self.write(&records).await?;
            written += count;
            let acked = Acked { partition: self.leader.partition, records: count, at: clock::now(), end: self.end };
            // The receiver may be gone already.
            let _ = self.acked.send(acked).await;
        }
        Ok(written)
    }

    /// Writes the records as one batch, or as smaller ones if the topic's `max.message.bytes` demands that.
    async fn write(&mut self, mut records: &[RecordToSend]) -> anyhow::Result<()> {
        let mut count = records.len();
        while !records.is_empty() {
            let (first, rest) = records.split_at(count.min(records.len()));
            if self.write_batch(first).await? {
                records = rest;
            } else {
                count = first.len() / 2;
            }
        }
        Ok(())
    }

    /// Returns false if the batch is too large, and has several records.
    async fn write_batch(&mut self, records: &[RecordToSend]) -> anyhow::Result<bool> {
        let batch = batch(records, self.identity.map(|identity| (identity, self.sequence)), clock::wall_ms())?;
        let request = self.request(batch);
        let began = clock::now();
        loop {
            self.leader.metadata.dialer.check()?;
            let outcome = self.attempt(&request, records.len()).await;
            let failure = match outcome {
                None => "no answer from the leader".to_string(),
                Some((code, _)) if code == ErrorCode::MessageTooLarge.code() && records.len() > 1 => return Ok(false),
                Some((code, reason)) => match self.leader.react(code).await {
                    Reaction::Done => {
                        let count = i32::try_from(records.len()).expect("a batch is small");
                        self.sequence = sequence_after(self.sequence, count);
                        return Ok(true);
                    }
                    Reaction::AskMetadata | Reaction::Retry => errors::code_name(code),
                    Reaction::Final | Reaction::OutOfRange => {
                        let (partition, name) = (self.leader.partition, errors::code_name(code));
                        let words = format!("cannot write to partition {partition}: {name}{reason}");
                        if code == ErrorCode::InvalidRecord.code() {
                            return Err(InvalidRecord(words).into());
                        }
                        anyhow::bail!(words)
                    }
                },
            };
            if self.options.deadline.is_some_and(|deadline| began.elapsed() > deadline) {
                anyhow::bail!(
                    "cannot write to partition {} within {:.0?}: {failure}",
                    self.leader.partition,
                    began.elapsed()
                );
            }
        }
    }

    /// Sends the request once. Returns the error code of the response, and its message with a colon in front.
    async fn attempt(&mut self, request: &ProduceRequest, records: usize) -> Option<(i16, String)> {
        if self.options.acks == Acks::None {
            self.leader.send(PRODUCE_VERSION, request, CALL_TIMEOUT).await.ok()?;
            return Some((0, String::new()));
        }
        let answer = self.leader.call(PRODUCE_VERSION, request, CALL_TIMEOUT).await.ok()?;
        let partition = answer.responses.first()?.partition_responses.first()?;
        let end = partition.base_offset.saturating_add_unsigned(records as u64);
        self.end = (partition.base_offset >= 0).then_some((self.leader.epoch(), end));
        let message = partition.error_message.as_deref().filter(|message| !message.is_empty());
        Some((partition.error_code, message.map(|message| format!(": {}", escaped(message))).unwrap_or_default()))
    }

    fn request(&self, batch: Bytes) -> ProduceRequest {
        let data = PartitionProduceData::default().with_index(self.leader.index()).with_records(Some(batch));
        let name = topic_name(&self.leader.metadata.topic);
        ProduceRequest::default()
            .with_acks(self.options.acks.code())
            .with_timeout_ms(i32::try_from(CALL_TIMEOUT.as_millis()).expect("some seconds"))
            .with_topic_data(vec![TopicProduceData::default().with_name(name).with_partition_data(vec![data])])
    }
}

/// Builds one batch, stamped with the producer's identity and the batch's first sequence number.
fn batch(records: &[RecordToSend], stamp: Option<(ProducerIdentity, i32)>, now_ms: i64) -> Result<Bytes, RecordError> {
    let mut builder = BatchBuilder::new();
    if let Some((identity, sequence)) = stamp {
        builder = builder.producer(
            highwater_ids::ProducerId(identity.id),
            highwater_ids::ProducerEpoch(identity.epoch),
            sequence,
        );
    }
    for (delta, RecordToSend { key, value, headers, timestamp_ms, .. }) in (0..).zip(records) {
        let headers = headers.iter().map(|(key, value)| (&key[..], value.as_deref()));
        builder.append_raw(delta, timestamp_ms.unwrap_or(now_ms), key.as_deref(), value.as_deref(), headers);
    }
    if builder.size() > UNCOMPRESSED_BYTES_MAX {
        builder = builder.compression(Compression::Gzip);
    }
    builder.build()
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_records::validate::ValidBatches;

    #[test]
    fn a_stamped_batch_is_valid_and_carries_identity_and_sequence() {
        let record = |value: &'static str| RecordToSend::new(None, Bytes::from_static(value.as_bytes()));
        let identity = ProducerIdentity { id: 4_711, epoch: 3 };
        let bytes = batch(&[record("a"), record("b")], Some((identity, 17)), 1_000).unwrap();
        let checked = ValidBatches::from_client(bytes).unwrap();
        let header = checked.batches[0].header;
        assert_eq!((header.producer_id.0, header.producer_epoch.0, header.base_sequence), (4_711, 3, 17));
        assert_eq!(header.record_count, 2);
    }
}
