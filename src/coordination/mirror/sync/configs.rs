//! Reads the configs of the source's topics, and decides which of them the copies get.

use super::error::SyncError;
use crate::source::client::{Source, Target};
use highwater_config::node::NodeConfig;
use highwater_config::{schedule, schemas, topic};
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::needed_features;
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;

const TOPICS_PER_REQUEST: usize = 200;
/// Kafka's numbers for the resource type "topic", and for a value that the topic itself sets.
const TOPIC_RESOURCE: i8 = 2;
const SET_ON_TOPIC: i8 = 1;

const TIMESTAMP_AFTER: &str = topic::TIMESTAMP_AFTER_MAX_MS.name();
const TIMESTAMP_BEFORE: &str = topic::TIMESTAMP_BEFORE_MAX_MS.name();
/// Before Kafka 4 this config limits both directions.
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";

/// Configs that decide which records a topic takes and keeps. The copy gets their values even where the source's topic
/// only inherits them: a cluster that keeps records for ever must not lose them to this cluster's default.
const ALWAYS_COPIED: [&str; 11] = [
    topic::CLEANUP_POLICY.name(),
    topic::COMPRESSION_TYPE.name(),
    topic::DELETE_RETENTION_MS.name(),
    topic::MAX_COMPACTION_LAG.name(),
    topic::MAX_MESSAGE_BYTES.name(),
    TIMESTAMP_AFTER,
    TIMESTAMP_BEFORE,
    topic::TIMESTAMP_TYPE.name(),
    topic::MIN_COMPACTION_LAG.name(),
    topic::RETENTION_BYTES.name(),
    topic::RETENTION_MS.name(),
];

/// These are set on the copy even if they equal this node's defaults, because another node's file may keep less.
const ALWAYS_SET: [&str; 3] = [topic::CLEANUP_POLICY.name(), topic::RETENTION_BYTES.name(), topic::RETENTION_MS.name()];

/// The value in force of one config at the source.
#[derive(Clone, Debug)]
pub struct SourceConfig {
    name: String,
    value: String,
    is_set_on_topic: bool,
}

/// The configs of one copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigPlan {
    pub values: BTreeMap<String, String>,
    /// Configs of the source's topic, as `name=value`, that this cluster chooses itself.
    pub local: Vec<String>,
    /// Those that this cluster does not know, or whose values it refuses.
    pub unsupported: Vec<String>,
    /// The link copies the source's schemas, and so the configs that demand them.
    has_schemas: bool,
}

pub type TopicConfigs = BTreeMap<String, Result<Vec<SourceConfig>, SyncError>>;

pub async fn describe(source: &Source, topics: &[String]) -> Result<TopicConfigs, SyncError> {
    let mut described = TopicConfigs::new();
    for names in topics.chunks(TOPICS_PER_REQUEST) {
        let resource = |name: &String| {
            DescribeConfigsResource::default()
                .with_resource_type(TOPIC_RESOURCE)
                .with_resource_name(StrBytes::from_string(name.clone()))
                .with_configuration_keys(None)
        };
        let request = DescribeConfigsRequest::default().with_resources(names.iter().map(resource).collect());
        for result in source.call(Target::Any, 1..=4, &request).await?.results {
            let configs = result.configs.iter().filter_map(|config| {
                let (name, value) = (config.name.to_string(), config.value.as_ref()?.to_string());
                Some(SourceConfig { name, value, is_set_on_topic: config.config_source == SET_ON_TOPIC })
            });
            let configs = SyncError::check(result.error_code, "describe its configs").map(|()| configs.collect());
            described.insert(result.resource_name.to_string(), configs);
        }
    }
    for name in topics {
        let missing = || Err(SyncError::Local("the source's response lacks its configs".into()));
        described.entry(name.clone()).or_insert_with(missing);
    }
    Ok(described)
}

pub fn value_of<'a>(configs: &'a [SourceConfig], name: &str) -> Option<&'a str> {
    configs.iter().find(|config| config.name == name).map(|config| config.value.as_str())
}

/// Returns the values that a topic of this cluster has unless it sets others. The configs that demand schemas are left
/// out unless the link copies those, because the promoted topic would refuse the ids of the source's registry.
pub fn defaults(image: &Image, node: &NodeConfig, has_schemas: bool) -> BTreeMap<&'static str, String> {
    let layers = ConfigLayers::new(&image.configs, &node.kafka, node.node_id);
    let usable =
        topic::definitions().iter().filter(|definition| has_schemas || !schemas::is_topic_config(definition.name));
    usable.map(|definition| (definition.name, layers.inherited(definition).into_owned())).collect()
}

