//! Finds the checkpoints that the hold keeps, and the records that only they lead to.

use crate::context::progress::refused;
use crate::tier::cluster::TierCluster;
use crate::tier::local::LocalTier;
use highwater_budget::{Lease, Share, pool};
use highwater_ids::{Offset, TopicId, TopicPartition};
use highwater_metadata::history::Position;
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_proto::admin::HoldReport;
use highwater_tier::backup::checkpoint::contents::SavedTopic;
use highwater_tier::backup::checkpoint::error::CheckpointError;
use highwater_tier::backup::checkpoint::storage::{self, Listed};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tonic::Status;

/// The memory of one partition or topic in [`SavedRecords`], without the name. A tree's nodes may be half empty.
const ENTRY_BYTES: usize = 2 * size_of::<(TopicPartition, Offset, Position)>();

/// The reading of the older checkpoints. They never change, so it outlasts a report, and serves the later ones.
#[derive(Default)]
pub(super) struct CheckpointScan {
    older: Vec<Listed>,
    /// Has at most one task, which reads one checkpoint at a time.
    task: JoinSet<Result<SavedRecords, Status>>,
    records: SavedRecords,
}

/// The records of all older checkpoints. Bound: one entry for each of their tiered partitions and topics.
#[derive(Default)]
struct SavedRecords {
    names: BTreeMap<TopicId, String>,
    /// The lowest start, and the highest end with the oldest epoch.
    spans: BTreeMap<TopicPartition, (Offset, Position)>,
    /// The topics with records outside of the checkpoint from which the cluster went on.
    abandoned: BTreeSet<TopicId>,
    name_bytes: usize,
    memory: Option<Lease>,
}

