//! Writes exactly one receipt for each order. Give each running copy its own INSTANCE.

use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext, Rebalance};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::OwnedMessage;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::util::Timeout;
use rdkafka::{ClientConfig, ClientContext, Message, Offset, TopicPartitionList};
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

const BATCH_RECORDS_MAX: usize = 500;
const TIMEOUT: Duration = Duration::from_secs(30);

/// The orders that were polled, and are not in a transaction yet.
#[derive(Default)]
struct Batch(Mutex<Vec<OwnedMessage>>);

impl Batch {
    fn orders(&self) -> MutexGuard<'_, Vec<OwnedMessage>> {
        self.0.lock().expect("no thread panics with the lock")
    }
}

impl ClientContext for Batch {}

impl ConsumerContext for Batch {
    /// Forgets the orders of partitions that a rebalance takes away, because their next owner reads them again.
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        if let Rebalance::Revoke(revoked) = rebalance {
            self.orders().retain(|order| revoked.find_partition(order.topic(), order.partition()).is_none());
        }
    }
}

fn main() -> KafkaResult<()> {
    let mut connection = ClientConfig::new();
    connection
        .set("bootstrap.servers", std::env::var("BOOTSTRAP_SERVERS").unwrap_or("127.0.0.1:9092".into()))
        .set("retry.backoff.ms", "20")
        .set("reconnect.backoff.max.ms", "1000")
        .set("socket.timeout.ms", "10000");
    let producer: BaseProducer = connection
        .clone()
        .set("transactional.id", format!("billing-{}", std::env::var("INSTANCE").unwrap_or("1".into())))
        .set("transaction.timeout.ms", "30000")
        .set("delivery.timeout.ms", "10000")
        .set("partitioner", "murmur2_random")
        .create()?;
    let consumer: BaseConsumer<Batch> = connection
        .set("group.id", "billing")
        .set("group.protocol", "consumer")
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.commit", "false")
        .create_with_context(Batch::default())?;

    // This fences an earlier run of this instance, and ends the transaction that it left open.
    producer.init_transactions(TIMEOUT)?;
    consumer.subscribe(&["orders"])?;
    loop {
        let orders = poll_batch(&consumer)?;
        if orders.is_empty() {
            continue;
        }
        producer.begin_transaction()?;
        if let Err(error) = process(&orders, &consumer, &producer) {
            eprintln!("aborting: {error}");
            // The abort waits until the delivery reports are polled, and `flush` polls them.
            producer.flush(Timeout::Never)?;
            // This fails if the producer cannot go on. The next start then settles the transaction.
            producer.abort_transaction(TIMEOUT)?;
            let firsts: HashMap<_, _> = orders.iter().rev().map(|order| (order.partition(), order.offset())).collect();
            for (partition, offset) in firsts {
                consumer.seek("orders", partition, Offset::Offset(offset), TIMEOUT)?;
            }
        }
    }
}

fn poll_batch(consumer: &BaseConsumer<Batch>) -> KafkaResult<Vec<OwnedMessage>> {
    let batch = consumer.context();
    let mut wait = Duration::from_secs(1);
    while batch.orders().len() < BATCH_RECORDS_MAX {
        match consumer.poll(wait) {
            Some(Ok(order)) => batch.orders().push(order.detach()),
            Some(Err(error @ KafkaError::MessageConsumptionFatal(_))) => return Err(error),
            Some(Err(error)) => eprintln!("{error}"),
            None => break,
        }
        wait = Duration::ZERO;
    }
    Ok(std::mem::take(&mut batch.orders()))
}

fn process(orders: &[OwnedMessage], consumer: &BaseConsumer<Batch>, producer: &BaseProducer) -> KafkaResult<()> {
    let mut next = HashMap::new();
    for order in orders {
        let receipt = [b"paid for ", order.payload().unwrap_or_default()].concat();
        let record = BaseRecord { key: order.key(), ..BaseRecord::to("receipts").payload(&receipt) };
        producer.send(record).map_err(|(error, _)| error)?;
        next.insert((order.topic().to_string(), order.partition()), Offset::Offset(order.offset() + 1));
    }
    let group = consumer.group_metadata().expect("the consumer has a group id");
    producer.send_offsets_to_transaction(&TopicPartitionList::from_topic_map(&next)?, &group, TIMEOUT)?;
    producer.commit_transaction(TIMEOUT)
}
