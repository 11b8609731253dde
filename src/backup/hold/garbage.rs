//! Finds the checkpoints that the hold keeps, and the records that only they lead to.

use crate::cluster::TierCluster;
use highwater_admin_context::progress::refused;
use highwater_ids::{Offset, TopicPartition};
use highwater_metadata::history::Position;
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_proto::admin::HoldReport;
use highwater_tier::checkpoint::contents::SavedTopic;
use highwater_tier::checkpoint::error::CheckpointError;
use highwater_tier::checkpoint::storage;
use std::collections::BTreeSet;
use std::time::Duration;
use tonic::Status;

pub(super) async fn describe(cluster: &TierCluster, image: &Image, wait: Duration) -> HoldReport {
    if image.tiers.bucket.ownership != Ownership::Owned {
        return without_bucket(image);
    }
    let read = tokio::time::timeout(wait, read(cluster, image)).await;
    read.unwrap_or_else(|_| Err(refused("the store does not respond"))).unwrap_or_else(|status| HoldReport {
        unknown: vec![format!("the older checkpoints cannot be read: {}", status.message())],
        ..HoldReport::default()
    })
}

/// A cluster that has lost its bucket may claim it later, and then deletes there.
fn without_bucket(image: &Image) -> HoldReport {
    let is_lost = matches!(image.tiers.bucket.ownership, Ownership::Lost { .. });
    let unknown =
        is_lost.then(|| "the deletions in the bucket are not known before `highwater tier claim`".to_string());
    HoldReport { unknown: Vec::from_iter(unknown), ..HoldReport::default() }
}

async fn read(cluster: &TierCluster, image: &Image) -> Result<HoldReport, Status> {
    let bucket = cluster.local.bucket()?;
    let mut older = storage::list(bucket).await.map_err(refused)?;
    older.retain(|listed| listed.number <= image.tiers.bucket.inherited_checkpoint);
    let (mut topics, mut restored) = (BTreeSet::new(), Vec::new());
    for number in older.iter().rev().map(|listed| listed.number) {
        let checkpoint = match storage::read(bucket, number).await {
            Err(CheckpointError::Damaged(_)) => continue,
            read => read.map_err(refused)?,
        };
        for topic in &checkpoint.contents.topics {
            let as_restored = restored.binary_search_by_key(&topic.id, |it: &SavedTopic| it.id).ok();
            if has_other_records(image, topic, as_restored.map(|at| &restored[at])) {
                topics.insert(topic.name.clone());
            }
        }
        if number == image.tiers.bucket.inherited_checkpoint {
            restored = checkpoint.contents.topics;
        }
    }
    let (older_checkpoints, topics_with_garbage) = (older.len() as u64, topics.into_iter().collect());
    Ok(HoldReport { older_checkpoints, topics_with_garbage, ..HoldReport::default() })
}

/// Tells whether `saved` has records below the cluster's log starts, or above the ends at which the cluster went on.
fn has_other_records(image: &Image, saved: &SavedTopic, restored: Option<&SavedTopic>) -> bool {
    (0..).zip(saved.partitions.iter().enumerate()).any(|(number, (place, partition))| {
        let Some(old) = partition.tiered.filter(|old| old.has_records()) else { return false };
        let id = TopicPartition::new(saved.id, number);
        let present = image.tiers.partitions.get(&id).copied().unwrap_or_default();
        let end =
            kept_end(image, present, Position { partition: id, epoch: partition.leader_epoch, offset: old.end() });
        let went_on = restored.map(|it| it.partitions.get(place).and_then(|it| it.tiered).unwrap_or_default());
        old.start < present.start
            || old.end() > end
            || went_on.is_some_and(|it| old.start < it.start || old.end() > it.end())
    })
}

/// Returns the offset up to which the cluster has a checkpoint's records, which end at `saved`.
fn kept_end(image: &Image, present: TieredPartition, saved: Position) -> Offset {
    // The end of tiering has brought the records to the disks.
    let is_turned_off = present.stored.is_none() && present.revision > 0;
    if is_turned_off { image.intact_end(saved).unwrap_or(Offset::ZERO) } else { present.end() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::{BrokerId, LeaderEpoch, TopicId};

    #[test]
    fn the_deletions_in_a_lost_bucket_are_unknown() {
        let mut image = Image::default();
        assert!(without_bucket(&image).unknown.is_empty());
        image.tiers.bucket.ownership = Ownership::Lost { to: image.cluster_id };
        assert_eq!(without_bucket(&image).unknown.len(), 1);
    }

    #[test]
    fn records_that_went_back_to_the_disks_are_kept() {
        let (mut image, topic) = (Image::default(), TopicId::default());
        let saved = Position { partition: TopicPartition::new(topic, 0), epoch: LeaderEpoch(0), offset: Offset(10) };
        let turned_off = TieredPartition { revision: 2, ..TieredPartition::default() };
        assert_eq!(kept_end(&image, turned_off, saved), Offset::ZERO, "the topic is gone");
        image.add_unseen_partition((topic, "t"), vec![BrokerId(1)], LeaderEpoch(0));
        assert_eq!(kept_end(&image, turned_off, saved), Offset(10));
        assert_eq!(kept_end(&image, TieredPartition::default(), saved), Offset::ZERO, "it never had these records");
    }
}
