//! Keeps retention and compaction from deleting records by configs that may be outdated.

use super::registry::PartitionRegistry;
use highwater_config::topic::TopicConfig;
use highwater_log::disk::folder_set::member::FolderState;
use highwater_metadata::image::Image;
use highwater_metadata::image::hold::HoldPart;

/// Returns the configs that the replicas of a topic obey. A held topic has no cleanup policy. Its local retention goes
/// on, because that removes only records that the bucket has.
pub(super) fn obeyed(image: &Image, topic: &str, config: TopicConfig) -> TopicConfig {
    match image.topic_ids.get(topic).is_some_and(|id| image.holds(HoldPart::Topic(*id))) {
        true => TopicConfig { delete: false, compact: false, ..config },
        false => config,
    }
}

/// Tells whether this node may delete by its configs. Without a quorum it may miss a longer retention, and then become
/// the only survivor. A node with a full disk still deletes, because the quorum may need its space to return.
pub(super) fn trusts_configs(registry: &PartitionRegistry) -> bool {
    let is_current = registry.node.is_caught_up(&registry.node.image.load()) && registry.quorum.stale_ms().is_none();
    is_current || registry.folders.statuses().iter().any(|folder| folder.state == FolderState::Full)
}
