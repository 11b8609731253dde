//! Plans the changes that rebuild a checkpoint in a new cluster. Each may be repeated, so an interrupted restore can run
//! again from its beginning.

use crate::adoption::partitions::{REVISION_DISTANCE, last_epoch, with_raised_revision};
use crate::placement::{self, PlacementError};
use highwater_ids::*;
use highwater_metadata::bucket_change::{RestoredPartition, RestoredPartitions};
use highwater_metadata::image::Image;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_tier::checkpoint::contents::{Contents, SavedPartition, SavedTopic};
use highwater_tier::checkpoint::offsets::{OffsetsIndex, PartitionOffset, TopicOffsets};
use std::collections::BTreeMap;
use std::ops::Range;

/// Clients ignore metadata with a lower leader epoch than one that they have seen, and the old cluster may have held
/// elections after its last checkpoint.
const EPOCH_DISTANCE: i32 = 10_000;
/// With a hundred replicas each, these still fit into one command.
const PARTITIONS_PER_COMMAND: usize = 250;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreRefusal {
    #[error(
        "this cluster has used a bucket before. If a restore was interrupted here, that restore is complete. Otherwise \
         restore into a new cluster with empty data directories, or a single topic with --topic"
    )]
    NotNew,
    #[error("this cluster has begun a restore {0}; repeat that, or begin again with empty data directories")]
    BegunOtherwise(String),
    #[error("another cluster took over the bucket during this restore; begin again with empty data directories")]
    Overtaken,
    #[error(
        "topic {0} exists in this cluster and in the checkpoint; stop its clients, save its records, and delete it here first"
    )]
    TopicExists(String),
    #[error("cannot place topic {topic}: {source}; start more brokers, or give --max-replicas")]
    Placement { topic: String, source: PlacementError },
}

/// Returns the topics that a restore creates. A mirror without tiered records is left to a new link.
pub fn topics(contents: &Contents) -> impl Iterator<Item = &SavedTopic> {
    contents.topics.iter().filter(|topic| !topic.is_left_to_link())
}

/// Returns the changes that create all partitions that `image` still lacks.
pub fn partitions(
    contents: &Contents,
    image: &Image,
    replicas_max: usize,
) -> Result<Vec<RestoredPartitions>, RestoreRefusal> {
    let (mut changes, mut loads) = (Vec::new(), placement::count_loads(image));
    for (seed, topic) in (0..).zip(topics(contents)) {
        if image.topic_ids.get(&topic.name).is_some_and(|id| *id != topic.id) {
            return Err(RestoreRefusal::TopicExists(topic.name.clone()));
        }
        let mut first = image.topic(topic.id).map_or(0, |restored| restored.partitions.len());
        let missing = topic.partitions.get(first..).unwrap_or_default();
        let alike = missing.chunk_by(|a, b| a.replica_count == b.replica_count);
        for saved in alike.flat_map(|run| run.chunks(PARTITIONS_PER_COMMAND)) {
            let replica_count = saved[0].replica_count.min(replicas_max).max(1);
            let placed = placement::place(&placement::candidates(image, &loads), saved.len(), replica_count, seed)
                .map_err(|source| RestoreRefusal::Placement { topic: topic.name.clone(), source })?;
            placed.iter().for_each(|replicas| placement::add_replicas(&mut loads, replicas));
            changes.push(RestoredPartitions {
                topic: topic.id,
                name: topic.name.clone(),
                configs: if first == 0 { topic.configs.clone() } else { BTreeMap::new() },
                first,
                partitions: saved.iter().zip(placed).map(|(saved, replicas)| restored(saved, replicas)).collect(),
            });
            first += saved.len();
        }
    }
    Ok(changes)
}

fn restored(saved: &SavedPartition, replicas: Vec<BrokerId>) -> RestoredPartition {
    let leader_epoch = LeaderEpoch(last_epoch(saved).0.saturating_add(EPOCH_DISTANCE));
    RestoredPartition { replicas, leader_epoch, tiered: saved.tiered.map(with_raised_revision) }
}

/// Returns the revisions that the restore of `saved` skips. The old cluster may have written other records in them.
pub fn abandoned_revisions(saved: TieredPartition) -> Range<u64> {
    saved.revision.saturating_add(1)..saved.revision.saturating_add(REVISION_DISTANCE + 1)
}

/// Returns the groups' offsets, moved into the restored partitions. An offset outside of them would skip records.
pub fn offsets(contents: &Contents) -> Vec<TopicOffsets> {
    let by_name: BTreeMap<&str, &SavedTopic> = topics(contents).map(|topic| (topic.name.as_str(), topic)).collect();
    let capped = contents.offsets.values().flatten().filter_map(|saved| {
        let topic = by_name.get(saved.topic.as_str())?;
        let partitions = saved.partitions.iter().filter_map(|committed| {
            let partition = topic.partitions.get(usize::try_from(committed.partition).ok()?)?;
            let tiered = partition.tiered.unwrap_or_default();
            // A negative offset stands for none.
            let offset = Offset(committed.offset);
            let offset = if offset < Offset::ZERO { offset } else { offset.max(tiered.start) };
            Some(PartitionOffset { offset: offset.min(tiered.covered_end()).0, ..committed })
        });
        Some(TopicOffsets { group: saved.group.clone(), topic: saved.topic.clone(), partitions: partitions.collect() })
    });
    capped.filter(|offsets| !offsets.partitions.is_empty()).collect()
}

