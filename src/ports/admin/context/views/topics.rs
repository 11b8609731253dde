//! Topics as operators see them.

use highwater_group::topic::is_internal;
use highwater_ids::TopicPartition;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::{Partition, Topic};
use highwater_proto::admin::TopicSummary;

pub(crate) fn summary(topic: &Topic, image: &Image) -> TopicSummary {
    let count = |wanted: fn(&Partition) -> bool| number(topic.partitions.iter().filter(|p| wanted(p)).count());
    TopicSummary {
        name: topic.name.clone(),
        id: topic.id.to_string(),
        internal: is_internal(&topic.name),
        partitions: number(topic.partitions.len()),
        replication_factor: number(topic.partitions.front().map_or(0, |partition| partition.replicas.len())),
        without_leader: count(|partition| partition.leader.is_none()),
        under_replicated: count(Partition::is_under_replicated),
        remote_bytes: remote_bytes(topic, image, 0..=i32::MAX),
    }
}

/// Returns the size of these partitions in the bucket, or `None` if the topic is not tiered.
pub(crate) fn remote_bytes(topic: &Topic, image: &Image, numbers: std::ops::RangeInclusive<i32>) -> Option<u64> {
    let ids = TopicPartition::new(topic.id, *numbers.start())..=TopicPartition::new(topic.id, *numbers.end());
    let is_tiered = !image.tiers.is_unused() && image.configs.is_tiered(&topic.name);
    is_tiered.then(|| image.tiers.partitions.range(ids).map(|(_, entry)| entry.bytes()).sum())
}
pub(crate) fn number(count: usize) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}
