//! Finds the offsets of former topics, so that tombstones can be written for them.
//!
//! The keys name topics by name only, and a name may pass to another topic. So the id of the topic is kept for each
//! name. When the topic changes, all offsets below the present end of the log belong to the former topic.

use super::committed::{Offsets, Origin};
use super::records::{OffsetKey, OffsetRecord};
use highwater_ids::{Offset, TopicId};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Offsets {
    /// Assigns the loaded offsets to the topics that have these names.
    pub(crate) fn set_topics(&mut self, topics: impl Fn(&str) -> Option<TopicId>) {
        let loaded = std::mem::take(&mut self.origins);
        for name in self.by_topic.keys().chain(self.pending.keys()) {
            let stale_below = loaded.get(name).map_or(Offset::ZERO, |origin| origin.stale_below);
            self.origins.insert(name.clone(), Origin { topic: topics(name), stale_below });
        }
    }

    /// Notes during a load that the record at `at` has the id of a former topic. So have all before it under this name.
    pub(super) fn note_former_topic(&mut self, name: &Arc<str>, at: Offset) {
        self.origins.insert(name.clone(), Origin { topic: None, stale_below: at + 1 });
    }

    /// Returns tombstones for offsets of topics that no longer have their names. If a name has passed to another topic
    /// since the last call, all its offsets below the log's `end` belong to the former topic.
    pub(crate) fn stale_tombstones(
        &mut self,
        group: &str,
        end: impl Fn() -> Offset,
        topics: impl Fn(&str) -> Option<TopicId>,
    ) -> Vec<OffsetRecord> {
        let group: Arc<str> = group.into();
        let names: BTreeSet<Arc<str>> = self.by_topic.keys().chain(self.pending.keys()).cloned().collect();
        names.iter().flat_map(|name| self.stale_tombstones_of(&group, name, topics(name), &end)).collect()
    }

    /// Returns the tombstones that must be appended before a commit for `topic`. They are those of
    /// [`Offsets::stale_tombstones`] for this name.
    pub(crate) fn tombstones_before_commit(
        &mut self,
        group: &Arc<str>,
        name: &Arc<str>,
        topic: Option<TopicId>,
        end: impl Fn() -> Offset,
    ) -> Vec<OffsetRecord> {
        let is_known = self.origins.contains_key(name);
        if is_known && topic.is_some() {
            return self.stale_tombstones_of(group, name, topic, &end);
        }
        // The topic may be deleted already. The next search for stale offsets then writes a tombstone for this commit
        // too.
        self.origins.get_or_insert(name, Origin::of(topic));
        Vec::new()
    }

    fn stale_tombstones_of(
        &mut self,
        group: &Arc<str>,
        name: &Arc<str>,
        topic: Option<TopicId>,
        end: &impl Fn() -> Offset,
    ) -> Vec<OffsetRecord> {
        let origin = self.origins.get_or_insert(name, Origin::of(topic));
        let is_new = origin.topic != topic;
        if is_new {
            *origin = Origin { topic, stale_below: end() };
        }
        let below = origin.below();
        let pending = self.pending.get(name);
        // The first tombstones cover pending commits too, because these belong to the former topic. Later a pending
        // commit may belong to the new topic, and a tombstone would delete it. So its partition is left out until the
        // commit ends.
        let is_deletable = |partition| is_new || pending.is_none_or(|counts| !counts.contains_key(&partition));
        let visible = self.by_topic.get(name).filter(|_| below > Offset(0)).into_iter().flatten();
        let visible = visible.filter(|entry| entry.at < below && is_deletable(entry.partition));
        let visible = visible.map(|entry| entry.partition);
        let pending_partitions = pending.filter(|_| is_new).into_iter().flat_map(|counts| counts.keys().copied());
        let partitions: BTreeSet<i32> = visible.chain(pending_partitions).collect();
        let key = |partition| OffsetKey { group: group.clone(), topic: name.clone(), partition };
        partitions.into_iter().map(|partition| OffsetRecord { key: key(partition), value: None }).collect()
    }

    /// Tells whether any offset belongs to a former topic. An offset counts until its tombstone is replicated.
    pub(crate) fn has_stale(&self) -> bool {
        self.origins.iter().any(|(name, origin)| {
            let below = origin.below();
            let is_on_its_way = self.pending.contains_key(name) && self.in_flight.first().is_some_and(|at| *at < below);
            let mut visible = self.by_topic.get(name).filter(|_| below > Offset(0)).into_iter().flatten();
            is_on_its_way || visible.any(|entry| entry.at < below)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::offsets::requests::Committed;

    fn commit(partition: i32, offset: i64) -> OffsetRecord {
        OffsetRecord {
            key: OffsetKey { group: "g".into(), topic: "t".into(), partition },
            value: Some(Committed { offset, leader_epoch: -1, commit_ms: 1, ..Committed::default() }),
        }
    }

    fn offset(offsets: &Offsets, partition: i32) -> Option<i64> {
        offsets.get("t", partition).map(|c| c.offset)
    }

    const OLD: Option<TopicId> = Some(TopicId(uuid::Uuid::from_u128(1)));
    const NEW: Option<TopicId> = Some(TopicId(uuid::Uuid::from_u128(2)));

    fn stale(offsets: &mut Offsets, end: i64, topic: Option<TopicId>) -> Vec<i32> {
        let tombstones = offsets.stale_tombstones("g", || Offset(end), |_| topic);
        tombstones.iter().map(|record| record.key.partition).collect()
    }

    /// Appends a commit for the topic, after the tombstones that must precede it.
    fn append(offsets: &mut Offsets, at: i64, record: OffsetRecord, topic: Option<TopicId>) -> Vec<OffsetRecord> {
        let mut records = offsets.tombstones_before_commit(&"g".into(), &"t".into(), topic, || Offset(at));
        records.push(record);
        offsets.begin(Offset(at), &records);
        records
    }

    #[test]
    fn offsets_of_a_deleted_topic_are_stale_until_tombstones_are_replicated() {
        let mut offsets = Offsets::default();
        let old = append(&mut offsets, 5, commit(0, 10), OLD);
        offsets.finish(Offset(5), old);
        let late = append(&mut offsets, 6, commit(1, 11), OLD);
        assert_eq!((stale(&mut offsets, 7, OLD), offsets.has_stale()), (vec![], false));
        assert_eq!(stale(&mut offsets, 7, None), [0, 1], "the topic is gone");
        // These tombstones were refused, and another topic has the name now.
        offsets.finish(Offset(6), late);
        assert!(offsets.has_stale());
        let new = append(&mut offsets, 8, commit(0, 20), NEW);
        assert_eq!(new.len(), 3, "two tombstones before the commit");
        offsets.cancel(Offset(8), &new);
        assert_eq!((stale(&mut offsets, 99, NEW), offsets.has_stale()), (vec![0, 1], true), "refused again");
        let new = append(&mut offsets, 11, commit(0, 20), NEW);
        offsets.finish(Offset(11), new);
        assert_eq!((offset(&offsets, 0), offset(&offsets, 1), offsets.has_stale()), (Some(20), None, false));
        assert_eq!(stale(&mut offsets, 99, NEW), [0; 0], "offsets of the new topic stay");
    }

    #[test]
    fn a_late_tombstone_does_not_delete_the_new_topics_commit() {
        let mut offsets = Offsets::default();
        let old = append(&mut offsets, 5, commit(0, 10), OLD);
        offsets.finish(Offset(5), old);
        assert_eq!(stale(&mut offsets, 6, NEW), [0], "refused");
        let new = vec![commit(0, 20)];
        offsets.begin(Offset(6), &new);
        assert_eq!((stale(&mut offsets, 7, NEW), offsets.has_stale()), (vec![], true));
        offsets.finish(Offset(6), new);
        assert_eq!((stale(&mut offsets, 7, NEW), offsets.has_stale()), (vec![], false));
        assert_eq!(offset(&offsets, 0), Some(20));
        offsets.set_topics(|_| OLD);
        assert_eq!(stale(&mut offsets, 9, NEW), [0], "the offsets were loaded before the name passed to the new topic");
    }
}
