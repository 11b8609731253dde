//! Picks the figures for a list of clients from the metrics that Java's client and librdkafka push.

use super::otlp::Point;

/// All names below follow this prefix.
const PREFIX: &str = "org.apache.kafka.";

/// The first prefix that a metric has tells the kind. Streams pushes through its consumer.
const KINDS: [(&str, &str); 5] = [
    ("stream.", "streams"),
    ("consumer.share.", "share consumer"),
    ("consumer.", "consumer"),
    ("producer.", "producer"),
    ("admin.", "admin"),
];

/// Metrics with the endings `.avg` and `.max`, best first. Those of nodes include requests of all types.
const LATENCIES: [&str; 6] = [
    "producer.request.latency",
    "consumer.fetch.manager.fetch.latency",
    "consumer.share.fetch.manager.fetch.latency",
    "producer.node.request.latency",
    "consumer.node.request.latency",
    "admin.client.node.request.latency",
];

const ERRORS: [&str; 7] = [
    "producer.record.error.total",
    "producer.failed.authentication.total",
    "consumer.coordinator.failed.rebalance.total",
    "consumer.failed.authentication.total",
    "consumer.share.fetch.manager.acknowledgements.error.total",
    "consumer.share.failed.authentication.total",
    "admin.client.failed.authentication.total",
];

const RETRIES: [&str; 1] = ["producer.record.retry.total"];

const CONNECTIONS: [&str; 4] = [
    "producer.connection.creation.total",
    "consumer.connection.creation.total",
    "consumer.share.connection.creation.total",
    "admin.client.connection.creation.total",
];

/// A figure is `None` if the client pushed none of its metrics.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Summary {
    /// Empty if the names of the metrics do not tell.
    pub kind: &'static str,
    pub latency_avg_ms: Option<f64>,
    pub latency_max_ms: Option<f64>,
    pub errors: Option<u64>,
    pub retries: Option<u64>,
    pub connections: Option<u64>,
}

impl Summary {
    pub(crate) fn of(points: &[Point]) -> Summary {
        let named = || points.iter().filter_map(|point| Some((point.name.strip_prefix(PREFIX)?, point.value)));
        let total = |names: &[&str]| {
            let values = named().filter(|(name, _)| names.contains(name)).map(|(_, value)| value);
            values.reduce(|sum, value| sum + value).map(|sum| sum as u64)
        };
        let highest = |stem: &str, ending: &str| {
            let values = named().filter(|(name, _)| name.strip_suffix(ending) == Some(stem)).map(|(_, value)| value);
            values.reduce(f64::max)
        };
        let kind = KINDS.iter().find(|(prefix, _)| named().any(|(name, _)| name.starts_with(prefix)));
        Summary {
            kind: kind.map_or("", |(_, kind)| *kind),
            latency_avg_ms: LATENCIES.iter().find_map(|stem| highest(stem, ".avg")),
            latency_max_ms: LATENCIES.iter().find_map(|stem| highest(stem, ".max")),
            errors: total(&ERRORS),
            retries: total(&RETRIES),
            connections: total(&CONNECTIONS),
        }
    }
}

/// Tells whether a figure of the summary depends on this metric.
pub(crate) fn uses(name: &str) -> bool {
    let Some(name) = name.strip_prefix(PREFIX) else { return false };
    let stem = name.strip_suffix(".avg").or(name.strip_suffix(".max"));
    stem.is_some_and(|stem| LATENCIES.contains(&stem))
        || ERRORS.iter().chain(&RETRIES).chain(&CONNECTIONS).any(|counter| *counter == name)
}
