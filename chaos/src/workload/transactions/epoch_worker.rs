//! A producer of KIP-890, which librdkafka lacks. Its writes add their partitions, and each end raises its epoch. So it
//! can run a whole transaction past a coordinator or a leader that was deposed.

use super::routes::{Recipient, Routes};
use crate::chance::Random;
use crate::history::table::Fate;
use crate::history::transactions::{TIMEOUT_MS, Transaction};
use crate::history::{Outcome, Place, Send, Value};
use crate::workload::setup::{Recorded, Setup};
use crate::workload::topics::TXN;
use crate::workload::wire;
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{EndTxnRequest, InitProducerIdRequest, ProduceRequest, ProducerId, TopicName};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;
use std::time::Duration;

/// The worker rests this long after each request. A fault that begins then meets a producer that does not notice it.
const PAUSE: Duration = Duration::from_millis(100);

pub struct EpochWorker {
    number: u16,
    /// Most transactions write only here, so that they pass by the other nodes.
    place: Place,
    setup: Setup,
    transactions: Recorded<Vec<Transaction>>,
    chance: Random,
    sent: u64,
}

/// One transactional id, from InitProducerId until it is refused.
struct Producer {
    routes: Routes,
    name: StrBytes,
    id: ProducerId,
    epoch: i16,
    /// The next sequence for each partition of the open transaction.
    sequences: BTreeMap<Place, i32>,
}

impl EpochWorker {
    pub fn new(number: u16, place: Place, setup: &Setup, transactions: &Recorded<Vec<Transaction>>) -> EpochWorker {
        let chance = Random::new(!u64::from(number));
        EpochWorker {
            number,
            place,
            setup: setup.clone(),
            transactions: transactions.clone(),
            chance,
            sent: setup.first_sequence,
        }
    }

    /// Runs transactions until the run ends. Each producer has an id of its own, so no other can fence it.
    pub fn work(mut self) {
        while self.setup.is_sending() {
            self.setup.pause(PAUSE);
            let name = format!("txn-{}-{}", self.number, self.setup.clock.ms());
            let Some(mut producer) = Producer::start(name.into(), &self.setup) else { continue };
            while self.setup.is_sending() {
                let index = {
                    let mut transactions = self.transactions.lock();
                    transactions.push(Transaction::new(self.number, self.setup.clock.ms()));
                    transactions.len() - 1
                };
                if let Err(error) = self.transact(&mut producer, index) {
                    self.transactions.lock()[index].note_refusal(error.to_string(), self.setup.clock.ms());
                    break;
                }
                self.setup.pause(PAUSE);
            }
        }
    }

    fn transact(&mut self, producer: &mut Producer, index: usize) -> Result<(), ResponseError> {
        let clock = self.setup.clock;
        let other = self.chance.one_in(4).then(|| *self.chance.choose(&self.setup.places.of_topic(TXN.name)));
        for place in std::iter::once(self.place).chain(other) {
            self.sent += 1;
            let value = Value::new(self.number, self.sent);
            let send = Send { value, place, sent_ms: clock.ms(), done_ms: 0, outcome: Outcome::Unknown };
            self.transactions.lock()[index].sends.push(send);
            let outcome = Outcome::Acked(producer.send(&self.setup, place, value)?);
            if let Some(last) = self.transactions.lock()[index].sends.last_mut() {
                *last = Send { outcome, done_ms: clock.ms(), ..send };
            }
            self.setup.pause(PAUSE);
        }
        if self.chance.one_in(10) {
            return producer.end(false);
        }
        {
            let transaction = &mut self.transactions.lock()[index];
            (transaction.fate, transaction.commit_asked_ms) = (Fate::Unknown, Some(clock.ms()));
        }
        producer.end(true)?;
        self.transactions.lock()[index].fate = Fate::Committed;
        Ok(())
    }
}

impl Producer {
    fn start(name: StrBytes, setup: &Setup) -> Option<Producer> {
        let mut routes = Routes::new(&setup.bootstrap);
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(name.clone().into()))
            .with_transaction_timeout_ms(TIMEOUT_MS.cast_signed());
        let given =
            routes.call(&Recipient::Coordinator(name.clone()), 5, &request, |given| Some(given.error_code)).ok()?;
        let (id, epoch) = (given.producer_id, given.producer_epoch);
        // A copy of the request that arrives late would fence this producer, on any broker.
        (routes.unanswered == 0).then(|| Producer { routes, name, id, epoch, sequences: BTreeMap::new() })
    }

    /// Returns the offset of the value.
    fn send(&mut self, setup: &Setup, place: Place, value: Value) -> Result<i64, ResponseError> {
        let name = setup.name(place);
        let topic = TopicName(name.topic.clone().into());
        let data =
            PartitionProduceData::default().with_index(name.partition).with_records(Some(self.batch(place, value)));
        let request = ProduceRequest::default()
            .with_transactional_id(Some(self.name.clone().into()))
            .with_acks(-1)
            .with_timeout_ms(3_000)
            .with_topic_data(vec![
                TopicProduceData::default().with_name(topic.clone()).with_partition_data(vec![data]),
            ]);
        let response = self.routes.call(&Recipient::Leader(topic, name.partition), 12, &request, |response| {
            Some(response.responses.first()?.partition_responses.first()?.error_code)
        })?;
        Ok(response.responses[0].partition_responses[0].base_offset)
    }

    fn batch(&mut self, place: Place, value: Value) -> Bytes {
        let next = self.sequences.entry(place).or_default();
        wire::batch((self.id, self.epoch), std::mem::replace(next, *next + 1), true, value.payload())
    }

    fn end(&mut self, commits: bool) -> Result<(), ResponseError> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.name.clone().into())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_committed(commits);
        let next =
            self.routes.call(&Recipient::Coordinator(self.name.clone()), 5, &request, |next| Some(next.error_code))?;
        (self.id, self.epoch) = (next.producer_id, next.producer_epoch);
        self.sequences.clear();
        Ok(())
    }
}
