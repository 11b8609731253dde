//! A work queue: one producer, and the workers of a share group with a dead-letter topic.
//!
//! ```text
//! producer ─→ queue ─→ session (fetch, acknowledge) ─→ worker (accept, release, reject, hang, die) ─→ deliveries
//!                └─→ dlq.queue                           └─→ group (heartbeats)
//! ```
//!
//! The workers send their own requests, because the pinned librdkafka has no share consumer.

pub mod group;
mod session;
mod worker;

use super::client;
use super::setup::{Recorded, Setup};
use super::topics::QUEUE;
use crate::history::Value;
use crate::history::queue::Delivery;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use std::thread::JoinHandle;
use std::time::Duration;

const PRODUCER: u16 = 30;
const WORKERS_PER_PARTITION: i32 = 3;
/// Several records go into one batch, so that the records of a batch end in different states.
const RECORDS_AT_ONCE: u64 = 6;
const PAUSE: Duration = Duration::from_millis(50);
const FLUSH: Duration = Duration::from_secs(30);

pub struct Running {
    producer: JoinHandle<()>,
    workers: Vec<JoinHandle<()>>,
    deliveries: Recorded<Vec<Delivery>>,
}

impl Running {
    pub fn start(setup: &Setup) -> anyhow::Result<Running> {
        group::configure(setup)?;
        let (deliveries, mut workers) = (Recorded::default(), Vec::new());
        for number in 0..QUEUE.partitions * WORKERS_PER_PARTITION {
            let worker = worker::Worker::new(u16::try_from(number)?, number % QUEUE.partitions, setup, &deliveries);
            workers.push(std::thread::Builder::new().name(format!("worker-{number}")).spawn(move || worker.work())?);
        }
        let mut config = client::producer(&setup.bootstrap, "queue");
        // A value must name one record, because a dead letter is known by its value.
        config.set("enable.idempotence", "true").set("message.timeout.ms", "0").set("batch.size", "8000");
        let (producer, setup): (BaseProducer, _) = (config.create()?, setup.clone());
        let producer = std::thread::Builder::new().name("queue".into()).spawn(move || send_all(&producer, &setup))?;
        Ok(Running { producer, workers, deliveries })
    }

    pub fn so_far(&self) -> Vec<Delivery> {
        self.deliveries.copy()
    }

    pub fn have_workers_ended(&self) -> bool {
        self.workers.iter().all(JoinHandle::is_finished)
    }

    pub fn has_sent_all(&self) -> bool {
        self.producer.is_finished()
    }
}

/// The outcomes are not noted, because the checker judges the records that the log has at the end.
fn send_all(producer: &BaseProducer, setup: &Setup) {
    let mut sent = 0;
    for partition in (0..QUEUE.partitions).cycle().take_while(|_| setup.is_sending()) {
        for sequence in sent..sent + RECORDS_AT_ONCE {
            let payload = Value::new(PRODUCER, sequence).payload();
            let _ = producer.send(BaseRecord::<(), _>::to(QUEUE.name).partition(partition).payload(&payload));
        }
        sent += RECORDS_AT_ONCE;
        producer.poll(PAUSE * setup.slowdown);
    }
    let _ = producer.flush(FLUSH);
}
