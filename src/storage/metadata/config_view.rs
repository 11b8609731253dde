//! Describes the configs of a resource: each with its value, the source of that, and the values that it overrides.

use super::command::ConfigResource;
use super::image::Image;
use super::image::config_layers::{ConfigLayer, ConfigLayers, ConfigValue};
use super::image::configs::min_isr;
use highwater_config::broker;
use highwater_config::client_metrics;
use highwater_config::definition::{Definition, Kind};
use highwater_config::general::DEFAULT_REPLICATION_FACTOR;
use highwater_config::group;
use highwater_config::node::NodeConfig;
use highwater_config::schedule;
use highwater_config::topic::{self, CLEANUP_POLICY, INTERNAL_SEGMENT_BYTES, MIN_INSYNC_REPLICAS};
use std::collections::BTreeMap;

/// The source of a value, by Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Source {
    Topic = 1,
    Broker = 2,
    AllBrokers = 3,
    Static = 4,
    Default = 5,
    BrokerLogger = 6,
    ClientMetrics = 7,
    Group = 8,
}

/// A value with its name and source.
type SourcedValue = (&'static str, String, Source);

/// Names the sources as Kafka does. `own` is that of the resource's own values.
fn sourced<'a>(values: impl Iterator<Item = ConfigValue<'a>>, own: Source) -> Vec<SourcedValue> {
    let source = |layer| match layer {
        ConfigLayer::Own => own,
        ConfigLayer::Broker => Source::Broker,
        ConfigLayer::AllBrokers => Source::AllBrokers,
        ConfigLayer::File => Source::Static,
        ConfigLayer::BuiltIn => Source::Default,
    };
    values.map(|value| (value.name, value.value.into_owned(), source(value.layer))).collect()
}

/// One config of one resource.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribedConfig {
    pub name: &'static str,
    pub value: String,
    pub source: Source,
    pub read_only: bool,
    /// The value itself, then those that would hold if the ones before them were taken away.
    pub synonyms: Vec<SourcedValue>,
    pub kind: Kind,
    pub doc: &'static str,
    /// The config has no value. Only configs of brokers can lack one, as in Kafka.
    is_unset: bool,
}

/// Lists the configs of a resource as `node` sees them. Returns `None` for a topic that does not exist, and for another
/// broker, because only that broker knows its file.
pub fn of_resource(image: &Image, node: &NodeConfig, resource: &ConfigResource) -> Option<Vec<DescribedConfig>> {
    let layers = ConfigLayers::new(&image.configs, &node.kafka, node.node_id);
    let own = image.configs.own(resource);
    match resource {
        ConfigResource::Topic(name) => {
            let replicas = image.topic_by_name(name)?.partitions.front().map_or(1, |first| first.counted_replicas());
            Some(of_topic(own, &layers, replicas))
        }
        ConfigResource::BrokerDefault => Some(of_all_brokers(&layers, default_replicas(image, node))),
        ConfigResource::Broker(id) => {
            (*id == node.node_id).then(|| of_broker(&layers, &node.as_kafka_configs(), default_replicas(image, node)))
        }
        ConfigResource::Group(_) => Some(of_group(own, &layers)),
        ConfigResource::ClientMetrics(_) => Some(of_subscription(own)),
    }
}

/// Returns how many replicas a topic gets if its creator names no number.
fn default_replicas(image: &Image, node: &NodeConfig) -> usize {
    let by_default = node.kafka.get(DEFAULT_REPLICATION_FACTOR);
    let automatic = || image.brokers.values().filter(|broker| !broker.draining).count().clamp(1, 3);
    usize::try_from(by_default).ok().filter(|count| *count > 0).unwrap_or_else(automatic)
}

/// Lists all configs of this broker. `facts` are those whose values come from the node's own keys, such as its
/// listeners. `replicas` is the number of replicas of a topic that asks for the default.
fn of_broker(layers: &ConfigLayers<'_>, facts: &[(&'static str, String)], replicas: usize) -> Vec<DescribedConfig> {
    let shown = |definition: &'static Definition| {
        let name = definition.name;
        let mut values = match facts.iter().find(|(known, _)| *known == name) {
            Some((_, fact)) => {
                vec![(name, fact.clone(), Source::Static), (name, definition.default.to_string(), Source::Default)]
            }
            None => sourced(layers.of_broker(definition), Source::Broker),
        };
        if name == DEFAULT_REPLICATION_FACTOR.name() {
            // -1 leaves the choice to the controller, and tools would create topics with it or show it as a count.
            values[0].1 = replicas.to_string();
        }
        let read_only = !definition.change.is_dynamic() || definition.change.is_only_for_all_brokers();
        let values = with_min_isr(name, values, |value, _| min_isr(Some(value), replicas));
        let shown = DescribedConfig::new(definition, values, read_only);
        let is_list = matches!(shown.kind, Kind::List | Kind::ListOf(_) | Kind::Replicas | Kind::AddressCounts);
        let is_stored = matches!(shown.source, Source::Broker | Source::AllBrokers);
        DescribedConfig { is_unset: shown.value.is_empty() && !is_list && !is_stored, ..shown }
    };
    broker::definitions().iter().map(shown).collect()
}

