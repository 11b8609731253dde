//! Holds the topic configs that a produce must obey. They are resolved once and kept until a config changes.

use highwater_config::broker::BrokerConfigs;
use highwater_config::schedule::DELAY_MAX;
use highwater_config::schemas::Validation;
use highwater_config::topic::TopicConfig;
use highwater_ids::*;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::image::topics::Topic;
use highwater_metadata::levels::Feature;
use highwater_records::compression::Compression;
use imbl::OrdMap;
use parking_lot::Mutex;
use std::collections::HashMap;

/// The rules for the records of one topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProduceRules {
    /// A compacted topic takes no record without a key.
    pub keys_required: bool,
    /// `None`: batches stay as the producer compressed them.
    pub compression: Option<Compression>,
    /// The level for `compression`; `None` means the codec's usual one.
    pub compression_level: Option<i32>,
    /// `max.message.bytes`.
    pub batch_bytes_max: usize,
    /// Records get the broker's time, so their own timestamps do not matter.
    pub is_append_time: bool,
    /// How far a record's timestamp may lie before and after now.
    pub timestamp_before_max_ms: i64,
    pub timestamp_after_max_ms: i64,
    pub schemas: Validation,
    /// `None` unless this is a schedule topic.
    pub schedule: Option<ScheduleRules>,
}

/// The further rules of a schedule topic. Its records must also fit its target, which cannot refuse them later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScheduleRules {
    pub delay_max_ms: i64,
    pub target_batch_bytes_max: usize,
    /// The rules' `schemas` are those of this topic.
    pub schemas_of: Option<TopicId>,
    /// Every possible leader can read a batch that expands beyond 64 MiB.
    pub takes_large_batches: bool,
}

/// The overrides from which rules were resolved. The rules hold as long as these are the same.
#[derive(Clone, Debug, Default, PartialEq)]
struct Overrides {
    topic: OrdMap<String, String>,
    /// The target of a schedule topic.
    target: Option<(TopicId, OrdMap<String, String>)>,
    broker: OrdMap<String, String>,
    all_brokers: OrdMap<String, String>,
    takes_large_batches: bool,
}

struct Resolved {
    /// Index of the image in which the overrides were last compared. Within one image they cannot differ.
    index: RaftIndex,
    overrides: Overrides,
    rules: ProduceRules,
}

/// The produce rules of each topic. The map holds at most about twice as many topics as exist.
#[derive(Default)]
pub struct TopicRules {
    resolved: Mutex<HashMap<TopicId, Resolved>>,
}

impl TopicRules {
    pub fn of(&self, image: &Image, topic: &Topic, config: &BrokerConfigs, me: BrokerId) -> ProduceRules {
        let mut resolved = self.resolved.lock();
        if let Some(known) = resolved.get_mut(&topic.id) {
            if known.index == image.index {
                return known.rules;
            }
            let overrides = overrides(image, topic, me);
            if known.overrides != overrides {
                known.rules = resolve(image, topic, config, me);
                known.overrides = overrides;
            }
            known.index = image.index;
            return known.rules;
        }
        if resolved.len() > 2 * image.topics.len() + 64 {
            resolved.retain(|id, _| image.topics.contains_key(id));
        }
        let overrides = overrides(image, topic, me);
        let rules = resolve(image, topic, config, me);
        resolved.insert(topic.id, Resolved { index: image.index, overrides, rules });
        rules
    }
}

fn overrides(image: &Image, topic: &Topic, me: BrokerId) -> Overrides {
    Overrides {
        topic: image.configs.of_topic(&topic.name),
        target: target_of(image, topic).map(|target| (target.id, image.configs.of_topic(&target.name))),
        broker: image.configs.of(&ConfigResource::Broker(me)),
        all_brokers: image.configs.of(&ConfigResource::BrokerDefault),
        takes_large_batches: image.allows(Feature::LargeScheduledBatches),
    }
}

fn target_of<'a>(image: &'a Image, topic: &Topic) -> Option<&'a Topic> {
    Some(image.topic_by_name(image.schedule_target(&topic.name)?)?)
}

