//! Fills topics through librdkafka.

use crate::support::Cluster;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use std::time::Duration;

pub const DEADLINE: Duration = Duration::from_secs(60);

pub fn producer(cluster: &Cluster, key: &str, value: &str) -> BaseProducer {
    ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).set(key, value).create().expect("a producer")
}

/// Writes `count` records for each codec to three partitions in turn. Record N has the value "record N", and the
/// timestamp `first_ms` + N.
pub fn numbered(cluster: &Cluster, topic: &str, count: i32, first_ms: i64) {
    for (round, codec) in (0..).zip(["none", "gzip", "snappy", "lz4", "zstd"]) {
        let producer = producer(cluster, "compression.type", codec);
        for number in round * count..(round + 1) * count {
            // The long key makes compression pay, or librdkafka would leave it out.
            let (key, value) = ("k".repeat(200), format!("record {number}"));
            let record = BaseRecord::to(topic).partition(number % 3).key(&key).payload(&value);
            producer.send(record.timestamp(first_ms + i64::from(number))).expect("queued");
        }
        producer.flush(DEADLINE).expect("written");
    }
}

/// Writes "first" and "second" in committed transactions, each followed by an aborted one. The returned producer keeps
/// a last transaction open.
pub fn transactions(cluster: &Cluster, topic: &str) -> BaseProducer {
    let producer = producer(cluster, "transactional.id", topic);
    producer.init_transactions(DEADLINE).expect("a producer id");
    for value in ["first", "aborted", "second", "aborted", "open"] {
        producer.begin_transaction().expect("begun");
        producer.send(BaseRecord::<str, str>::to(topic).payload(value)).expect("queued");
        producer.flush(DEADLINE).expect("written");
        match value {
            "open" => {}
            "aborted" => producer.abort_transaction(DEADLINE).expect("aborted"),
            _ => producer.commit_transaction(DEADLINE).expect("committed"),
        }
    }
    producer
}
