//! Writes and reads with librdkafka, within the test's own process.

use crate::support::wait_for;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::error::KafkaError;
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use std::time::Duration;

pub const DEADLINE: Duration = Duration::from_secs(90);
pub const COMMITTED: &str = "read_committed";
pub const UNCOMMITTED: &str = "read_uncommitted";
/// A transaction timeout that no test reaches.
pub const NEVER_MS: u32 = 600_000;

fn config(bootstrap: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", bootstrap).set("reconnect.backoff.max.ms", "300");
    config
}

pub fn plain_producer(bootstrap: &str) -> BaseProducer {
    config(bootstrap).set("enable.idempotence", "true").create().expect("a producer")
}

pub fn transactional_producer(bootstrap: &str, id: &str, timeout_ms: u32) -> BaseProducer {
    let mut config = config(bootstrap);
    config.set("transactional.id", id).set("transaction.timeout.ms", timeout_ms.to_string());
    let producer: BaseProducer = config.create().expect("a producer");
    producer.init_transactions(DEADLINE).expect("the producer gets its id");
    producer
}

/// Writes each word of `values` to partition 0, and waits for the answers.
pub fn send(producer: &BaseProducer, topic: &str, values: &str) {
    for value in values.split(' ') {
        producer.send(BaseRecord::<(), _>::to(topic).partition(0).payload(value)).expect("queued");
    }
    producer.flush(DEADLINE).expect("answered");
}

/// Begins a transaction with one record in out-0, and leaves it open.
pub fn begin_with(producer: &BaseProducer, value: &str) {
    producer.begin_transaction().expect("the transaction begins");
    send(producer, "out", value);
}

pub fn consumer_config(bootstrap: &str, isolation: &str) -> ClientConfig {
    let mut config = config(bootstrap);
    config.set("group.id", "reader").set("enable.auto.commit", "false").set("enable.partition.eof", "true");
    config.set("isolation.level", isolation).set("fetch.wait.max.ms", "20");
    config
}

pub fn assign<C: ConsumerContext>(consumer: &BaseConsumer<C>, topic: &str, partition: i32) {
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(topic, partition, Offset::Beginning).expect("an offset");
    consumer.assign(&assignment).expect("assigned");
}

/// Reads until the consumer has as many values as `expected` has words, and is at the partition's end. Compares them.
#[track_caller]
pub fn assert_next<C: ConsumerContext>(consumer: &BaseConsumer<C>, expected: &str) {
    let mut values = Vec::new();
    wait_for(&format!("the consumer reads {expected:?}"), DEADLINE, || {
        loop {
            match consumer.poll(Duration::from_millis(100))? {
                Ok(record) => values.push(String::from_utf8_lossy(record.payload().expect("a value")).into_owned()),
                Err(KafkaError::PartitionEOF(_)) if values.len() >= expected.split_whitespace().count() => break,
                Err(_) => {}
            }
            if !expected.starts_with(&values.join(" ")) {
                break;
            }
        }
        Some(())
    });
    assert_eq!(values.join(" "), expected);
}

/// Checks all values that a new consumer gets from a partition.
#[track_caller]
pub fn assert_reads(bootstrap: &str, (topic, partition): (&str, i32), isolation: &str, expected: &str) {
    let consumer: BaseConsumer = consumer_config(bootstrap, isolation).create().expect("a consumer");
    assign(&consumer, topic, partition);
    assert_next(&consumer, expected);
}

/// Returns a group's offset for partition 0. Waits while a transaction may still change it.
pub fn stable_offset(bootstrap: &str, group: &str, topic: &str) -> Offset {
    let consumer: BaseConsumer =
        consumer_config(bootstrap, COMMITTED).set("group.id", group).create().expect("a consumer");
    wait_for(&format!("the offset of {group} is stable"), DEADLINE, || {
        let mut asked = TopicPartitionList::new();
        asked.add_partition(topic, 0);
        let answer = consumer.committed_offsets(asked, DEADLINE).ok()?;
        let partition = answer.find_partition(topic, 0)?;
        partition.error().ok().map(|()| partition.offset())
    })
}
