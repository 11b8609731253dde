//! Resolves configs: which values a config has, from which layers, and which one is in force.
//!
//! ```text
//! the topic's or group's own ─→ the broker's ─→ the default of all brokers ─→ the node's file ─→ the built-in default
//! ```
//!
//! The first value is in force. A stored value counts as not given if it is not valid, or not valid any more.
//!
//! The configs of the whole cluster ([`Change::ClusterWide`]) mean the same on every node. So a single broker and a node's
//! file give them no value. `apply` and the controller decide by their stored text. Text that these do not know means
//! the built-in default.

use super::configs::{Configs, given_min_isr};
use crate::command::ConfigResource;
use crate::group_partition::is_internal;
use highwater_config::broker::BrokerConfigs;
use highwater_config::definition::{Change, Definition};
use highwater_config::key::{Key, Value};
use highwater_config::topic::{MIN_INSYNC_REPLICAS, TopicConfig};
use highwater_ids::BrokerId;
use imbl::OrdMap;
use std::borrow::Cow;

/// The bounds of the time within which a record of an internal topic is compacted.
const INTERNAL_COMPACTION_LAG_MS_MIN: i64 = 10_000;
const INTERNAL_COMPACTION_LAG_MS_MAX: i64 = 3_600_000;

/// The place that a value comes from, the strongest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigLayer {
    /// The topic or group itself.
    Own,
    Broker,
    AllBrokers,
    /// The node's file, environment or flags.
    File,
    BuiltIn,
}

/// One value of a config, in canonical form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigValue<'a> {
    pub layer: ConfigLayer,
    /// The name that the config has in this layer. Brokers know most topic configs by another name.
    pub name: &'static str,
    pub value: Cow<'a, str>,
}

/// The layers that one broker's configs come from.
pub struct ConfigLayers<'a> {
    stored: &'a Configs,
    broker: Option<&'a OrdMap<String, String>>,
    all_brokers: Option<&'a OrdMap<String, String>>,
    file: &'a BrokerConfigs,
}

impl<'a> ConfigLayers<'a> {
    /// `file` holds the configs that the node of `broker` was started with.
    pub fn new(stored: &'a Configs, file: &'a BrokerConfigs, broker: BrokerId) -> ConfigLayers<'a> {
        let of = |resource| stored.overrides.get(&resource);
        let (broker, all_brokers) = (of(ConfigResource::Broker(broker)), of(ConfigResource::BrokerDefault));
        ConfigLayers { stored, broker, all_brokers, file }
    }

    /// Returns the values of a broker config, the one in force first.
    pub(crate) fn of_broker(&self, definition: &Definition) -> impl Iterator<Item = ConfigValue<'a>> + use<'a> {
        let name = definition.name;
        let is_cluster_wide = definition.change == Change::ClusterWide;
        let of = |layer: Option<&'a OrdMap<String, String>>| read(definition, layer?.get(name)?);
        let values = [
            (ConfigLayer::Broker, of(self.broker.filter(|_| !is_cluster_wide))),
            (ConfigLayer::AllBrokers, of(self.all_brokers)),
            // The file was checked when the node started.
            (ConfigLayer::File, self.file.given.get(name).filter(|_| !is_cluster_wide).map(|v| v.as_str().into())),
            (ConfigLayer::BuiltIn, Some(definition.default.into())),
        ];
        values.into_iter().filter_map(move |(layer, value)| Some(ConfigValue { layer, name, value: value? }))
    }

    /// Returns the values of a topic or group config, the one in force first. `own` is the value that was stored for
    /// the topic or group itself. A group's coordinator also keeps the value in force within the brokers' limits.
    pub fn of_resource(
        &self,
        definition: &Definition,
        own: Option<&'a str>,
    ) -> impl Iterator<Item = ConfigValue<'a>> + use<'a> {
        let (name, synonym) = (definition.name, definition.broker_synonym);
        let own = own.and_then(|value| read(definition, value));
        let own = own.map(|value| ConfigValue { layer: ConfigLayer::Own, name, value });
        let inherited = definition.synonym().map(|synonym| self.of_broker(&synonym));
        let built_in = ConfigValue { layer: ConfigLayer::BuiltIn, name, value: definition.default.into() };
        own.into_iter().chain(inherited.into_iter().flatten()).chain(synonym.is_none().then_some(built_in))
    }

    /// Returns the value in force of a broker config.
    pub fn get<T: Value>(&self, key: Key<T>) -> T {
        key.checked(&self.text_of(key.definition()))
    }

    /// Like [`ConfigLayers::get`], without a copy.
    pub fn text(&self, key: Key<String>) -> Cow<'a, str> {
        self.text_of(key.definition())
    }

    /// Returns the value in force of a broker config.
    pub(crate) fn text_of(&self, definition: &Definition) -> Cow<'a, str> {
        in_force(self.of_broker(definition))
    }

    /// Returns the value of a topic or group that does not set this config.
    pub fn inherited(&self, definition: &Definition) -> Cow<'a, str> {
        in_force(self.of_resource(definition, None))
    }

    /// Returns the configs in force of a topic.
    pub fn topic_config(&self, topic: &str) -> TopicConfig {
        let own = self.stored.own(&ConfigResource::Topic(topic.to_string()));
        let mut config = TopicConfig::resolve(
            &|definition| in_force(self.of_resource(definition, own(definition.name))),
            &|definition| self.text_of(definition),
            self.stored.is_tiered(topic),
        );
        // Expired state must leave a coordinator's log even if no more records come.
        if is_internal(topic) {
            let lag_ms =
                config.delete_retention_ms.clamp(INTERNAL_COMPACTION_LAG_MS_MIN, INTERNAL_COMPACTION_LAG_MS_MAX);
            config.max_compaction_lag_ms = config.max_compaction_lag_ms.min(lag_ms.max(config.min_compaction_lag_ms));
        }
        config
    }
}