fn resolve(image: &Image, topic: &Topic, config: &BrokerConfigs, me: BrokerId) -> ProduceRules {
    let layers = ConfigLayers::new(&image.configs, config, me);
    let own = plain_rules(&layers.topic_config(&topic.name));
    if image.schedule_target(&topic.name).is_none() {
        return own;
    }
    // While the target is missing, the records wait for a topic with the same rules as this one.
    let target = target_of(image, topic);
    let of_target = target.map_or(own, |target| plain_rules(&layers.topic_config(&target.name)));
    let schemas_of = target.map(|target| target.id).filter(|_| of_target.schemas.is_on());
    let delay_max_ms = DELAY_MAX.stored_or_default(image.configs.own(&ConfigResource::Topic(topic.name.clone())));
    ProduceRules {
        keys_required: of_target.keys_required,
        schemas: if schemas_of.is_some() { of_target.schemas } else { own.schemas },
        schedule: Some(ScheduleRules {
            delay_max_ms,
            target_batch_bytes_max: of_target.batch_bytes_max,
            schemas_of,
            takes_large_batches: image.allows(Feature::LargeScheduledBatches),
        }),
        ..own
    }
}

fn plain_rules(topic: &TopicConfig) -> ProduceRules {
    ProduceRules {
        keys_required: topic.compact,
        // The value `producer` names no codec and gives `None`.
        compression: Compression::from_name(&topic.compression_type),
        compression_level: topic.compression_level,
        batch_bytes_max: usize::try_from(topic.max_message_bytes).unwrap_or(usize::MAX),
        is_append_time: topic.log_append_time,
        timestamp_before_max_ms: topic.timestamp_before_max_ms,
        timestamp_after_max_ms: topic.timestamp_after_max_ms,
        schemas: topic.schemas,
        schedule: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(image: &mut Image, resource: ConfigResource, name: &str, value: &str) {
        let mut values = image.configs.of(&resource);
        values.insert(name.to_string(), value.to_string());
        image.configs.overrides.insert(resource, values);
        image.index = RaftIndex(image.index.0 + 1);
    }

    #[test]
    fn rules_follow_the_config_and_only_the_config() {
        let (rules, config, me) = (TopicRules::default(), BrokerConfigs::default(), BrokerId(1));
        let mut image = Image::default();
        let topic = Topic { id: TopicId::default(), name: "orders".into(), partitions: Default::default() };
        let plain = ProduceRules {
            schemas: Default::default(),
            schedule: None,
            keys_required: false,
            compression: None,
            compression_level: None,
            batch_bytes_max: 1_048_588,
            is_append_time: false,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
        };
        assert_eq!(rules.of(&image, &topic, &config, me), plain);

        set(&mut image, ConfigResource::Topic("orders".to_string()), "cleanup.policy", "compact,delete");
        let compacted = ProduceRules { keys_required: true, ..plain };
        assert_eq!(rules.of(&image, &topic, &config, me), compacted);

        set(&mut image, ConfigResource::BrokerDefault, "compression.type", "zstd");
        assert_eq!(rules.of(&image, &topic, &config, me).compression, Some(Compression::Zstd));
        set(&mut image, ConfigResource::Broker(me), "compression.type", "lz4");
        assert_eq!(rules.of(&image, &topic, &config, me).compression, Some(Compression::Lz4));
        set(&mut image, ConfigResource::BrokerDefault, "compression.lz4.level", "12");
        set(&mut image, ConfigResource::BrokerDefault, "compression.zstd.level", "1");
        assert_eq!(rules.of(&image, &topic, &config, me).compression_level, Some(12));
        set(&mut image, ConfigResource::Topic("orders".to_string()), "compression.lz4.level", "9");
        assert_eq!(rules.of(&image, &topic, &config, me).compression_level, None, "the usual level");
        set(&mut image, ConfigResource::Topic("orders".to_string()), "compression.type", "producer");
        assert_eq!(rules.of(&image, &topic, &config, me), compacted);
    }
}
