//! Writes batches to one partition, with up to five in flight, and repeats them until they are acknowledged.

use super::client::{Client, Failure, check};
use crate::report;
use bytes::Bytes;
use highwater_client::messages::{text, topic_name};
use highwater_ids::{ProducerEpoch, ProducerId};
use highwater_platform::clock;
use highwater_records::builder::BatchBuilder;
use highwater_records::compression::Compression;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest, TransactionalId};
use std::rc::Rc;
use std::time::Duration;

/// The most batches that a broker remembers of one idempotent producer.
pub const IN_FLIGHT_MAX: usize = 5;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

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
}

impl Producer {
    /// Returns a producer with `acks=all` and without idempotence.
    pub fn new(client: &Rc<Client>, topic: &str, partition: i32) -> Producer {
        let (client, topic) = (client.clone(), topic.to_string());
        Producer {
            client,
            topic,
            partition,
            acks: -1,
            identity: None,
            transactional_id: None,
            next_sequence: 0,
            version: 11,
        }
    }

    /// Returns an idempotent producer, once a broker has given it an id.
    pub async fn idempotent(client: &Rc<Client>, topic: &str, partition: i32) -> Producer {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        loop {
            let response = client.call_any(4, &request, REQUEST_TIMEOUT).await;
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
        let codec = if self.client.chance().one_in(8) { Compression::Snappy } else { Compression::None };
        let mut batch = BatchBuilder::new().compression(codec);
        if let Some((id, epoch)) = self.identity {
            batch = batch.producer(ProducerId(id), ProducerEpoch(epoch), self.next_sequence);
            self.next_sequence += count as i32;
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

    /// Sends the batches once, on one connection. Returns the base offset or the failure of each.
    pub async fn attempt(&self, batches: &[Bytes]) -> Vec<Result<i64, Failure>> {
        let leader = match self.client.leader(&self.topic, self.partition).await {
            Ok(leader) => leader,
            Err(failure) => return vec![Err(failure); batches.len()],
        };
        let requests = Vec::from_iter(batches.iter().map(|batch| self.request(batch)));
        let responses = self.client.pipeline(leader.broker, self.version, &requests, 2 * REQUEST_TIMEOUT).await;
        let outcomes = responses.iter().map(|response| {
            let written = &response.responses[0].partition_responses[0];
            match check(written.error_code) {
                Err(Failure::Refused(ResponseError::DuplicateSequenceNumber)) => Ok(-1),
                outcome => outcome.map(|()| written.base_offset),
            }
        });
        let outcomes = Vec::from_iter(outcomes.chain(std::iter::repeat(Err(Failure::NoResponse))).take(batches.len()));
        if outcomes.iter().any(Result::is_err) {
            self.client.forget_leader(&self.topic, self.partition);
        }
        outcomes
    }

    fn request(&self, batch: &Bytes) -> ProduceRequest {
        let partition = PartitionProduceData::default().with_index(self.partition).with_records(Some(batch.clone()));
        let topic = TopicProduceData::default().with_name(topic_name(&self.topic)).with_partition_data(vec![partition]);
        ProduceRequest::default()
            .with_transactional_id(self.transactional_id.as_deref().map(|id| TransactionalId(text(id))))
            .with_acks(self.acks)
            .with_timeout_ms(REQUEST_TIMEOUT.as_millis() as i32)
            .with_topic_data(vec![topic])
    }
}