fn in_force<'a>(mut values: impl Iterator<Item = ConfigValue<'a>>) -> Cow<'a, str> {
    values.next().expect("every config has a built-in default").value
}

/// Reads a stored value. Returns `None` if it counts as not given.
fn read<'a>(definition: &Definition, stored: &'a str) -> Option<Cow<'a, str>> {
    let normal = definition.normalise(stored).ok();
    if definition.change != Change::ClusterWide {
        return normal.map(Cow::Owned);
    }
    Some(match definition.name {
        // 0 and -1 both leave the choice to the brokers. They stay apart, because clients may send either back.
        name if name == MIN_INSYNC_REPLICAS.name() => {
            let number = given_min_isr(stored).map(|count| count.to_string()).or(normal);
            number.map_or(definition.default.into(), Cow::Owned)
        }
        // `apply` compares the stored text and does not normalise it.
        _ if normal.as_deref() == Some(stored) => stored.into(),
        _ => definition.default.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::configs::min_isr;
    use highwater_config::topic::{Durability, INTERNAL_SEGMENT_BYTES};

    const ME: BrokerId = BrokerId(1);

    fn with(sets: &[(ConfigResource, &str, &str)]) -> Configs {
        let mut configs = Configs::default();
        for (resource, name, value) in sets {
            configs.change(resource, [(&name.to_string(), Some(&value.to_string()))]);
        }
        configs
    }

    fn topic() -> ConfigResource {
        ConfigResource::Topic("t".into())
    }

    fn resolved(configs: &Configs) -> TopicConfig {
        ConfigLayers::new(configs, &BrokerConfigs::default(), ME).topic_config("t")
    }

    #[test]
    fn a_topics_value_wins_over_the_brokers_and_those_over_the_file() {
        let file = BrokerConfigs::default().with_overrides([("log.retention.ms", "1"), ("log.roll.ms", "2")]);
        let configs = with(&[
            (ConfigResource::BrokerDefault, "log.retention.ms", "3"),
            (ConfigResource::BrokerDefault, "log.roll.ms", "4"),
            (ConfigResource::Broker(ME), "log.roll.ms", "5"),
            (topic(), "retention.ms", "6"),
        ]);
        let times = |configs: &Configs, broker: i32, topic: &str| {
            let config = ConfigLayers::new(configs, &file, BrokerId(broker)).topic_config(topic);
            (config.retention_ms, config.segment_ms)
        };
        let of = |broker, topic| times(&configs, broker, topic);
        assert_eq!([of(1, "t"), of(1, "u"), of(2, "t")], [(6, 5), (3, 5), (6, 4)]);
        assert_eq!(times(&Configs::default(), 1, "t"), (1, 2));
        assert_eq!(resolved(&Configs::default()).segment_bytes, 1 << 30);
    }

    #[test]
    fn a_stored_value_that_does_not_check_counts_as_not_given() {
        let configs = with(&[
            (ConfigResource::BrokerDefault, "log.segment.bytes", "many"),
            (topic(), "retention.ms", "never"),
            (topic(), "segment.bytes", "1024"),
        ]);
        let file = BrokerConfigs::default();
        assert_eq!(ConfigLayers::new(&configs, &file, ME).topic_config("u").segment_bytes, 1 << 30);
        let own = resolved(&configs);
        assert_eq!((own.retention_ms, own.segment_bytes), (604_800_000, 1_024), "small ones of earlier releases work");
        assert_eq!(resolved(&with(&[(topic(), INTERNAL_SEGMENT_BYTES.name(), "1024")])).segment_bytes, 1_024);
    }

    #[test]
    fn the_configs_of_segments_and_levels_come_from_the_topic_or_the_broker() {
        let of = |resource: fn() -> ConfigResource, names: [&str; 7]| {
            let values = ["7000", "4096", "true", "zstd", "19", "100", "5000"];
            let sets: Vec<_> = names.into_iter().zip(values).map(|(name, value)| (resource(), name, value)).collect();
            let config = resolved(&with(&sets));
            let segment = (config.segment_jitter_ms, config.segment_index_bytes, config.preallocate);
            (segment, config.compression_type, config.compression_level, (config.flush_messages, config.flush_ms))
        };
        let expected = ((7_000, 4_096, true), "zstd".to_string(), Some(19), (100, 5_000));
        let codec = ["compression.type", "compression.zstd.level"];
        let own = [
            "segment.jitter.ms",
            "segment.index.bytes",
            "preallocate",
            codec[0],
            codec[1],
            "flush.messages",
            "flush.ms",
        ];
        assert_eq!(of(topic, own), expected);
        let [messages, ms] = ["log.flush.interval.messages", "log.flush.interval.ms"];
        let segments = ["log.roll.jitter.ms", "log.index.size.max.bytes", "log.preallocate"];
        let brokers = [segments[0], segments[1], segments[2], codec[0], codec[1], messages, ms];
        assert_eq!(of(|| ConfigResource::BrokerDefault, brokers), expected);
        let plain = resolved(&Configs::default());
        assert_eq!((plain.segment_jitter_ms, plain.preallocate, plain.compression_level), (0, false, None));
    }

    #[test]
    fn a_copied_flush_messages_does_not_switch_off_sync() {
        let configs = with(&[(topic(), "flush.messages", "9223372036854775807")]);
        assert_eq!(resolved(&configs).durability, Durability::Sync);
    }

    #[test]
    fn configs_of_the_whole_cluster_are_read_as_apply_reads_them() {
        let file = BrokerConfigs::default().with_overrides([("highwater.durability", "page-cache")]);
        for own in [None, Some("sync"), Some("page-cache"), Some(" page-cache"), Some("once")] {
            for all in [None, Some("sync"), Some("page-cache")] {
                let mut configs = with(&[(ConfigResource::Broker(ME), "highwater.durability", "page-cache")]);
                for (resource, value) in [(topic(), own), (ConfigResource::BrokerDefault, all)] {
                    configs
                        .change(&resource, [(&"highwater.durability".to_string(), value.map(String::from).as_ref())]);
                }
                let durability = ConfigLayers::new(&configs, &file, ME).topic_config("t").durability;
                assert_eq!(durability == Durability::PageCache, configs.is_page_cache("t"), "{own:?} {all:?}");
            }
        }
        let file = BrokerConfigs::default().with_overrides([(MIN_INSYNC_REPLICAS.name(), "3")]);
        for all in [None, Some("1"), Some(" 1"), Some("0"), Some("-1"), Some("all"), Some("3000000000")] {
            let configs =
                with(all.map(|all| (ConfigResource::BrokerDefault, MIN_INSYNC_REPLICAS.name(), all)).as_slice());
            let number = ConfigLayers::new(&configs, &file, ME).inherited(MIN_INSYNC_REPLICAS.definition());
            assert_eq!(min_isr(Some(&number), 3), configs.min_insync_replicas("t", 3), "{all:?}");
        }
    }
}
