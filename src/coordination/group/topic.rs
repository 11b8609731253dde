//! The cluster's internal topics. Creates `__consumer_offsets` when it is first needed.

use super::runtime::GroupRuntime;

pub use highwater_metadata::group_partition::is_internal;

impl GroupRuntime {
    pub(crate) async fn create_offsets_topic(&self) {
        self.topic_creator.create(&self.settings.topic, &self.image()).await;
    }
}
