//! The rules of protected topics. They go by the image before a change, so no request can both lift the protection and
//! delete records.

use super::config_layers::ConfigLayers;
use super::root::Image;
use crate::command::{ConfigChange, ConfigResource, MetadataError};
use crate::levels::Feature;
use highwater_config::broker::BrokerConfigs;
use highwater_config::key::{Key, Topic};
use highwater_config::topic::{DELETE_RETENTION_MS, MIN_COMPACTION_LAG, PROTECTED, TopicConfig};
use highwater_config::topic_tiering::{DOWNLOAD, ENABLE};
use highwater_ids::BrokerId;

impl Image {
    /// A recovery may store the config below its level, where older releases would apply a deletion all the same.
    pub fn is_protected(&self, topic: &str) -> bool {
        self.configs.is_on(topic, PROTECTED) && self.allows(Feature::Protection)
    }

    /// `consequence` completes the refusal, as in "it cannot be deleted".
    pub fn require_unprotected(&self, topic: &str, consequence: &str) -> Result<(), MetadataError> {
        if !self.is_protected(topic) {
            return Ok(());
        }
        Err(MetadataError::Protected(format!(
            "topic '{topic}' is protected, so {consequence}; first set {PROTECTED}=false in a change of its own"
        )))
    }

    pub fn ends_tiering(&self, change: &ConfigChange) -> bool {
        let is_tiered = matches!(&change.resource, ConfigResource::Topic(name) if self.configs.is_tiered(name));
        is_tiered && switched(change, ENABLE) == Some(false)
    }

    /// Refuses to end the tiering of a protected topic, and to begin the downloads that lead up to that.
    pub fn check_protected_tiering(&self, change: &ConfigChange) -> Result<(), MetadataError> {
        let ConfigResource::Topic(name) = &change.resource else { return Ok(()) };
        let begins_download = switched(change, DOWNLOAD) == Some(true) && !self.configs.is_on(name, DOWNLOAD);
        match self.ends_tiering(change) || begins_download {
            true => self.require_unprotected(name, "its tiering cannot end"),
            false => Ok(()),
        }
    }

    /// Refuses to let compaction delete the values or tombstones of a protected topic earlier.
    pub fn check_protected_compaction(&self, file: &BrokerConfigs, change: &ConfigChange) -> Result<(), MetadataError> {
        let is_lag =
            |name: &String| [MIN_COMPACTION_LAG, DELETE_RETENTION_MS].iter().any(|it| name.ends_with(it.name()));
        let names = match &change.resource {
            _ if !change.set.keys().any(is_lag) => return Ok(()),
            ConfigResource::Topic(name) => vec![name],
            _ => self.topic_ids.keys().collect(),
        };
        let mut changed = self.configs.clone();
        changed.change(&change.resource, change.set.iter().map(|(name, value)| (name, value.as_ref())));
        for name in names.into_iter().filter(|name| self.is_protected(name)) {
            // A link tells by the source's `delete.retention.ms` whether it may have missed tombstones.
            let is_mirror = self.topic_ids.get(name).is_some_and(|id| self.mirrors.is_read_only(*id));
            for broker in self.brokers.keys() {
                let [old, new] =
                    [&self.configs, &changed].map(|it| ConfigLayers::new(it, file, *broker).topic_config(name));
                let is_earlier = new.min_compaction_lag_ms < old.min_compaction_lag_ms
                    || (new.delete_retention_ms < old.delete_retention_ms && !is_mirror);
                if new.compact && is_earlier {
                    return self.require_unprotected(name, "compaction cannot delete its records earlier");
                }
            }
        }
        Ok(())
    }

    /// Returns the configs of a topic's replicas on `broker`. A protected topic keeps each record that any broker's
    /// configs would keep, so that neither a move nor a change of leader purges it.
    pub fn replica_config(&self, file: &BrokerConfigs, broker: BrokerId, topic: &str) -> TopicConfig {
        let on = |broker: &BrokerId| ConfigLayers::new(&self.configs, file, *broker).topic_config(topic);
        if !self.is_protected(topic) {
            return on(&broker);
        }
        let larger_limit = |one: i64, other: i64| if one.min(other) < 0 { -1 } else { one.max(other) };
        self.brokers.keys().map(on).fold(on(&broker), |own, other| TopicConfig {
            delete: own.delete && other.delete,
            compact: own.compact && other.compact,
            retention_ms: larger_limit(own.retention_ms, other.retention_ms),
            retention_bytes: larger_limit(own.retention_bytes, other.retention_bytes),
            min_compaction_lag_ms: own.min_compaction_lag_ms.max(other.min_compaction_lag_ms),
            delete_retention_ms: own.delete_retention_ms.max(other.delete_retention_ms),
            ..own
        })
    }
}

fn switched(change: &ConfigChange, key: Key<bool, Topic>) -> Option<bool> {
    change.set.get(key.name()).map(|value| key.stored_or_default(|_| value.as_deref()))
}
