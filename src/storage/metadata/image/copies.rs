//! Tells whether records would outlast an unclean election or a restore.

use super::root::Image;
use highwater_ids::{Offset, TopicPartition};

/// How long a schedule stands in for the backup of a target without retention. This is Kafka's default retention.
pub const ONLY_BACKUP_MS_MAX: i64 = 7 * 24 * 3_600_000;

impl Image {
    /// Whether every copy from which the partition may go on has the records below `end`: all replicas, and the bucket
    /// if the topic uploads. The records must have been committed before this image.
    pub fn is_in_all_copies(&self, id: TopicPartition, end: Offset) -> bool {
        let Some((topic, state)) = self.topic(id.topic).zip(self.partition(id)) else { return true };
        let is_uploaded = self.tiers.partitions.get(&id).is_some_and(|entry| entry.covered_end() >= end);
        state.leader.is_some()
            && state.isr.len() == state.replicas.len()
            && (is_uploaded || !self.configs.is_uploading(&topic.name))
    }
}
