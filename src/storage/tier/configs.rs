//! Decides which configs a topic may have for its tiering.

use crate::bucket::error::BucketError;
use highwater_config::broker::BrokerConfigs;
use highwater_config::key::{Key, Topic};
use highwater_config::topic_tiering::{self, COPY_DISABLE, DELETE_ON_DISABLE, ENABLE};
use highwater_config::{tier, topic};
use highwater_ids::TopicPartition;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::intent::IntentError;

/// The settings of the controller's own node that the checks need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TierDefaults {
    has_bucket: bool,
    retention_ms: i64,
    retention_bytes: i64,
}

impl TierDefaults {
    pub const WITHOUT_BUCKET: TierDefaults = TierDefaults { has_bucket: false, retention_ms: -1, retention_bytes: -1 };

    pub fn of(given: &BrokerConfigs) -> TierDefaults {
        TierDefaults {
            has_bucket: !given.text(tier::URL).is_empty(),
            retention_ms: given.inherited(topic::RETENTION_MS),
            retention_bytes: given.inherited(topic::RETENTION_BYTES),
        }
    }
}

/// Checks the configs that a new or changed topic would have. `own` returns a value that the topic sets itself.
pub fn check_configs<'a>(
    image: &Image,
    defaults: TierDefaults,
    name: &str,
    own: impl Fn(&str) -> Option<&'a str>,
) -> Result<(), IntentError> {
    let refuse = |reason: String| Err(IntentError::InvalidConfig(reason));
    let is_set = |key: Key<bool, Topic>| key.stored_or_default(&own);
    let was_tiered = image.configs.is_tiered(name);
    let is_compacted = topic::CLEANUP_POLICY.stored(&own).is_some_and(|policy| policy.contains("compact"));
    if !is_set(ENABLE) {
        if was_tiered && !is_set(DELETE_ON_DISABLE) {
            let keys = if is_compacted { ", and so every key that was not written again" } else { "" };
            return refuse(format!(
                "turning {ENABLE} off deletes the records in the bucket{}{keys}. `highwater tier disable {name}` \
                 brings them back to the disks first. To give up those that the disks lack, set \
                 {DELETE_ON_DISABLE}=true",
                stored_offsets(image, name)
            ));
        }
        return Ok(());
    }
    if is_compacted && is_set(COPY_DISABLE) {
        return refuse(format!(
            "a tiered topic is compacted in the bucket, so with {COPY_DISABLE}=true it would grow without bound"
        ));
    }
    if !was_tiered {
        if !defaults.has_bucket {
            return refuse(format!("{ENABLE} needs a bucket: set {} on all nodes, and restart them", tier::URL));
        }
        if is_internal(name) {
            return refuse(format!("the internal topic {name} cannot be tiered"));
        }
        if let Ownership::Foreign { owner } = image.tiers.bucket.ownership {
            return refuse(BucketError::Foreign(owner).to_string());
        }
    }
    let all_brokers = image.configs.own(&ConfigResource::BrokerDefault);
    let of_file = [(topic::RETENTION_MS, defaults.retention_ms), (topic::RETENTION_BYTES, defaults.retention_bytes)];
    let retentions = of_file.map(|(key, of_file)| {
        let inherited = key.stored(|_| all_brokers(key.definition().broker_name()));
        (key, key.stored(&own).or(inherited).unwrap_or(of_file))
    });
    topic_tiering::validate(retentions, own).or_else(|error| refuse(error.to_string()))
}

/// Returns words such as " (offsets 0 to 99 of partition 0)", or none if the bucket has no records of the topic.
fn stored_offsets(image: &Image, name: &str) -> String {
    let Some(topic) = image.topic_by_name(name) else { return String::new() };
    let all = TopicPartition::new(topic.id, 0)..=TopicPartition::new(topic.id, i32::MAX);
    let mut stored = image.tiers.partitions.range(all).filter(|(_, entry)| entry.has_records());
    let Some((id, entry)) = stored.next() else { return String::new() };
    let others = match stored.count() {
        0 => String::new(),
        count => format!(", and records of {count} more"),
    };
    format!(" (offsets {} to {} of partition {}{others})", entry.start, entry.end() + -1, id.partition)
}
