//! Tests racks on real nodes: replicas are spread over racks, and consumers read from a replica in their own (KIP-392).

use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::{Cluster, wait_for};
use rdkafka::ClientContext;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::message::Message;
use rdkafka::statistics::Statistics;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(60);
const SELECTOR: &str = "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// Returns a node's rack. Nodes 1 and 3 are in rack a, nodes 2 and 4 in rack b.
fn rack(node: i32) -> &'static str {
    if node % 2 == 1 { "a" } else { "b" }
}

/// Returns (leader, replicas, size of the ISR) for each partition.
fn partitions(cluster: &Cluster, topic: &str) -> Option<Vec<(i32, Vec<i32>, usize)>> {
    let consumer: BaseConsumer =
        ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).set("log_level", "0").create().ok()?;
    let metadata = consumer.fetch_metadata(Some(topic), Duration::from_secs(5)).ok()?;
    let topic = metadata.topics().first()?;
    Some(topic.partitions().iter().map(|p| (p.leader(), p.replicas().to_vec(), p.isr().len())).collect())
}

/// The broker from which a consumer fetches partition 0 of `t`, as librdkafka's statistics say.
#[derive(Clone, Default)]
struct FetchedFrom(Arc<Mutex<Option<i32>>>);

impl ClientContext for FetchedFrom {
    fn stats(&self, statistics: Statistics) {
        let partition = statistics.topics.get("t").and_then(|topic| topic.partitions.get(&0));
        *self.0.lock().unwrap() = partition.map(|partition| partition.broker);
    }
}

impl ConsumerContext for FetchedFrom {}

#[test]
fn replicas_are_spread_over_racks_and_consumers_read_in_their_own() {
    let cluster = Cluster::start_in("racks", 4, &[SELECTOR, "min.insync.replicas=1"], &["a", "b"]);
    cluster.create_topic("spread", 16, 2, &[]);
    cluster.create_topic("t", 1, 2, &[]);
    for (_, replicas, _) in partitions(&cluster, "spread").expect("metadata") {
        assert_ne!(rack(replicas[0]), rack(replicas[1]), "both replicas {replicas:?} are in one rack");
    }
    let (leader, replicas, _) = wait_for("both replicas are in sync", DEADLINE, || {
        partitions(&cluster, "t")?.pop().filter(|(leader, _, isr)| *leader > 0 && *isr == 2)
    });
    let follower = *replicas.iter().find(|id| **id != leader).unwrap();

    let mut load = Load::start(&cluster.bootstrap(), "t", 1);
    load.wait_acked(500, DEADLINE);
    let consume = |rack: &str| {
        let from = FetchedFrom::default();
        let consumer: BaseConsumer<FetchedFrom> = ClientConfig::new()
            .set("bootstrap.servers", cluster.bootstrap())
            .set("client.rack", rack)
            .set("group.id", "g")
            .set("enable.auto.commit", "false")
            .set("statistics.interval.ms", "100")
            .set("reconnect.backoff.ms", "20")
            .set("log_level", "0")
            .create_with_context(from.clone())
            .expect("a consumer");
        let mut assignment = TopicPartitionList::new();
        assignment.add_partition_offset("t", 0, Offset::Beginning).unwrap();
        consumer.assign(&assignment).expect("assigned");
        (consumer, from)
    };
    // Checks that offsets follow one another, even when the consumer changes replicas. Statistics come before records,
    // so a poll must last long enough to take all that a pause has piled up.
    let next = |consumer: &BaseConsumer<FetchedFrom>, expected: &mut i64| {
        while let Some(polled) = consumer.poll(Duration::from_secs(1)) {
            let Ok(message) = polled.inspect_err(|error| eprintln!("at offset {expected}: {error}")) else { return };
            assert_eq!(message.offset(), *expected, "a record is missing or came twice");
            *expected += 1;
            if *expected % 100 == 0 {
                return;
            }
        }
    };
    let read_until_from = |consumer: &_, from: &FetchedFrom, expected: &mut i64, broker: i32, count: i64| {
        let until = *expected + count;
        load.wait_until(&format!("{count} records are read, the last of them from node {broker}"), DEADLINE, || {
            next(consumer, expected);
            *expected >= until && *from.0.lock().unwrap() == Some(broker)
        });
    };
    let (near, near_from) = consume(rack(follower));
    let mut near_offset = 0;
    read_until_from(&near, &near_from, &mut near_offset, follower, 500);
    // The consumer must keep up with the producer, because the follower learns of each new high watermark soon.
    load.wait_acked(500, DEADLINE);
    read_until_from(&near, &near_from, &mut near_offset, follower, 300);
    let (home, home_from) = consume(rack(leader));
    let mut home_offset = 0;
    read_until_from(&home, &home_from, &mut home_offset, leader, 500);
    let (nowhere, nowhere_from) = consume("z");
    let mut nowhere_offset = 0;
    read_until_from(&nowhere, &nowhere_from, &mut nowhere_offset, leader, 100);
    drop((home, nowhere));

    // Kill the follower. Its consumers must continue at the leader. They stay there for a minute, because librdkafka
    // does not follow another hint before, so a new consumer checks the restarted follower.
    cluster.kill(u16::try_from(follower).unwrap());
    read_until_from(&near, &near_from, &mut near_offset, leader, 300);
    drop(near);
    cluster.start_node(u16::try_from(follower).unwrap());
    wait_for("the follower is in sync again", DEADLINE, || {
        partitions(&cluster, "t")?.pop().filter(|(_, _, isr)| *isr == 2).map(drop)
    });
    let (again, again_from) = consume(rack(follower));
    let mut again_offset = 0;
    read_until_from(&again, &again_from, &mut again_offset, follower, 300);
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&cluster.bootstrap(), "t", 1));
}
