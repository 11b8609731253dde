//! Writes batches to one partition, with up to five in flight, and repeats them until they are acknowledged.

use super::client::{Client, Failure, check};
use super::slow_proxy::SlowProxy;
use super::transactional::id::Tenure;
use crate::report;
use bytes::Bytes;
use highwater_ids::{ProducerEpoch, ProducerId};
use highwater_platform::clock;
use highwater_records::builder::BatchBuilder;
use highwater_records::compression::Compression;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::InitProducerIdRequest;
use std::rc::Rc;
use std::time::Duration;

/// The most batches that a broker remembers of one idempotent producer.
pub const IN_FLIGHT_MAX: usize = 5;
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The first version of Produce that may use zstd.
const WITH_ZSTD: i16 = 7;

/// A record's key and value.
pub type NewRecord = (Option<Vec<u8>>, Option<Vec<u8>>);

/// The writer of one partition.
pub struct Producer {
    pub client: Rc<Client>,
    pub topic: String,
    pub partition: i32,
    pub acks: i16,
    /// The id and the epoch, if the producer is idempotent.
    pub identity: Option<(i64, i16)>,
    pub transactional_id: Option<String>,
    pub next_sequence: i32,
    /// The version of Produce. From 12 on, a batch adds its partition to the transaction (KIP-890).
    pub version: i16,
    /// Delivers copies of the producer's requests late. Only an idempotent producer can afford that.
    pub proxy: Option<Rc<SlowProxy>>,
    /// Judges the refusals of a producer that [`Producer::transactional`] has made.
    pub tenure: Option<Rc<Tenure>>,
}

impl Producer {
    /// Returns a producer with `acks=all` and without idempotence.
    pub fn new(client: &Rc<Client>, topic: &str, partition: i32) -> Producer {
        let (client, topic, version) = (client.clone(), topic.to_string(), client.versions.produce);
        Producer {
            client,
            topic,
            partition,
            acks: -1,
            identity: None,
            transactional_id: None,
            next_sequence: 0,
            version,
            proxy: None,
            tenure: None,
        }
    }

    /// Returns an idempotent producer, once a broker has given it an id.
    pub async fn idempotent(client: &Rc<Client>, topic: &str, partition: i32) -> Producer {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        loop {
            let response = client.call_any(client.versions.init_producer_id, &request, REQUEST_TIMEOUT).await;
            match response
                .and_then(|given| check(given.error_code).map(|()| (given.producer_id.0, given.producer_epoch)))
            {
                Ok(identity) => {
                    return Producer { identity: Some(identity), ..Producer::new(client, topic, partition) };
                }
                Err(failure) => client.retry_after(failure, "InitProducerId").await,
            }
        }
    }

    /// Encodes the next batch, and uses up its sequence numbers.
    pub fn batch(&mut self, records: &[NewRecord]) -> Bytes {
        self.batch_with(records.len(), |batch| {
            for (key, value) in records {
                batch.append(clock::wall_ms(), key.as_deref(), value.as_deref(), &[]);
            }
        })
    }

    /// Encodes the next batch from the `count` records that `fill` appends.
    pub fn batch_with(&mut self, count: usize, fill: impl FnOnce(&mut BatchBuilder)) -> Bytes {
        let codecs = &Compression::ALL[..if self.version >= WITH_ZSTD { 5 } else { 4 }];
        let is_compressed = self.client.chance().one_in(6);
        let codec = if is_compressed { *self.client.chance().choose(codecs) } else { Compression::None };
        let mut batch = BatchBuilder::new().compression(codec);
        if let Some((id, epoch)) = self.identity {
            batch = batch.producer(ProducerId(id), ProducerEpoch(epoch), self.next_sequence);
            self.next_sequence = self.next_sequence.wrapping_add(count as i32) & i32::MAX;
        }
        if self.transactional_id.is_some() {
            batch = batch.transactional();
        }
        fill(&mut batch);
        batch.build().expect("the batch has records")
    }

    /// Writes one batch, for as long as that takes. Returns its base offset.
    pub async fn send(&mut self, records: &[NewRecord]) -> i64 {
        let (batch, mut base) = (self.batch(records), -1);
        self.send_all(&[batch], |_, offset| base = offset).await;
        base
    }

    /// Writes up to [`IN_FLIGHT_MAX`] batches, for as long as that takes. `on_ack` gets the index and the base offset
    /// of each, in order.
    pub async fn send_all(&self, batches: &[Bytes], mut on_ack: impl FnMut(usize, i64)) {
        let mut done = 0;
        while done < batches.len() {
            let (outcomes, request) =
                (self.attempt(&batches[done..]).await, format!("Produce to {}-{}", self.topic, self.partition));
            // At this error librdkafka begins a new epoch and writes records twice, also behind a refused batch.
            let gap = Failure::Refused(ResponseError::OutOfOrderSequenceNumber);
            if outcomes.contains(&Err(gap)) {
                report::fail("fatal error", format_args!("{} got {outcomes:?} for {request}", self.client.name));
            }
            for outcome in outcomes {
                match outcome {
                    Ok(offset) => on_ack(done, offset),
                    Err(failure) => {
                        self.client.retry_after(failure, request).await;
                        break;
                    }
                }
                done += 1;
            }
        }
    }
}