pub fn plan(source: &[SourceConfig], defaults: &BTreeMap<&'static str, String>) -> ConfigPlan {
    let has_schemas = defaults.keys().any(|name| schemas::is_topic_config(name));
    let mut plan = ConfigPlan { has_schemas, ..ConfigPlan::default() };
    for SourceConfig { name, value, is_set_on_topic } in &with_split_difference(source) {
        if !is_set_on_topic && !ALWAYS_COPIED.contains(&name.as_str()) {
            continue;
        }
        // A plain topic may have set the defaults of schedules, which its copy does not need.
        let is_set = (*is_set_on_topic && !schedule::is_topic_config(name)) || ALWAYS_SET.contains(&name.as_str());
        match topic::normalise(name, value) {
            _ if is_local(name, has_schemas) => plan.local.push(format!("{name}={value}")),
            Ok(value) if is_set || defaults.get(name.as_str()) != Some(&value) => {
                plan.values.insert(name.clone(), value);
            }
            Ok(_) => {}
            Err(_) => plan.unsupported.push(format!("{name}={value}")),
        }
    }
    plan
}

/// Replaces the limit for both directions by one for each. As in Kafka 3.6 to 3.9, a direction's own limit comes first.
fn with_split_difference(source: &[SourceConfig]) -> Vec<SourceConfig> {
    let mut configs = source.to_vec();
    let Some(place) = configs.iter().position(|config| config.name == TIMESTAMP_DIFFERENCE) else { return configs };
    let difference = configs.remove(place);
    for name in [TIMESTAMP_AFTER, TIMESTAMP_BEFORE] {
        if !configs.iter().any(|config| config.name == name && config.value.parse() != Ok(i64::MAX)) {
            configs.retain(|config| config.name != name);
            configs.push(SourceConfig { name: name.into(), ..difference.clone() });
        }
    }
    configs
}

/// Returns the changes that give the copy its planned configs. `None` deletes a config.
pub fn changes(image: &Image, topic: &str, plan: &ConfigPlan) -> BTreeMap<String, Option<String>> {
    let present = image.configs.of_topic(topic);
    let gone = present.keys().filter(|name| !is_local(name, plan.has_schemas) && !plan.values.contains_key(*name));
    let changed = plan.values.iter().filter(|(name, value)| present.get(*name) != Some(*value));
    let changed = changed.map(|(name, value)| (name.clone(), Some(value.clone())));
    gone.map(|name| (name.clone(), None)).chain(changed).collect()
}

/// Returns the plan, unless the copy would get a config that the cluster's feature level lacks.
pub(crate) fn within_level(image: &Image, topic: &str, plan: ConfigPlan) -> Result<ConfigPlan, SyncError> {
    for (name, value) in changes(image, topic, &plan) {
        if let Some(feature) = value.and(needed_features::of_config(&name)) {
            image.require(feature).map_err(|refusal| SyncError::Local(refusal.to_string()))?;
        }
    }
    Ok(plan)
}

/// Whether a config concerns the replicas or the storage of one cluster.
fn is_local(name: &str, has_schemas: bool) -> bool {
    if schemas::is_topic_config(name) {
        return !has_schemas;
    }
    if schedule::is_topic_config(name) {
        // The source's schedule is paused for a promotion, and the copy must then run.
        return name == schedule::PAUSED.name();
    }
    [topic::MIN_INSYNC_REPLICAS.name(), topic::UNCLEAN_LEADER_ELECTION.name()].contains(&name)
        || name.ends_with(".throttled.replicas")
        || ["highwater.", "local.retention.", "remote."].iter().any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inherited_retention_is_copied_and_inherited_tuning_is_not() {
        let source = [
            ("retention.ms", "-1", false),
            ("retention.bytes", "-1", false),
            ("segment.bytes", "2000000", false),
            ("segment.ms", "1000", true),
            ("min.insync.replicas", "3", true),
            ("confluent.tier.enable", "true", true),
        ];
        let source = source.map(|(name, value, is_set_on_topic)| SourceConfig {
            name: name.into(),
            value: value.into(),
            is_set_on_topic,
        });
        let defaults = [("retention.ms", "604800000".to_string()), ("retention.bytes", "-1".to_string())].into();
        let planned = plan(&source, &defaults);
        assert_eq!(Vec::from_iter(planned.values.keys()), ["retention.bytes", "retention.ms", "segment.ms"]);
        assert_eq!(planned.local, ["min.insync.replicas=3"]);
        assert_eq!(planned.unsupported, ["confluent.tier.enable=true"]);
    }

    #[test]
    fn the_timestamp_difference_limits_each_direction_that_has_no_limit_of_its_own() {
        let config = |name: &str, value: i64| SourceConfig {
            name: name.into(),
            value: value.to_string(),
            is_set_on_topic: true,
        };
        let source = [config(TIMESTAMP_DIFFERENCE, 5), config(TIMESTAMP_AFTER, 7), config(TIMESTAMP_BEFORE, i64::MAX)];
        let limits = |source| Vec::from_iter(plan(source, &BTreeMap::new()).values.into_values());
        assert_eq!(limits(&source[..1]), ["5", "5"]);
        assert_eq!(limits(&source[..]), ["7", "5"]);
    }
}
