//! Warns of values with which Apache Kafka does not start. They are no errors, because earlier releases accepted them,
//! and a node must not fail in the middle of an upgrade.

use super::broker::BrokerConfigs;
use super::findings::Findings;
use super::{client_metrics, limits, storage, tier, topic};

const POSITIVE_IN_KAFKA: [&str; 8] = [
    storage::CLEANER_BUFFER_BYTES.name(),
    storage::CLEANER_THREADS.name(),
    tier::FETCH_WAIT_MS.name(),
    tier::LIST_OFFSETS_TIMEOUT_MS.name(),
    tier::COPY_RATE.name(),
    tier::FETCH_RATE.name(),
    tier::TASK_INTERVAL_MS.name(),
    client_metrics::PUSH_BYTES_MAX.name(),
];

pub(super) fn warn(configs: &BrokerConfigs, findings: &mut Findings) {
    let given = |name: &str| configs.given.get(name)?.parse::<i64>().ok();
    let in_ms = topic::RETENTION_MS.definition().broker_name();
    let retentions = [storage::RETENTION_HOURS.name(), storage::RETENTION_MINUTES.name(), in_ms];
    if given(in_ms) == Some(0)
        && let Some(name) = retentions.into_iter().find(|name| given(name) == Some(0))
    {
        findings.warn(format!(
            "{name}=0 deletes records as soon as possible, read or not, and Kafka refuses it; -1 keeps them forever"
        ));
    }
    if configs.get(limits::MAX_CONNECTIONS_PER_IP) == Some(0) && configs.text(limits::PER_IP_OVERRIDES).is_empty() {
        findings.warn("max.connections.per.ip=0 without overrides shuts out all clients, and Kafka refuses it");
    }
    for name in POSITIVE_IN_KAFKA {
        if let Some(value) = given(name).filter(|value| *value <= 0) {
            findings.warn(format!("{name}={value} may be a mistake: Kafka demands a number above 0"));
        }
    }
}
