//! Finds leaders and coordinators as a client does.

use super::{Cluster, wait_for};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(90);

/// Returns (leader, number of in-sync replicas) for each partition, as a client sees them.
pub fn partitions(cluster: &Cluster, topic: &str) -> Option<Vec<(i32, usize)>> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", cluster.bootstrap())
        .set("reconnect.backoff.ms", "20")
        .set("log_level", "0")
        .create()
        .expect("a client");
    let metadata = consumer.fetch_metadata(Some(topic), Duration::from_secs(5)).ok()?;
    let topic = metadata.topics().first()?;
    Some(topic.partitions().iter().map(|p| (p.leader(), p.isr().len())).collect())
}

pub fn wait_in_sync(cluster: &Cluster, topic: &str) {
    wait_for(&format!("every partition of {topic} has a leader and three replicas in sync"), DEADLINE, || {
        let found = partitions(cluster, topic)?;
        (!found.is_empty() && found.iter().all(|(leader, isr)| *leader > 0 && *isr == 3)).then_some(())
    });
}

pub fn coordinator(cluster: &Cluster, group: &str) -> u16 {
    leader_for_key(cluster, "__consumer_offsets", group)
}

pub fn transaction_coordinator(cluster: &Cluster, transactional_id: &str) -> u16 {
    leader_for_key(cluster, "__transaction_state", transactional_id)
}

/// Returns the partition of an internal topic that a key belongs to. Like Kafka, it takes the absolute value of the
/// key's Java hash, modulo the number of partitions.
pub fn partition_for_key(key: &str, partitions: usize) -> usize {
    let hash = key.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    usize::try_from(hash.checked_abs().unwrap_or(0)).expect("not negative") % partitions
}

fn leader_for_key(cluster: &Cluster, topic: &str, key: &str) -> u16 {
    wait_for(&format!("{key} has a coordinator"), DEADLINE, || {
        let found = partitions(cluster, topic)?;
        let (leader, _) = *found.get(partition_for_key(key, found.len().max(1)))?;
        u16::try_from(leader).ok().filter(|id| *id > 0)
    })
}
