//! One librdkafka producer with a transactional id, from InitProducerId until it fails or is fenced.

use crate::history::transactions::Transaction;
use crate::history::{Outcome, Place};
use crate::workload::client_log::ClientLog;
use crate::workload::setup::{Recorded, Setup};
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::ConsumerGroupMetadata;
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseRecord, Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext, TopicPartitionList};
use std::sync::{Arc, mpsc};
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
        let Some((transaction, send)) = *index else { return };
        let (transaction, now_ms) = (&mut self.transactions.lock()[transaction], self.setup.clock.ms());
        match result {
            Ok(message) => {
                let send = &mut transaction.sends[send];
                (send.outcome, send.done_ms) = (Outcome::Acked(message.offset()), now_ms);
            }
            Err((error, _)) if error.rdkafka_error_code().is_some_and(is_refusal) => {
                transaction.note_refusal(error.to_string(), now_ms);
            }
            Err(_) => {}
        }
    }
}

/// Whether the code is a broker's final word. Errors about sequences do not count, because librdkafka causes them itself
/// when it aborts while a batch waits to be sent again.
pub fn is_refusal(code: RDKafkaErrorCode) -> bool {
    use RDKafkaErrorCode::*;
    matches!(
        code,
        Fenced
            | ProducerFenced
            | InvalidProducerEpoch
            | InvalidProducerIdMapping
            | InvalidTransactionalState
            | IllegalGeneration
            | UnknownMemberId
            | PolicyViolation
            | Unknown
    )
}

pub struct Session {
    pub producer: Arc<ThreadedProducer<Recorder>>,
}

impl Session {
    /// Takes over the transactional id. That ends the transaction of the producer before, and fences it.
    pub fn open(config: &ClientConfig, recorder: &Recorder) -> KafkaResult<Session> {
        let producer: ThreadedProducer<Recorder> = config.create_with_context(recorder.clone())?;
        producer.init_transactions(CALL)?;
        Ok(Session { producer: Arc::new(producer) })
    }

    pub fn send(&self, place: Place, key: &str, payload: Option<Vec<u8>>, index: SendIndex) -> KafkaResult<()> {
        let name = self.producer.context().setup.name(place);
        let mut record = BaseRecord::with_opaque_to(&name.topic, Box::new(index)).partition(name.partition).key(key);
        record.payload = payload.as_ref();
        self.producer.send(record).map_err(|(error, _)| error)
    }

    /// Adds the offsets to the transaction. Returns `None` if the call hangs: librdkafka 2.12 has no timer for the search
    /// of the group's coordinator, and takes it up again only when one of its connections opens or closes.
    pub fn send_offsets(&self, offsets: TopicPartitionList, group: ConsumerGroupMetadata) -> Option<KafkaResult<()>> {
        let (producer, (done, outcome)) = (self.producer.clone(), mpsc::channel());
        std::thread::spawn(move || drop(done.send(producer.send_offsets_to_transaction(&offsets, &group, CALL))));
        outcome.recv_timeout(CALL + Duration::from_secs(1)).ok()
    }

    /// Returns the broker's refusal behind an error of this producer, if there is one.
    pub fn refusal_behind(&self, error: &KafkaError) -> Option<String> {
        let code = match error {
            KafkaError::Transaction(error) => Some(error.code()),
            other => other.rdkafka_error_code(),
        };
        let fatal = self.producer.client().fatal_error().filter(|(code, _)| is_refusal(*code));
        code.filter(|code| is_refusal(*code)).map(|_| error.to_string()).or(fatal.map(|(_, reason)| reason))
    }

    /// Waits for the answers to all sends. The client's own flush takes 100 ms at least.
    pub fn flush(&self) {
        let until = Instant::now() + CALL;
        while self.producer.in_flight_count() > 0 && Instant::now() < until {
            std::thread::sleep(LOOK_EVERY);
        }
    }
}
