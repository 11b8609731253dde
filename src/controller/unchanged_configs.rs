//! Lets a program set all described configs of a topic or a group again.
//!
//! A resource's own values follow stricter rules than inherited ones. For example, a tiered topic may inherit a local
//! retention that exceeds its retention, but may not set one. If a request repeats such a value, the controller leaves
//! the value out, and the resource goes on inheriting it.

use super::tiers::{self, TierDefaults};
use super::{configs, schedules};
use highwater_config::node::NodeConfig;
use highwater_config::{definition, topic};
use highwater_metadata::command::{ConfigChange, ConfigResource};
use highwater_metadata::config_edit;
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::intent::TopicIntent;
use std::collections::BTreeMap;

/// Removes the values that are in force already, and for which the change would be refused.
pub(crate) fn trim_change(image: &Image, node: &NodeConfig, change: &mut ConfigChange) {
    let resource = &change.resource;
    let is_valid = |set: &BTreeMap<String, Option<String>>| {
        let change = ConfigChange { resource: resource.clone(), set: set.clone() };
        match resource {
            ConfigResource::Topic(name) => configs::check_topic(image, &node.kafka, name, change).is_ok(),
            ConfigResource::Group(_) => configs::check_group(image, &node.kafka, change).is_ok(),
            _ => true,
        }
    };
    trim(&mut change.set, is_valid, |name, value| {
        value.as_deref().is_some_and(|value| is_in_force(image, node, resource, name, value))
    });
}

/// Removes the values that the topic would inherit anyway, and for which its creation would be refused.
pub(crate) fn trim_new_topic(image: &Image, node: &NodeConfig, intent: &mut TopicIntent) {
    let (topic_name, resource) = (&intent.name, ConfigResource::Topic(intent.name.clone()));
    let is_valid = |values: &BTreeMap<String, String>| {
        let own = |name: &str| values.get(name).map(String::as_str);
        topic::validate_lags(own).is_ok()
            && tiers::check_configs(image, TierDefaults::of(&node.kafka), topic_name, own).is_ok()
            && (schedules::target_in(own).is_none() || schedules::check_policy(own).is_ok())
    };
    trim(&mut intent.configs, is_valid, |name, value| is_in_force(image, node, &resource, name, value));
}

/// Keeps all changed values, and each unchanged value that is valid beside them.
fn trim<V>(
    values: &mut BTreeMap<String, V>,
    is_valid: impl Fn(&BTreeMap<String, V>) -> bool,
    is_unchanged: impl Fn(&str, &V) -> bool,
) {
    if is_valid(values) {
        return;
    }
    let unchanged: Vec<(String, V)> = values.extract_if(.., |name, value| is_unchanged(name, value)).collect();
    for (name, value) in unchanged {
        values.insert(name.clone(), value);
        if !is_valid(values) {
            values.remove(&name);
        }
    }
}

/// The controller's own file stands in for those of the brokers.
fn is_in_force(image: &Image, node: &NodeConfig, resource: &ConfigResource, name: &str, value: &str) -> bool {
    let Some(definition) = definition::find_known(config_edit::definitions(resource), name) else { return false };
    let layers = ConfigLayers::new(&image.configs, &node.kafka, node.node_id);
    let own = image.configs.own(resource)(name);
    layers.of_resource(definition, own).next().is_some_and(|present| present.value == value)
}