pub(super) async fn describe(
    cluster: &TierCluster,
    scan: &Mutex<CheckpointScan>,
    image: &Image,
    wait: Duration,
) -> HoldReport {
    const SLOW: &str = "the bucket has not delivered them all yet, so repeat the command at this node later";
    if image.tiers.bucket.ownership != Ownership::Owned {
        return without_bucket(image);
    }
    let read = tokio::time::timeout(wait, report(cluster, scan, image)).await;
    read.unwrap_or_else(|_| Err(refused(SLOW))).unwrap_or_else(|status| HoldReport {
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

async fn report(cluster: &TierCluster, scan: &Mutex<CheckpointScan>, image: &Image) -> Result<HoldReport, Status> {
    let (bucket, inherited) = (cluster.local.bucket()?, image.tiers.bucket.inherited_checkpoint);
    let mut older = storage::list(bucket).await.map_err(refused)?;
    older.retain(|listed| listed.number <= inherited);
    let mut scan = scan.lock().await;
    scan.complete(&older, read(cluster.local.clone(), older.clone(), inherited)).await?;
    let topics_with_garbage = scan.records.topics_with_garbage(image);
    Ok(HoldReport { older_checkpoints: older.len() as u64, topics_with_garbage, ..HoldReport::default() })
}

async fn read(local: LocalTier, older: Vec<Listed>, inherited: u64) -> Result<SavedRecords, Status> {
    let bucket = local.bucket()?;
    let (mut records, mut restored) = (SavedRecords::default(), Vec::new());
    for Listed { number, .. } in older.into_iter().rev() {
        let checkpoint = match storage::read(bucket, number).await {
            Err(CheckpointError::Damaged(_)) => continue,
            read => read.map_err(refused)?,
        };
        for topic in &checkpoint.contents.topics {
            let as_restored = restored.binary_search_by_key(&topic.id, |it: &SavedTopic| it.id).ok();
            records.add(topic, as_restored.map(|at| &restored[at]));
        }
        if number == inherited {
            restored = checkpoint.contents.topics;
        }
    }
    Ok(records)
}

impl CheckpointScan {
    /// Waits for the records of `older`. Starts `reading` only if the checkpoints have changed, or after an error.
    async fn complete(
        &mut self,
        older: &[Listed],
        reading: impl Future<Output = Result<SavedRecords, Status>> + Send + 'static,
    ) -> Result<(), Status> {
        if self.older != older {
            *self = CheckpointScan { older: older.to_vec(), ..CheckpointScan::default() };
            self.task.spawn(reading);
        }
        if let Some(joined) = self.task.join_next().await {
            self.records = joined.map_err(refused).flatten().inspect_err(|_| self.older.clear())?;
        }
        Ok(())
    }
}

impl SavedRecords {
    fn add(&mut self, saved: &SavedTopic, restored: Option<&SavedTopic>) {
        for (number, (place, partition)) in (0..).zip(saved.partitions.iter().enumerate()) {
            let Some(old) = partition.tiered.filter(|old| old.has_records()) else { continue };
            self.names.entry(saved.id).or_insert_with(|| {
                self.name_bytes += saved.name.len();
                saved.name.clone()
            });
            let id = TopicPartition::new(saved.id, number);
            let last = Position { partition: id, epoch: partition.leader_epoch, offset: old.end() };
            let (start, end) = self.spans.entry(id).or_insert((old.start, last));
            *start = old.start.min(*start);
            (end.epoch, end.offset) = (end.epoch.min(last.epoch), end.offset.max(last.offset));
            let went_on = restored.map(|it| it.partitions.get(place).and_then(|it| it.tiered).unwrap_or_default());
            if went_on.is_some_and(|it| old.start < it.start || old.end() > it.end()) {
                self.abandoned.insert(saved.id);
            }
        }
        // A refusal would keep the operator from seeing the deletions.
        let bytes = (self.spans.len() + self.names.len()) * ENTRY_BYTES + self.name_bytes;
        self.memory.get_or_insert_with(|| pool(Share::Admin).charge(0)).resize(bytes);
    }

    /// Returns the topics with records below the cluster's log starts, or above the ends at which the cluster went on.
    fn topics_with_garbage(&self, image: &Image) -> Vec<String> {
        let mut topics = BTreeSet::<String>::new();
        for (id, &(start, end)) in &self.spans {
            let present = image.tiers.partitions.get(id).copied().unwrap_or_default();
            if start < present.start || end.offset > kept_end(image, present, end) || self.abandoned.contains(&id.topic)
            {
                topics.extend(self.names.get(&id.topic).cloned());
            }
        }
        Vec::from_iter(topics)
    }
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
    use futures::FutureExt;
    use highwater_ids::{BrokerId, LeaderEpoch};
    use highwater_metadata::image::tiers::TierSummary;
    use highwater_tier::backup::checkpoint::contents::SavedPartition;

    #[tokio::test]
    async fn a_reading_outlasts_its_report_and_meets_the_present_image() {
        let stored = Some(TierSummary { end: Offset(10), segments: 1, ..TierSummary::default() });
        let (id, entry) = (TopicId::default(), TieredPartition { start: Offset::ZERO, revision: 1, stored });
        let partitions = vec![SavedPartition { replica_count: 1, leader_epoch: LeaderEpoch(0), tiered: Some(entry) }];
        let mut records = SavedRecords::default();
        records.add(&SavedTopic { id, name: "t".into(), configs: BTreeMap::new(), is_mirror: false, partitions }, None);
        assert_eq!(records.memory.as_ref().map(Lease::bytes), Some(2 * ENTRY_BYTES + 1));

        let (mut scan, older) = (CheckpointScan::default(), [Listed { number: 1, modified_ms: 0 }]);
        let failing = || async { Err::<SavedRecords, Status>(refused("the bucket is down")) };
        assert!(scan.complete(&older, failing()).await.is_err());
        assert!(scan.complete(&older, async move { Ok(records) }).now_or_never().is_none(), "the report gives up");
        for (start, topics) in [(0, 0), (5, 1)] {
            let mut image = Image::default();
            image
                .tiers
                .partitions
                .insert(TopicPartition::new(id, 0), TieredPartition { start: Offset(start), ..entry });
            scan.complete(&older, failing()).await.unwrap();
            assert_eq!(scan.records.topics_with_garbage(&image).len(), topics);
        }
        assert!(scan.complete(&[Listed { number: 2, modified_ms: 0 }], failing()).await.is_err());
    }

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
