//! Merges the subscriptions that match a client into the terms of its pushes.

use super::client::Client;
use highwater_config::client_metrics::{self, ALL_METRICS, INTERVAL, MATCH, METRICS, SELECTORS};
use highwater_config::definition::items;
use imbl::OrdMap;
use regex::bytes::Regex;
use std::collections::BTreeSet;

/// The metrics that one client is to push, and how often.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Terms {
    /// Names these terms in a push. Every broker computes the same id, so a client may turn to another one.
    pub subscription_id: i32,
    /// Prefixes of names, or only `*`. A client without any asks again after the interval.
    pub metrics: Vec<String>,
    pub interval_ms: u32,
}

/// The subscriptions of the cluster, with their patterns compiled.
#[derive(Default)]
pub(crate) struct Subscriptions {
    configs: Vec<OrdMap<String, String>>,
    compiled: Vec<Subscription>,
}

struct Subscription {
    metrics: Vec<String>,
    interval_ms: u32,
    patterns: [Option<Regex>; SELECTORS.len()],
}

impl Subscriptions {
    /// Compiles the configs of each subscription. A pattern that this release cannot read matches no client.
    pub(crate) fn compile(configs: Vec<OrdMap<String, String>>) -> Subscriptions {
        let compile = |configs: &OrdMap<String, String>| {
            let own = |name: &str| configs.get(name).map(String::as_str);
            Some(Subscription {
                metrics: items(&METRICS.stored_or_default(own)).map(String::from).collect(),
                interval_ms: INTERVAL.stored_or_default(own),
                patterns: client_metrics::patterns(&MATCH.stored_or_default(own)).ok()?,
            })
        };
        Subscriptions { compiled: configs.iter().filter_map(compile).collect(), configs }
    }

    pub(crate) fn are_compiled_from(&self, configs: &[OrdMap<String, String>]) -> bool {
        self.configs == configs
    }

    /// Returns all metrics of the matching subscriptions, and their shortest interval. As in Kafka, that is never
    /// longer than the default.
    ///
    /// The subscription's id depends only on the client and its terms, so the client may turn to any broker.
    pub(crate) fn terms(&self, client: &Client) -> Terms {
        let values = client.selected();
        let (mut metrics, mut interval_ms) = (BTreeSet::new(), INTERVAL.default());
        for subscription in self.compiled.iter().filter(|subscription| subscription.matches(&values)) {
            metrics.extend(subscription.metrics.iter().map(String::as_str));
            interval_ms = interval_ms.min(subscription.interval_ms);
        }
        let metrics: Vec<String> = match metrics.contains(ALL_METRICS) {
            true => vec![ALL_METRICS.to_string()],
            // librdkafka 2.5.0 aborts its process if it has none of the metrics (its issue 4833).
            false if client.software_version.split('-').any(|version| version == "2.5.0") => Vec::new(),
            false => metrics.into_iter().map(String::from).collect(),
        };
        // librdkafka prints a line on standard error for any id but 0. Clients without a subscription must stay quiet.
        let subscription_id = match metrics.is_empty() {
            true => 0,
            false => {
                crc32fast::hash(format!("{} {interval_ms} {metrics:?}", values[0]).as_bytes()).max(1).cast_signed()
            }
        };
        Terms { subscription_id, metrics, interval_ms }
    }
}

impl Subscription {
    fn matches(&self, values: &[String]) -> bool {
        let mut tests = self.patterns.iter().zip(values);
        tests.all(|(pattern, value)| pattern.as_ref().is_none_or(|pattern| pattern.is_match(value.as_bytes())))
    }
}