/// Replaces the offsets of `contents` by newer ones.
pub fn use_newest_offsets(contents: &mut Contents, newest: &[TopicOffsets]) {
    let newest = OffsetsIndex::of(newest);
    for saved in contents.offsets.values_mut().flatten() {
        let mut newer = newest.matching(saved);
        saved.partitions = saved.partitions.iter().map(|old| newer.remove(&old.partition).unwrap_or(old)).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::image_with;
    use highwater_metadata::bucket_change::BucketChange;
    use highwater_metadata::command::{Answer, Command};
    use highwater_metadata::image::tiers::TierSummary;
    use highwater_metadata::raft::types::{COMMAND_BYTES_MAX, encode};
    use uuid::Uuid;

    fn contents(partition_count: usize) -> Contents {
        let stored = Some(TierSummary { end: Offset(70), last_epoch: LeaderEpoch(5), ..TierSummary::default() });
        let tiered = Some(TieredPartition { start: Offset(10), revision: 3, stored });
        let partitions =
            vec![SavedPartition { replica_count: 3, leader_epoch: LeaderEpoch(4), tiered }; partition_count];
        let (id, name) = (TopicId(Uuid::max()), "orders".to_string());
        let topic = SavedTopic { id, name, configs: BTreeMap::new(), is_mirror: false, partitions };
        Contents { topics: vec![topic], ..Contents::default() }
    }

    fn apply(image: &mut Image, change: BucketChange) {
        let command = Command::ChangeBucket(change);
        encode(&command, COMMAND_BYTES_MAX).unwrap();
        assert_eq!(image.apply(RaftIndex(image.index.0 + 1), &command).answer, Answer::Done);
    }

    #[test]
    fn a_large_topic_returns_in_small_commands_despite_an_interruption() {
        let (contents, mut image) = (contents(6_000), image_with(&[1, 2]));
        assert!(matches!(partitions(&contents, &image, usize::MAX), Err(RestoreRefusal::Placement { .. })));
        apply(&mut image, BucketChange::BeginRestore { store_id: Uuid::max(), writer: Uuid::max() });
        let first = partitions(&contents, &image, 2).unwrap().remove(0);
        apply(&mut image, BucketChange::RestorePartitions(first.clone()));
        for change in partitions(&contents, &image, 2).unwrap().into_iter().chain([first]) {
            apply(&mut image, BucketChange::RestorePartitions(change));
        }
        let last = TopicPartition::new(contents.topics[0].id, 5_999);
        assert_eq!(image.partition(last).map(|last| last.leader_epoch), Some(LeaderEpoch(10_005)));
        assert_eq!((image.tiers.partitions.len(), image.tiers.partitions[&last].revision), (6_000, 1_000_003));
        assert_eq!(partitions(&contents, &image, 2), Ok(Vec::new()));
    }

    #[test]
    fn replicas_that_are_away_during_a_restore_may_lead_from_level_six_on() {
        for (level, eligible) in [(5, 0), (6, 2)] {
            let (contents, mut image) = (contents(1), image_with(&[1, 2, 3]));
            image.features.insert(highwater_metadata::levels::LEVEL_FEATURE.into(), level);
            apply(&mut image, BucketChange::BeginRestore { store_id: Uuid::max(), writer: Uuid::max() });
            let change = partitions(&contents, &image, 3).unwrap().remove(0);
            for away in [2, 3] {
                image.brokers.get_mut(&BrokerId(away)).unwrap().fenced = true;
            }
            apply(&mut image, BucketChange::RestorePartitions(change));
            assert_eq!(image.partition_by_name("orders", 0).unwrap().elr.len(), eligible);
        }
    }

    #[test]
    fn newest_offsets_reach_a_topic_that_spans_two_pages() {
        let page = |partition, offset| {
            let partitions = vec![PartitionOffset { partition, offset, metadata: String::new() }].into();
            TopicOffsets { group: "g".into(), topic: "orders".into(), partitions }
        };
        let mut contents = Contents { offsets: [(0, vec![page(0, 1), page(1, 2)])].into(), ..contents(2) };
        use_newest_offsets(&mut contents, &[page(1, 9)]);
        assert_eq!(contents.offsets[&0], [page(0, 1), page(1, 9)]);
    }

    #[test]
    fn offsets_are_capped_at_the_tiered_ends() {
        let of = |topic: &str, offsets: &[i64]| {
            let partitions = (0..).zip(offsets).map(|(partition, offset)| PartitionOffset {
                partition,
                offset: *offset,
                metadata: "kept".into(),
            });
            TopicOffsets { group: "g".into(), topic: topic.into(), partitions: partitions.collect() }
        };
        let saved = [(0, vec![of("orders", &[20, 99, 5]), of("deleted", &[1])])].into();
        assert_eq!(offsets(&Contents { offsets: saved, ..contents(2) }), [of("orders", &[20, 70])]);
    }
}
