//! One librdkafka producer with a transactional id, from InitProducerId until it fails or is fenced.

use crate::history::transactions::Transaction;
use crate::history::{Outcome, Place};
use crate::workload::client_log::ClientLog;
use crate::workload::setup::{Recorded, Setup};
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseRecord, Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext};
use std::time::{Duration, Instant};

/// The time for one call. After it the producer is replaced, as after a crash.
pub const CALL: Duration = Duration::from_secs(8);
const LOOK_EVERY: Duration = Duration::from_millis(3);

/// The indexes of a transaction in the history, and of one of its sends. Rows of the compacted topic have none.
type SendIndex = Option<(usize, usize)>;

#[derive(Clone)]
pub struct Recorder {
    pub transactions: Recorded<Vec<Transaction>>,
    pub setup: Setup,
    pub log: ClientLog,
}

impl ClientContext for Recorder {
    /// Ignores errors, because nodes that are down are reported elsewhere.
    fn error(&self, _: KafkaError, _: &str) {}

    fn log(&self, _: RDKafkaLogLevel, facility: &str, message: &str) {
        self.log.write(self.setup.clock.ms(), facility, message);
    }
}

impl ProducerContext for Recorder {
    type DeliveryOpaque = Box<SendIndex>;

    fn delivery(&self, result: &DeliveryResult<'_>, index: Box<SendIndex>) {
        if let (Ok(message), Some((transaction, send))) = (result, *index) {
            let send = &mut self.transactions.lock()[transaction].sends[send];
            (send.outcome, send.done_ms) = (Outcome::Acked(message.offset()), self.setup.clock.ms());
        }
    }
}

pub struct Session {
    pub producer: ThreadedProducer<Recorder>,
}

impl Session {
    /// Takes over the transactional id. That ends the transaction of the producer before, and fences it.
    pub fn open(config: &ClientConfig, recorder: &Recorder) -> KafkaResult<Session> {
        let producer: ThreadedProducer<Recorder> = config.create_with_context(recorder.clone())?;
        producer.init_transactions(CALL)?;
        Ok(Session { producer })
    }

    pub fn send(&self, place: Place, key: &str, payload: Option<Vec<u8>>, index: SendIndex) -> KafkaResult<()> {
        let name = self.producer.context().setup.name(place);
        let mut record = BaseRecord::with_opaque_to(&name.topic, Box::new(index)).partition(name.partition).key(key);
        record.payload = payload.as_ref();
        self.producer.send(record).map_err(|(error, _)| error)
    }

    /// Waits for the answers to all sends. The client's own flush takes 100 ms at least.
    pub fn flush(&self) {
        let until = Instant::now() + CALL;
        while self.producer.in_flight_count() > 0 && Instant::now() < until {
            std::thread::sleep(LOOK_EVERY);
        }
    }
}
