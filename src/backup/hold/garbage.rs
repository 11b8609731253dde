//! Finds the checkpoints that the hold keeps, and the records that only they lead to.

use crate::cluster::TierCluster;
use highwater_admin_context::progress::refused;
use highwater_ids::TopicPartition;
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_proto::admin::HoldReport;
use highwater_tier::checkpoint::contents::SavedTopic;
use highwater_tier::checkpoint::error::CheckpointError;
use highwater_tier::checkpoint::storage;
use std::collections::BTreeSet;
use std::time::Duration;
use tonic::Status;

pub(super) async fn describe(cluster: &TierCluster, image: &Image, wait: Duration) -> HoldReport {
    if image.tiers.bucket.ownership != Ownership::Owned {
        return HoldReport::default();
    }
    let read = tokio::time::timeout(wait, read(cluster, image)).await;
    read.unwrap_or_else(|_| Err(refused("the store does not respond"))).unwrap_or_else(|status| HoldReport {
        unknown: vec![format!("the older checkpoints cannot be read: {}", status.message())],
        ..HoldReport::default()
    })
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
        let present = image.tiers.partitions.get(&TopicPartition::new(saved.id, number)).copied().unwrap_or_default();
        let went_on = restored.map_or(Some(present), |it| it.partitions.get(place)?.tiered).unwrap_or_default();
        old.start < present.start || old.end() > present.end().min(went_on.end())
    })
}
