//! Copies the members of groups from the image to `__consumer_offsets`, and writes a tombstone for a removed group.
//!
//! ```text
//! a group changes, or its partition is loaded ─→ due ─→ compared with the log's last record ─→ append
//! ```
//!
//! No request waits for these records, and nothing is restored from them. If one is lost with its leader, the next
//! coordinator finds the difference and writes it again.

use super::group_record;
use super::loaded::Published;
use crate::error::GroupError;
use crate::offsets_partition::OffsetsPartition;
use crate::runtime::GroupRuntime;
use highwater_metadata::raft::types::digest;
use highwater_platform::{clock, threads};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;

/// The pause between two passes. The many steps of a rebalance share a record.
const PAUSE: Duration = Duration::from_secs(1);
/// The groups of one partition in one pass, so that commits do not wait behind thousands of records.
const GROUPS_PER_PASS_MAX: usize = 200;

impl GroupRuntime {
    /// Writes the records that are due, until the coordinator is gone.
    pub(crate) async fn run_publisher(runtime: Weak<GroupRuntime>, wake: Arc<Notify>) {
        loop {
            wake.notified().await;
            let Some(runtime) = runtime.upgrade() else { return };
            let pass = move || runtime.partitions().iter().for_each(|partition| runtime.publish_due(partition));
            if threads::spawn_blocking(pass).await.is_err() {
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Asks the publisher to look at a group.
    pub(crate) fn publish_later(&self, partition: &OffsetsPartition, group: String) {
        partition.unpublished.lock().insert(group);
        self.wake_publisher.notify_one();
    }

    /// Asks the publisher to look at all groups that exist, or that the log shows.
    pub(crate) fn publish_all_later(&self, partition: &OffsetsPartition) {
        let mut groups: Vec<String> = partition.published.lock().keys().cloned().collect();
        groups.extend(partition.groups().unwrap_or_default().iter().map(|handle| handle.group.clone()));
        partition.unpublished.lock().append(&mut groups.into_iter().collect());
        self.wake_publisher.notify_one();
    }

    /// Writes a group's tombstone at once, so that it lies before the commits of a new group with this name.
    pub(crate) fn publish_removal(&self, partition: &OffsetsPartition, group: &str) {
        if append(partition, group, None).is_err() {
            partition.published.lock().insert(group.to_string(), Published::Removed);
            self.publish_later(partition, group.to_string());
        }
    }

    fn publish_due(&self, partition: &OffsetsPartition) {
        let mut written = 0;
        // Groups that need no record do not count, or the names of removed groups could pile up.
        while written < GROUPS_PER_PASS_MAX {
            let Some(group) = partition.unpublished.lock().pop_first() else { return };
            match self.publish(partition, &group) {
                Ok(is_written) => written += usize::from(is_written),
                Err(error) => {
                    logging::debug!(group, %error, "cannot write a group's record; trying again later");
                    return self.publish_later(partition, group);
                }
            }
        }
        self.wake_publisher.notify_one();
    }

    /// Returns whether a record was needed.
    fn publish(&self, partition: &OffsetsPartition, group: &str) -> Result<bool, GroupError> {
        let (exists, image) = (partition.group(group)?.is_some(), self.image());
        let values = match image.groups.groups.get(group).filter(|_| exists) {
            // The last part of the write makes the group due again.
            Some(stored) if !stored.header.is_whole() => return Ok(false),
            // Kafka writes no record for a group that has never had a member.
            Some(stored) if stored.header.protocol_type().is_empty() => Default::default(),
            stored => stored.map(|stored| group_record::encode_values(stored, &image)).unwrap_or_default(),
        };
        let published = partition.published.lock().get(group).copied();
        if values.is_empty() && published.is_some_and(|published| !exists || published != Published::Offsets) {
            return append(partition, group, None).map(|()| true);
        }
        for value in values.into_iter().take_while(|value| published != Some(Published::Record(digest(value)))) {
            match append(partition, group, Some(value)) {
                // The record exceeds the topic's `max.message.bytes`.
                Err(GroupError::OffsetMetadataTooLarge) => {}
                outcome => return outcome.map(|()| true),
            }
        }
        Ok(false)
    }
}

fn append(partition: &OffsetsPartition, group: &str, value: Option<Vec<u8>>) -> Result<(), GroupError> {
    let hash = value.as_ref().map(digest);
    // The lock keeps the map in the order of the log.
    let mut published = partition.published.lock();
    partition.log.append_encoded(partition.epoch, vec![(group_record::encode_key(group), value)], clock::wall_ms())?;
    match hash {
        Some(hash) => published.insert(group.to_string(), Published::Record(hash)),
        None => published.remove(group),
    };
    Ok(())
}
