//! Turns the edits that a client or an operator asks for into a change of configs. The controller checks the change
//! again, against its own image.

use super::command::{ConfigChange, ConfigResource};
use super::image::Image;
use super::image::config_layers::ConfigLayers;
use super::intent::IntentError;
use super::needed_features;
use highwater_config::broker::{self, BrokerConfigs};
use highwater_config::definition::{self, ConfigError, Definition, Kind, items};
use highwater_config::dynamic;
use highwater_config::{client_metrics, group, topic};
use highwater_ids::BrokerId;
use std::collections::BTreeMap;

/// One edit of one config.
#[derive(Clone, Copy)]
pub struct ConfigEdit<'a> {
    pub name: &'a str,
    pub operation: Operation,
    pub value: Option<&'a str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Set,
    Delete,
    /// Adds items to a list.
    Append,
    /// Removes items from a list.
    Subtract,
}

/// Returns the change that makes all edits of `target`, or the first reason against one of them. `file` holds the
/// configs that broker `me` was started with.
pub fn change(
    image: &Image,
    file: &BrokerConfigs,
    me: BrokerId,
    target: ConfigResource,
    edits: &[ConfigEdit<'_>],
) -> Result<ConfigChange, IntentError> {
    let layers = ConfigLayers::new(&image.configs, file, me);
    let own = image.configs.of(&target);
    // This node does not know the files of other brokers.
    let is_for_other_brokers = match target {
        ConfigResource::Broker(id) => id != me,
        ConfigResource::BrokerDefault => true,
        _ => false,
    };
    let (mut set, mut left_out) = (BTreeMap::new(), Vec::new());
    for edit in edits {
        // Deleting an unknown config that is not set does nothing. Tools that copy topics delete every config that
        // their source does not set, even those that this broker does not know.
        if edit.operation == Operation::Delete {
            if own.contains_key(edit.name) || definition::find_known(definitions(&target), edit.name).is_some() {
                insert_once(&mut set, edit.name, None)?;
            }
            continue;
        }
        if matches!(target, ConfigResource::ClientMetrics(_)) {
            check_subscription_edit(edit)?;
        }
        let definition = changeable(&target, edit.name)?;
        // The resource's present value: its own, or else the one that it inherits.
        let current = match (own.get(definition.name), &target) {
            (Some(value), _) => value.into(),
            (None, ConfigResource::Broker(_) | ConfigResource::BrokerDefault) => layers.text_of(definition),
            (None, _) => layers.inherited(definition),
        };
        let value = edited(definition, edit, &current)?;
        // A value below Kafka's bounds may be in force, because of a file or an earlier release. It may be sent back
        // unchanged.
        if current != value {
            definition.check_kafkas_bounds(&value).map_err(invalid)?;
        }
        // A program that sets all described values again must work before an upgrade is finalized too.
        let is_unchanged = current == value && (!is_for_other_brokers || value == definition.default);
        if is_unchanged && is_above_level(image, definition.name) {
            left_out.push(definition.name);
        }
        insert_once(&mut set, definition.name, Some(value))?;
    }
    set.retain(|name, _| !left_out.contains(&name.as_str()));
    Ok(ConfigChange { resource: target, set })
}

/// Removes the default values that the cluster's level cannot store from the configs of a new topic. A program may have
/// copied them from the description of another topic.
pub fn drop_defaults_above_level(image: &Image, configs: &mut BTreeMap<String, String>) {
    configs.retain(|name, value| {
        let Some(definition) = definition::find_known(topic::definitions(), name) else { return true };
        let is_default = definition.normalise(value).is_ok_and(|value| value == definition.default);
        !(is_default && is_above_level(image, name))
    });
}

fn is_above_level(image: &Image, name: &str) -> bool {
    needed_features::of_config(name).is_some_and(|feature| !image.allows(feature))
}

/// Lists the configs that a resource may have.
pub fn definitions(target: &ConfigResource) -> &'static [Definition] {
    match target {
        ConfigResource::Topic(_) => topic::definitions(),
        ConfigResource::Group(_) => group::definitions(),
        ConfigResource::ClientMetrics(_) => client_metrics::definitions(),
        ConfigResource::Broker(_) | ConfigResource::BrokerDefault => broker::definitions(),
    }
}

/// Refuses an unknown name, and an interval out of bounds. For subscriptions, Kafka calls these invalid requests.
fn check_subscription_edit(edit: &ConfigEdit<'_>) -> Result<(), IntentError> {
    let refused = |error: ConfigError| IntentError::InvalidRequest(error.0);
    let definition = definition::find(client_metrics::definitions(), edit.name).map_err(refused)?;
    let number = edit.value.filter(|value| value.trim().parse::<i32>().is_ok());
    number.map_or(Ok(()), |number| definition.normalise(number).map(drop).map_err(refused))
}

fn insert_once(
    set: &mut BTreeMap<String, Option<String>>,
    name: &str,
    value: Option<String>,
) -> Result<(), IntentError> {
    match set.insert(name.to_string(), value) {
        None => Ok(()),
        Some(_) => Err(IntentError::InvalidRequest(format!("the request changes {name} more than once"))),
    }
}

/// Returns the definition of a config that may be set on `target` while brokers run.
fn changeable(target: &ConfigResource, name: &str) -> Result<&'static Definition, IntentError> {
    if name.starts_with("listener.name.") {
        let message = "configs of single listeners are keys under [listeners.NAME] in the node's configuration; \
                       a node reloads changed certificate files by itself";
        return Err(IntentError::InvalidConfig(message.into()));
    }
    let definition = definition::find(definitions(target), name).map_err(invalid)?;
    let is_broker = matches!(target, ConfigResource::Broker(_) | ConfigResource::BrokerDefault);
    if is_broker && !definition.change.is_dynamic() {
        return Err(IntentError::InvalidRequest(dynamic::refusal(name)));
    }
    Ok(definition)
}

/// Returns the new value in its normal form.
fn edited(definition: &Definition, edit: &ConfigEdit<'_>, current: &str) -> Result<String, IntentError> {
    let name = definition.name;
    let is_list = matches!(definition.kind, Kind::List | Kind::ListOf(_) | Kind::Replicas);
    if edit.operation != Operation::Set && !is_list {
        return Err(IntentError::InvalidConfig(format!("{name} is not a list, so it can only be set or deleted")));
    }
    let given = edit.value.ok_or_else(|| IntentError::InvalidConfig(format!("config {name} has no value")))?;
    let value = match edit.operation {
        Operation::Append => items(current).chain(items(given)).collect::<Vec<_>>().join(","),
        Operation::Subtract => {
            items(current).filter(|item| !items(given).any(|gone| gone == *item)).collect::<Vec<_>>().join(",")
        }
        Operation::Set | Operation::Delete => given.to_string(),
    };
    definition.normalise(&value).map_err(invalid)
}

fn invalid(error: ConfigError) -> IntentError {
    IntentError::InvalidConfig(error.0)
}
