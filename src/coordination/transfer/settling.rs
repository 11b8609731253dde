//! Tells how long a target may still lose the records of a transfer, and whether it deleted them on purpose.

use highwater_config::node::NodeConfig;
use highwater_config::topic::Durability;
use highwater_ids::TopicPartition;
use highwater_metadata::history::Position;
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use std::time::Duration;

/// After this time the image shows the replicas that have missed a record.
const SETTLE_AFTER: Duration = Duration::from_secs(4);
/// After this time the kernel has written a record of a page-cache topic.
const WRITEBACK_AFTER: Duration = Duration::from_secs(60);

/// Whether a purge has deleted the records below `end`. One after a fork may have meant other records.
pub fn is_purged(image: &Image, end: Position) -> bool {
    let purges = image.purges.of(end.partition).iter();
    purges.filter(|purge| purge.epoch >= end.epoch && purge.offset >= end.offset).any(|purge| {
        let mut between = image.forks(end.partition);
        between.retain(|fork| end.epoch < fork.epoch && fork.epoch <= purge.epoch);
        between.iter().all(|fork| fork.offset >= Some(end.offset))
    })
}

pub fn settling_time(image: &Image, node: &NodeConfig, target: TopicPartition) -> Duration {
    let layers = ConfigLayers::new(&image.configs, &node.kafka, node.node_id);
    match image.topic(target.topic).map(|topic| layers.topic_config(&topic.name).durability) {
        Some(Durability::PageCache) => WRITEBACK_AFTER,
        _ => SETTLE_AFTER,
    }
}
