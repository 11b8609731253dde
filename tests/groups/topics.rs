//! Waits for states of an application's topics, as a consumer sees them.

use crate::support::load::read_all;
use crate::support::{Cluster, wait_for};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use std::collections::BTreeMap;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(120);

/// Configs for a cluster that compacts each record within seconds. Its groups also start soon.
pub const EAGER_COMPACTION: &[&str] =
    &["log.cleaner.backoff.ms=200", "log.cleaner.max.compaction.lag.ms=1000", "group.initial.rebalance.delay.ms=500"];

/// Waits until the topic has one record for each key, and checks that it had more. Returns keys and values.
pub fn wait_compacted(cluster: &Cluster, topic: &str, partitions: i32) -> BTreeMap<String, String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    wait_for(&format!("{topic} has one record for each key"), DEADLINE, || {
        let (mut values, mut ends) = (BTreeMap::new(), BTreeMap::new());
        for (partition, offset, key, value) in read_all(&cluster.bootstrap(), topic, partitions) {
            ends.insert(partition, usize::try_from(offset + 1).expect("not negative"));
            if values.insert(text(&key.expect("a key")), text(&value)).is_some() {
                return None;
            }
        }
        let offsets: usize = ends.values().sum();
        assert!(values.len() < offsets, "compaction had nothing to remove from {topic}: {values:?}");
        eprintln!("{topic}: {} records are left at {offsets} offsets", values.len());
        Some(values)
    })
}

/// Calls `feed` until a transaction is open in the topic, so that the next fault is likely to hit one.
pub fn wait_in_transaction(cluster: &Cluster, topic: &str, partitions: i32, mut feed: impl FnMut()) {
    let [committed, uncommitted] = ["read_committed", "read_uncommitted"].map(|isolation| -> BaseConsumer {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", cluster.bootstrap()).set("isolation.level", isolation);
        config.create().expect("a consumer")
    });
    let ends = |consumer: &BaseConsumer| -> Option<i64> {
        let end = |partition| Some(consumer.fetch_watermarks(topic, partition, Duration::from_secs(5)).ok()?.1);
        (0..partitions).map(end).sum()
    };
    wait_for(&format!("a transaction is open in {topic}"), DEADLINE, || {
        feed();
        (ends(&uncommitted)? > ends(&committed)?).then_some(())
    });
}
