//! Checks that `read_committed` consumers wait for open transactions, on followers too, and never wait for ever.

use super::librdkafka::*;
use crate::support::leaders::{partitions, transaction_coordinator, wait_in_sync};
use crate::support::{Cluster, wait_for};
use rdkafka::ClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::producer::Producer;
use rdkafka::statistics::Statistics;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

const RACKS: [&str; 3] = ["1", "2", "3"];
const SELECTOR: &str = "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// The broker from which a consumer fetches out-0, as librdkafka's statistics say.
#[derive(Default)]
struct FetchedFrom(AtomicI32);

impl ClientContext for FetchedFrom {
    fn stats(&self, statistics: Statistics) {
        if let Some(partition) = statistics.topics.get("out").and_then(|topic| topic.partitions.get(&0)) {
            self.0.store(partition.broker, Ordering::Relaxed);
        }
    }
}

impl ConsumerContext for FetchedFrom {}

/// Starts a consumer in a node's rack, and checks that it reads these values from that node.
fn read_from(cluster: &Cluster, node: u16, expected: &str) -> BaseConsumer<FetchedFrom> {
    let mut config = consumer_config(&cluster.bootstrap(), COMMITTED);
    config.set("client.rack", node.to_string()).set("statistics.interval.ms", "50");
    let consumer: BaseConsumer<_> = config.create_with_context(FetchedFrom::default()).expect("a consumer");
    assign(&consumer, "out", 0);
    assert_next(&consumer, expected);
    wait_for(&format!("the consumer fetches from node {node}"), DEADLINE, || {
        let polled = consumer.poll(Duration::from_millis(100));
        assert!(!matches!(polled, Some(Ok(_))), "a record came after {expected:?}: {polled:?}");
        (consumer.context().0.load(Ordering::Relaxed) == i32::from(node)).then_some(())
    });
    consumer
}

#[test]
fn a_follower_hides_open_and_aborted_transactions_also_after_its_restart() {
    let cluster = Cluster::start_in("transactions-follower", 3, &[SELECTOR], &RACKS);
    cluster.create_topic("out", 1, 3, &[]);
    let [slow, quick] = ["slow", "quick"].map(|id| transactional_producer(&cluster.bootstrap(), id, NEVER_MS));
    begin_with(&quick, "aborted");
    quick.abort_transaction(DEADLINE).expect("aborted");
    begin_with(&quick, "first");
    quick.commit_transaction(DEADLINE).expect("committed");
    begin_with(&slow, "open");
    begin_with(&quick, "behind");
    quick.commit_transaction(DEADLINE).expect("committed");

    wait_in_sync(&cluster, "out");
    let (leader, _) = wait_for("the leader is known", DEADLINE, || partitions(&cluster, "out")?.pop());
    let follower = u16::try_from(leader % 3 + 1).expect("a node");
    read_from(&cluster, follower, "first");
    cluster.kill(follower);
    cluster.start_node(follower);
    wait_in_sync(&cluster, "out");
    let consumer = read_from(&cluster, follower, "first");
    slow.abort_transaction(DEADLINE).expect("aborted");
    assert_next(&consumer, "behind");
    begin_with(&slow, "last");
    slow.commit_transaction(DEADLINE).expect("committed");
    assert_next(&consumer, "last");
}

#[test]
fn a_forgotten_transaction_is_aborted_at_its_timeout_even_by_a_new_coordinator() {
    let cluster = Cluster::start("transactions-timeout", 3, &[]);
    let bootstrap = cluster.bootstrap();
    cluster.create_topic("out", 1, 3, &[]);
    let producer = transactional_producer(&bootstrap, "forgetful", 6000);
    wait_in_sync(&cluster, "__transaction_state");
    begin_with(&producer, "forgotten");
    cluster.kill(transaction_coordinator(&cluster, "forgetful"));
    send(&plain_producer(&bootstrap), "out", "behind");
    assert_reads(&bootstrap, ("out", 0), COMMITTED, "behind");
    producer.commit_transaction(DEADLINE).expect_err("an aborted transaction cannot be committed");

    let successor = transactional_producer(&bootstrap, "forgetful", NEVER_MS);
    begin_with(&successor, "next");
    successor.commit_transaction(DEADLINE).expect("committed");
    assert_reads(&bootstrap, ("out", 0), COMMITTED, "behind next");
    assert_reads(&bootstrap, ("out", 0), UNCOMMITTED, "forgotten behind next");
}
