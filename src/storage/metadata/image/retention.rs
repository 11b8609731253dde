//! Finds the topics that would keep fewer records after a change of configs.

use super::config_layers::ConfigLayers;
use super::configs::Configs;
use super::root::Image;
use super::topics::Topic;
use crate::command::{ConfigChange, ConfigResource};
use highwater_config::broker::BrokerConfigs;
use highwater_config::definition::Definition;
use highwater_config::topic::{CLEANUP_POLICY, RETENTION_BYTES, RETENTION_MS, is_retention_config};
use highwater_ids::BrokerId;

/// Stands for the brokers without configs of their own.
const ANY_BROKER: BrokerId = BrokerId(i32::MIN);

/// The rules by which a topic deletes records. `None` is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    pub ms: Option<i64>,
    pub bytes: Option<i64>,
    pub compacts: bool,
}

impl Image {
    /// Returns these topics, each with the rules that become stricter. `file` stands in for the files of all brokers.
    pub fn stricter_retentions(&self, file: &BrokerConfigs, change: &ConfigChange) -> Vec<(&Topic, Retention)> {
        self.stricter_retentions_on(None, file, change)
    }

    /// Like [`Image::stricter_retentions`], but a topic's own change is judged `only` by the configs of this broker.
    pub fn stricter_retentions_on(
        &self,
        only: Option<BrokerId>,
        file: &BrokerConfigs,
        change: &ConfigChange,
    ) -> Vec<(&Topic, Retention)> {
        let (topics, broker) = match &change.resource {
            _ if !change.set.keys().any(|name| is_retention_config(name)) => return Vec::new(),
            ConfigResource::Topic(name) => (Vec::from_iter(self.topic_by_name(name)), only),
            ConfigResource::Broker(id) => (self.topics.values().collect(), Some(*id)),
            ConfigResource::BrokerDefault => (self.topics.values().collect(), Some(ANY_BROKER)),
            ConfigResource::Group(_) | ConfigResource::ClientMetrics(_) => return Vec::new(),
        };
        let brokers = broker.map_or_else(|| Vec::from_iter(self.brokers.keys().copied()), |broker| vec![broker]);
        let mut changed = self.configs.clone();
        changed.change(&change.resource, change.set.iter().map(|(name, value)| (name, value.as_ref())));
        let on_broker = |topic: &Topic, broker: BrokerId| {
            let [old, new] = [&self.configs, &changed].map(|configs| in_force(configs, file, broker, &topic.name));
            let lower = |old: Option<i64>, new: Option<i64>| new.filter(|new| old.is_none_or(|old| *new < old));
            let compacts = new.compacts && !old.compacts;
            let stricter = Retention { ms: lower(old.ms, new.ms), bytes: lower(old.bytes, new.bytes), compacts };
            (stricter != Retention::default()).then_some(stricter)
        };
        // Retention does not apply to schedule topics, and to a mirror only from its promotion on.
        (topics.into_iter())
            .filter(|topic| self.schedule_target(&topic.name).is_none())
            .filter(|topic| !self.mirrors.is_read_only(topic.id) || self.is_protected(&topic.name))
            .filter_map(|topic| Some((&**topic, brokers.iter().find_map(|broker| on_broker(topic, *broker))?)))
            .collect()
    }
}

fn in_force(configs: &Configs, file: &BrokerConfigs, broker: BrokerId, topic: &str) -> Retention {
    let (layers, own) = (ConfigLayers::new(configs, file, broker), configs.own(&ConfigResource::Topic(topic.into())));
    let text = |config: &Definition| own(config.name).map_or_else(|| layers.inherited(config), Into::into);
    let policy = text(CLEANUP_POLICY.definition());
    let [ms, bytes] = [RETENTION_MS, RETENTION_BYTES]
        .map(|key| text(key.definition()).parse::<i64>().ok().filter(|limit| *limit >= 0 && policy.contains("delete")));
    Retention { ms, bytes, compacts: policy.contains("compact") }
}