/// Lists the configs that are set on the default of all brokers.
fn of_all_brokers(layers: &ConfigLayers<'_>, replicas: usize) -> Vec<DescribedConfig> {
    let set = broker::definitions().iter().filter_map(|definition| {
        let value = layers.of_broker(definition).find(|value| value.layer == ConfigLayer::AllBrokers)?;
        let values = sourced([value].into_iter(), Source::AllBrokers);
        let values = with_min_isr(definition.name, values, |value, _| min_isr(Some(value), replicas));
        Some(DescribedConfig::new(definition, values, !definition.change.is_dynamic()))
    });
    set.collect()
}

/// Lists all configs of a topic whose partitions have `replicas` replicas each. `own` returns the value that is stored
/// for the topic itself.
fn of_topic<'a>(
    own: impl Fn(&str) -> Option<&'a str>,
    layers: &ConfigLayers<'a>,
    replicas: usize,
) -> Vec<DescribedConfig> {
    let is_schedule = schedule::target_in(&own).is_some();
    let shown = |definition: &'static Definition| {
        let mut values = sourced(layers.of_resource(definition, own(definition.name)), Source::Topic);
        if is_schedule && definition.name == CLEANUP_POLICY.name() {
            // A schedule topic does not inherit compaction, and would refuse it as its own value.
            values.retain(|(_, policy, _)| !policy.contains("compact"));
        }
        let values = with_min_isr(definition.name, values, |value, source| {
            let number = min_isr(Some(value), replicas);
            // Tools compare a topic's own value with the one they set, so it is told as it was set.
            if source == Source::Topic { number } else { number.min(replicas) }
        });
        let mut shown = DescribedConfig::new(definition, values, false);
        if shown.source != Source::Topic && definition.name == INTERNAL_SEGMENT_BYTES.name() {
            return None;
        }
        // Tools that copy a topic to Kafka copy every value that is not a default, and Kafka refuses names that it
        // does not know.
        if shown.source != Source::Topic && definition.name.starts_with("highwater.") {
            shown.source = Source::Default;
        }
        Some(shown)
    };
    topic::definitions().iter().filter_map(shown).collect()
}

/// Puts the numbers in force into the values of min.insync.replicas, which may leave the choice to the brokers
/// (replication.md, rule 2).
fn with_min_isr(
    name: &str,
    mut values: Vec<SourcedValue>,
    number: impl Fn(&str, Source) -> usize,
) -> Vec<SourcedValue> {
    if name == MIN_INSYNC_REPLICAS.name() {
        values.iter_mut().for_each(|(_, value, source)| *value = number(value, *source).to_string());
    }
    values
}

/// Lists the configs of a group. The group need not exist yet.
fn of_group<'a>(own: impl Fn(&str) -> Option<&'a str>, layers: &ConfigLayers<'a>) -> Vec<DescribedConfig> {
    let shown = |definition: &'static Definition| {
        let values = sourced(layers.of_resource(definition, own(definition.name)), Source::Group);
        DescribedConfig::new(definition, values, false)
    };
    group::definitions().iter().map(shown).collect()
}

/// Lists the configs of a subscription to client metrics. One that does not exist has the defaults.
fn of_subscription<'a>(own: impl Fn(&str) -> Option<&'a str>) -> Vec<DescribedConfig> {
    let shown = |definition: &'static Definition| {
        let set = own(definition.name).map(|value| (definition.name, value.to_string(), Source::ClientMetrics));
        let default = (definition.name, definition.default.to_string(), Source::Default);
        DescribedConfig::new(definition, vec![set.unwrap_or(default)], false)
    };
    client_metrics::definitions().iter().map(shown).collect()
}

/// Lists the configs of a new topic for the answer to CreateTopics.
pub fn of_new_topic(
    set: &BTreeMap<String, String>,
    layers: &ConfigLayers<'_>,
    replicas: usize,
) -> Vec<DescribedConfig> {
    let stored = set.iter().filter_map(|(name, value)| Some((name.as_str(), topic::normalise(name, value).ok()?)));
    let stored: BTreeMap<&str, String> = stored.collect();
    of_topic(|name| stored.get(name).map(String::as_str), layers, replicas)
}

impl DescribedConfig {
    fn new(definition: &Definition, synonyms: Vec<SourcedValue>, read_only: bool) -> DescribedConfig {
        let (_, value, source) = synonyms.first().cloned().expect("every config has a default");
        DescribedConfig {
            name: definition.name,
            value,
            source,
            read_only,
            synonyms,
            kind: definition.kind,
            doc: definition.doc,
            is_unset: false,
        }
    }

    /// Returns the value, or `None` for a secret and for a broker's config without a value. Any other empty text is a
    /// value, because programs set the described values again, and no request can set null.
    pub fn value(&self) -> Option<&str> {
        (self.kind != Kind::Secret && !self.is_unset).then_some(self.value.as_str())
    }
}
