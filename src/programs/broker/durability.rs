//! Warns of directories in which a sync makes nothing durable.

use highwater_config::node::NodeConfig;
use highwater_config::topic::{DURABILITY, PAGE_CACHE};
use highwater_log::disk::folder_set::FolderSet;
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_platform::disk::file_system::volatile_kind;

/// Logs a warning for each such directory that holds the metadata or synced topics, or will get new synced topics.
pub(crate) fn warn_of_volatile_directories(config: &NodeConfig, image: &Image, folders: &FolderSet) {
    if let Some(file_system) = volatile_kind(&config.data_dir) {
        logging::warn!(
            directory = %config.data_dir.display(), file_system,
            "a sync does nothing here, so a power cut loses this node's metadata; put data_dir on ext4 or XFS"
        );
    }
    let layers = ConfigLayers::new(&image.configs, &config.kafka, config.node_id);
    let are_new_topics_synced = layers.inherited(DURABILITY.definition()) != PAGE_CACHE;
    for (number, member) in folders.members().iter().enumerate().filter(|_| config.is_broker) {
        let Some(file_system) = volatile_kind(&member.path) else { continue };
        let replicas = image.partitions_on(config.node_id).filter(|id| folders.number_of(*id) == Some(number));
        let mut topics = replicas.filter_map(|id| image.topics.get(&id.topic));
        if are_new_topics_synced || topics.any(|topic| !image.configs.is_page_cache(&topic.name)) {
            logging::warn!(
                directory = %member.path.display(), file_system,
                "a sync does nothing here, so a power cut loses acknowledged records of synced topics; \
                 put this log directory on ext4 or XFS"
            );
        }
    }
}
