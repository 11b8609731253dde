//! Large flushes that take long, beside small ones.

use super::DEADLINE;
use crate::support::powered::{PowerCutCluster, Under};
use crate::support::{metrics, wait_for};
use powercut::Fault;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use std::fs;
use std::time::Duration;

/// Too large for the journal.
const LARGE_BYTES: usize = 70_000;

fn producer(powered: &PowerCutCluster) -> BaseProducer {
    ClientConfig::new().set("bootstrap.servers", powered.cluster.bootstrap()).create().expect("a producer")
}

fn send(producer: &BaseProducer, topic: &str, partitions: i32, bytes: usize) {
    for partition in 0..partitions {
        let value = vec![b'x'; bytes];
        let record = BaseRecord::<(), _>::to(topic).partition(partition).payload(&value);
        producer.send(record).map_err(|(error, _)| error).expect("queued");
    }
}

/// Lets every sync of the topic `large` on this node outlast the test.
fn hang_large(powered: &PowerCutCluster, node: u16) {
    let logs = fs::read_dir(powered.data(node).join("partitions")).expect("a directory").flatten();
    let large = logs.filter(|log| log.file_name().to_string_lossy().starts_with("large-"));
    powered.set_faults(node, &Vec::from_iter(large.map(|log| Fault::SlowSync { below: log.path(), ms: 600_000 })));
}

#[test]
fn a_follower_acknowledges_small_flushes_while_its_large_ones_are_under_way() {
    let mut powered = PowerCutCluster::new("slow-flushes", 3);
    powered.keep_leaders();
    powered.environment.push(("HIGHWATER_KAFKA_REPLICA_LAG_TIME_MAX_MS", "600000"));
    powered.start_all(Under::Shim);
    let (large, small) = (producer(&powered), producer(&powered));
    for (topic, producer, bytes) in [("large", &large, LARGE_BYTES), ("small", &small, 10)] {
        powered.create_topic(topic, 3);
        send(producer, topic, 3, bytes);
        producer.flush(DEADLINE).expect("acknowledged");
    }
    (2..=3).for_each(|node| hang_large(&powered, node));
    let fetched = || metrics::sum(&powered.cluster, &[1, 2, 3], "highwater_replication_received_bytes_total");
    let before = wait_for("the metrics", DEADLINE, fetched);
    send(&large, "large", 3, LARGE_BYTES);
    wait_for("all followers have the large records", DEADLINE, || {
        fetched().filter(|now| now - before >= (6 * LARGE_BYTES) as f64)
    });

    for _ in 0..3 {
        send(&small, "small", 3, 10);
        small.flush(DEADLINE).expect("acknowledged");
    }
    let partitions = powered.partitions("small").expect("the metadata");
    assert!(partitions.iter().all(|(_, isr)| isr.len() == 3), "no follower was left out: {partitions:?}");
    large.poll(Duration::ZERO);
    assert!(large.in_flight_count() >= 3, "no large record is acknowledged before its sync");
}

#[test]
fn dozens_of_segments_are_synced_at_once() {
    const PARTITIONS: i32 = 30;
    let mut powered = PowerCutCluster::new("many-syncs", 1);
    powered.start(1, Under::Shim);
    powered.create_topic("large", PARTITIONS);
    powered.create_topic("last", 1);
    let (large, last) = (producer(&powered), producer(&powered));
    hang_large(&powered, 1);
    send(&large, "large", PARTITIONS, LARGE_BYTES);
    wait_for("the node has the records", DEADLINE, || {
        let appended = metrics::sum(&powered.cluster, &[1], "highwater_produced_bytes_total")?;
        (appended >= f64::from(PARTITIONS) * LARGE_BYTES as f64).then_some(())
    });
    send(&last, "last", 1, LARGE_BYTES);
    last.flush(DEADLINE).expect("a thread is left for this sync");
}
