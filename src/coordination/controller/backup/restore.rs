//! Places the partitions of a checkpoint on this cluster's brokers. Each change may be repeated, so an interrupted
//! restore can run again from its beginning.

use crate::placement;
use highwater_metadata::bucket_change::RestoredPartitions;
use highwater_metadata::image::Image;
use highwater_tier::backup::checkpoint::contents::Contents;
use highwater_tier::backup::restore::error::RestoreRefusal;
use highwater_tier::backup::restore::partitions::{restored, topics};
use std::collections::BTreeMap;

/// With a hundred replicas each, these still fit into one command.
const PARTITIONS_PER_COMMAND: usize = 250;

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
                .map_err(|error| RestoreRefusal::Placement { topic: topic.name.clone(), reason: error.to_string() })?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::image_with;
    use highwater_ids::*;
    use highwater_metadata::bucket_change::BucketChange;
    use highwater_metadata::command::{Answer, Command};
    use highwater_metadata::image::tiers::{TierSummary, TieredPartition};
    use highwater_metadata::raft::types::{COMMAND_BYTES_MAX, encode};
    use highwater_tier::backup::checkpoint::contents::{SavedPartition, SavedTopic};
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
        apply(&mut image, BucketChange::BeginRestore { bucket_id: Uuid::max(), writer: Uuid::max() });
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
            apply(&mut image, BucketChange::BeginRestore { bucket_id: Uuid::max(), writer: Uuid::max() });
            let change = partitions(&contents, &image, 3).unwrap().remove(0);
            for away in [2, 3] {
                image.brokers.get_mut(&BrokerId(away)).unwrap().fenced = true;
            }
            apply(&mut image, BucketChange::RestorePartitions(change));
            assert_eq!(image.partition_by_name("orders", 0).unwrap().elr.len(), eligible);
        }
    }
}
