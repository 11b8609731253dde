//! Warns of values with which Apache Kafka does not start. They are no errors, because earlier releases accepted them,
//! and a node must not fail in the middle of an upgrade.

use super::broker::BrokerConfigs;
use super::findings::Findings;

const POSITIVE_IN_KAFKA: [&str; 8] = [
    "log.cleaner.dedupe.buffer.size",
    "log.cleaner.threads",
    "remote.fetch.max.wait.ms",
    "remote.list.offsets.request.timeout.ms",
    "remote.log.manager.copy.max.bytes.per.second",
    "remote.log.manager.fetch.max.bytes.per.second",
    "remote.log.manager.task.interval.ms",
    "telemetry.max.bytes",
];

pub(super) fn warn(configs: &BrokerConfigs, findings: &mut Findings) {
    let given = |name: &str| configs.given.get(name)?.parse::<i64>().ok();
    let retentions = ["log.retention.hours", "log.retention.minutes", "log.retention.ms"];
    if given("log.retention.ms") == Some(0)
        && let Some(name) = retentions.into_iter().find(|name| given(name) == Some(0))
    {
        findings.warn(format!(
            "{name}=0 deletes records as soon as possible, read or not, and Kafka refuses it; -1 keeps them forever"
        ));
    }
    if given("max.connections.per.ip") == Some(0) && configs.text("max.connections.per.ip.overrides").is_empty() {
        findings.warn("max.connections.per.ip=0 without overrides shuts out all clients, and Kafka refuses it");
    }
    for name in POSITIVE_IN_KAFKA {
        if let Some(value) = given(name).filter(|value| *value <= 0) {
            findings.warn(format!("{name}={value} may be a mistake: Kafka demands a number above 0"));
        }
    }
}
