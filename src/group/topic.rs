//! The cluster's internal topics. Creates `__consumer_offsets` when it is first needed.

use super::runtime::GroupRuntime;
use highwater_config::topic::SEGMENT_BYTES;
use highwater_metadata::group_partition::OFFSETS_TOPIC;
use highwater_metadata::internal_topic::InternalTopic;

pub use highwater_metadata::group_partition::is_internal;

impl GroupRuntime {
    pub(crate) async fn create_offsets_topic(&self) {
        let topic = InternalTopic {
            name: OFFSETS_TOPIC,
            partitions: self.settings.topic_partitions,
            replication_factor: self.settings.topic_replication_factor,
            configs: vec![(SEGMENT_BYTES.name(), self.settings.topic_segment_bytes.to_string())],
        };
        self.topic_creator.create(&topic, &self.image()).await;
    }
}
