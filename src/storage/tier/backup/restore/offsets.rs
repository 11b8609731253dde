//! Decides the offsets from which restored groups go on.

use super::partitions::topics;
use crate::backup::checkpoint::contents::{Contents, SavedTopic};
use crate::backup::checkpoint::offsets::{OffsetsIndex, PartitionOffset, TopicOffsets};
use highwater_ids::*;
use std::collections::BTreeMap;

/// Returns the groups' offsets, moved into the restored partitions. An offset outside of them would skip records.
pub fn capped_offsets(contents: &Contents) -> Vec<TopicOffsets> {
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
    use crate::backup::checkpoint::contents::SavedPartition;
    use highwater_metadata::image::tiers::{TierSummary, TieredPartition};

    fn contents() -> Contents {
        let stored = Some(TierSummary { end: Offset(70), ..TierSummary::default() });
        let tiered = Some(TieredPartition { start: Offset(10), revision: 3, stored });
        let partitions = vec![SavedPartition { replica_count: 3, leader_epoch: LeaderEpoch(4), tiered }; 2];
        let (id, name) = (TopicId(uuid::Uuid::max()), "orders".to_string());
        let topic = SavedTopic { id, name, configs: BTreeMap::new(), is_mirror: false, partitions };
        Contents { topics: vec![topic], ..Contents::default() }
    }

    #[test]
    fn newest_offsets_reach_a_topic_that_spans_two_pages() {
        let page = |partition, offset| {
            let partitions = vec![PartitionOffset { partition, offset, metadata: String::new() }].into();
            TopicOffsets { group: "g".into(), topic: "orders".into(), partitions }
        };
        let mut contents = Contents { offsets: [(0, vec![page(0, 1), page(1, 2)])].into(), ..contents() };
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
        assert_eq!(capped_offsets(&Contents { offsets: saved, ..contents() }), [of("orders", &[20, 70])]);
    }
}
