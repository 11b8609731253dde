//! Dynamic configs in the image: overrides by resource, under Kafka's names. `config_layers.rs` tells which values are
//! in force on a broker.

use super::persistent;
use crate::command::ConfigResource;
use highwater_config::key::{Key, Topic, Value};
use highwater_config::topic::{ACCEPTS_DEAD_LETTERS, DURABILITY, MIN_INSYNC_REPLICAS, PAGE_CACHE};
use highwater_config::topic_tiering;
use highwater_ids::BrokerId;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

/// The feature that the first subscription to client metrics sets. It stays, as the metadata log may keep that command.
pub(crate) const CLIENT_METRICS_FEATURE: &str = "highwater.client.metrics";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Configs {
    /// Invariant: no resource is kept with an empty map.
    #[serde(deserialize_with = "persistent::map_of_maps")]
    pub overrides: OrdMap<ConfigResource, OrdMap<String, String>>,
}

impl Configs {
    pub fn of(&self, resource: &ConfigResource) -> OrdMap<String, String> {
        self.overrides.get(resource).cloned().unwrap_or_default()
    }

    pub fn of_topic(&self, name: &str) -> OrdMap<String, String> {
        self.of(&ConfigResource::Topic(name.to_string()))
    }

    /// Returns the name and the configs of each subscription to client metrics, sorted by name.
    pub fn subscriptions(&self) -> impl Iterator<Item = (&str, &OrdMap<String, String>)> {
        self.overrides.range(ConfigResource::ClientMetrics(String::new())..).map_while(|entry| match entry {
            (ConfigResource::ClientMetrics(name), configs) => Some((name.as_str(), configs)),
            _ => None,
        })
    }

    /// Returns a function that looks up the resource's own values by name.
    pub fn own<'a>(&'a self, resource: &ConfigResource) -> impl Fn(&str) -> Option<&'a str> + Copy + use<'a> {
        let values = self.overrides.get(resource);
        move |name| values?.get(name).map(String::as_str)
    }

    pub fn own_of_group<'a>(&'a self, group: &str) -> impl Fn(&str) -> Option<&'a str> + Copy + use<'a> {
        self.own(&ConfigResource::Group(group.to_string()))
    }

    /// Returns a function that looks up a broker's own values by name, else the defaults of all brokers.
    pub fn of_broker<'a>(&'a self, broker: BrokerId) -> impl Fn(&str) -> Option<&'a str> + use<'a> {
        move |name| {
            self.own(&ConfigResource::Broker(broker))(name).or_else(|| self.own(&ConfigResource::BrokerDefault)(name))
        }
    }

    /// A topic's own value, else the default of all brokers under the same name. No node's file counts.
    pub fn topic_value<T: Value>(&self, topic: &str, key: Key<T, Topic>) -> Option<&str> {
        let own = self.own(&ConfigResource::Topic(topic.to_string()))(key.name());
        own.or_else(|| self.own(&ConfigResource::BrokerDefault)(key.name()))
    }

    /// Like [`Configs::topic_value`], for a switch.
    pub fn is_on(&self, topic: &str, key: Key<bool, Topic>) -> bool {
        key.stored_or_default(|_| self.topic_value(topic, key))
    }

    /// Whether share groups may write dead letters to the topic.
    pub fn accepts_dead_letters(&self, topic: &str) -> bool {
        self.is_on(topic, ACCEPTS_DEAD_LETTERS)
    }

    /// The topic's min.insync.replicas, not yet bounded by the replica count: see
    /// [`Image::effective_min_isr`](super::Image::effective_min_isr).
    pub(crate) fn min_insync_replicas(&self, topic: &str, replicas: usize) -> usize {
        min_isr(self.topic_value(topic, MIN_INSYNC_REPLICAS), replicas)
    }

    /// Whether the topic counts a record as held once it is in the page cache. A lost page cache then loses acked
    /// records.
    pub fn is_page_cache(&self, topic: &str) -> bool {
        self.topic_value(topic, DURABILITY) == Some(PAGE_CACHE)
    }

    pub fn is_tiered(&self, topic: &str) -> bool {
        self.is_on(topic, topic_tiering::ENABLE)
    }

    /// Whether the topic's new records go to the bucket.
    pub fn is_uploading(&self, topic: &str) -> bool {
        self.is_tiered(topic) && !self.is_on(topic, topic_tiering::COPY_DISABLE)
    }

    /// Sets and deletes overrides of one resource.
    pub fn change<'a>(
        &mut self,
        resource: &ConfigResource,
        changes: impl IntoIterator<Item = (&'a String, Option<&'a String>)>,
    ) {
        let mut values = self.of(resource);
        for (name, value) in changes {
            match value {
                Some(value) => values.insert(name.clone(), value.clone()),
                None => values.remove(name),
            };
        }
        if values.is_empty() {
            self.overrides.remove(resource);
        } else {
            self.overrides.insert(resource.clone(), values);
        }
    }
}

/// Returns the number that a stored min.insync.replicas gives, or `None` if it leaves the choice to the brokers.
pub(super) fn given_min_isr(value: &str) -> Option<usize> {
    value.trim().parse().ok().filter(|count| *count >= 1)
}

/// Returns the number in force for a stored min.insync.replicas. If the value gives no number, three replicas or more
/// need 2 in sync, and fewer need 1.
pub(crate) fn min_isr(value: Option<&str>, replicas: usize) -> usize {
    value.and_then(given_min_isr).unwrap_or(if replicas >= 3 { 2 } else { 1 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn min_isr_is_two_of_three_unless_a_value_says_otherwise() {
        assert_eq!([1, 2, 3, 5].map(|replicas| min_isr(None, replicas)), [1, 1, 2, 2]);
        assert_eq!(["3", " 1", "0", "-1", "all"].map(|value| min_isr(Some(value), 3)), [3, 1, 2, 2, 2]);
    }
}
