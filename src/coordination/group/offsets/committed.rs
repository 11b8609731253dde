//! One group's committed offsets, in memory.
//!
//! A commit is appended first, and is pending until the high watermark has passed it. Then it becomes visible.
//! Invariant: of a partition's replicated commits, the highest one in the log is visible. So commits may end their
//! waits in any order.
//!
//! An offset takes 48 bytes. Topic names are shared (`group/names.rs`), and metadata, which most commits lack, is
//! stored apart.

use super::records::{OffsetKey, OffsetRecord};
use super::requests::{Committed, Stamp};
use crate::share::states::ShareStates;
use crate::small_map::SmallMap;
use highwater_ids::{LeaderEpoch, Offset, ProducerId, TopicId, TopicPartition};
use highwater_metadata::coordinator_memory::Claim;
use highwater_metadata::history::{Continuity, Position};
use highwater_metadata::image::Image;
use highwater_metadata::share_state::sent_marks;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The heap of an offset, of a topic's entries, and of an offset's metadata without its text.
const OFFSET_BYTES: usize = 52;
const TOPIC_BYTES: usize = 128;
const EXTRA_BYTES: usize = 64;
/// The heap of a pending record, and of the first nodes of the maps that hold such records.
const PENDING_BYTES: usize = 264;
const PENDING_MAPS_BYTES: usize = 1_280;

/// An offset that fetches may return.
#[derive(Clone, Debug)]
pub(super) struct VisibleOffset {
    /// The place of its record in the log.
    pub at: Offset,
    pub offset: i64,
    commit_ms: i64,
    /// As the client gave it.
    pub leader_epoch: i32,
    /// The leader epoch in which the offset is valid.
    pub epoch: LeaderEpoch,
    /// The leader epoch in which a consumer last fetched the offset, or else `epoch`.
    pub fetched_epoch: LeaderEpoch,
    pub partition: i32,
    /// `None` if there is neither metadata nor an expiry time.
    extra: Option<Arc<Extra>>,
}

#[derive(Debug, PartialEq, Eq)]
struct Extra {
    metadata: Arc<str>,
    expire_ms: Option<i64>,
}

impl VisibleOffset {
    fn heap_bytes(&self) -> usize {
        self.extra.as_ref().map_or(OFFSET_BYTES, |extra| offset_bytes(&extra.metadata, extra.expire_ms))
    }

    fn committed(&self) -> Committed {
        Committed {
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            metadata: self.extra.as_ref().map(|extra| extra.metadata.clone()).unwrap_or_default(),
            commit_ms: self.commit_ms,
            expire_ms: self.extra.as_ref().and_then(|extra| extra.expire_ms),
            stamp: Stamp::default(),
        }
    }

    fn position(&self, image: &Image, topic: &str) -> Option<Position> {
        let partition = TopicPartition::new(*image.topic_ids.get(topic)?, self.partition);
        Some(Position { partition, epoch: self.epoch, offset: Offset(self.offset) })
    }

    /// Returns the offset at which the group goes on. It is lower if the log has lost the records before it.
    fn continued(&self, image: &Image, topic: &str) -> Committed {
        let unsent = self.extra.as_ref().and_then(|extra| sent_marks::first_lost(&extra.metadata, image));
        match self.position(image, topic).map(|position| image.continued(position).0).into_iter().chain(unsent).min() {
            Some(offset) if offset < self.offset => Committed { offset, leader_epoch: -1, ..self.committed() },
            _ => self.committed(),
        }
    }
}

/// Data by topic and partition that is needed only while commits are pending.
pub(super) type WhilePending<T> = BTreeMap<Arc<str>, BTreeMap<i32, T>>;

/// Records by key, with their places in the log and in that order.
pub(super) type PlacedRecords = BTreeMap<OffsetKey, Vec<(Offset, OffsetRecord)>>;

/// The topic to which the offsets under a name belong.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    /// The topic that had the name at the last check; `None` if no topic had it.
    pub topic: Option<TopicId>,
    /// Offsets of records below this place in the log belong to a former topic.
    pub stale_below: Offset,
}

impl Origin {
    pub(crate) fn of(topic: Option<TopicId>) -> Origin {
        Origin { topic, stale_below: Offset(0) }
    }

    /// The place below which offsets are stale. If the topic is gone, all of them are.
    pub(crate) fn below(&self) -> Offset {
        if self.topic.is_none() { Offset(i64::MAX) } else { self.stale_below }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Offsets {
    /// Visible offsets. Each topic has at least one entry, and its entries are sorted by partition.
    pub(super) by_topic: SmallMap<Arc<str>, Vec<VisibleOffset>>,
    /// Number of pending commits of each partition.
    pub(super) pending: WhilePending<u32>,
    /// Number of those pending commits whose clients were told of a failure.
    overdue: WhilePending<u32>,
    /// The first offset of each pending append.
    pub(super) in_flight: BTreeSet<Offset>,
    /// The place of a partition's newest tombstone, kept while older commits may still be pending.
    newest_tombstones: WhilePending<Offset>,
    /// The origin of each name that has visible or pending offsets; see `stale.rs`.
    pub(super) origins: SmallMap<Arc<str>, Origin>,
    /// The records that wait for each producer's markers; see `undecided.rs`. They count as pending too.
    pub(super) undecided: BTreeMap<ProducerId, PlacedRecords>,
    /// The time of the first commit that was held at a fork; see `stamps.rs`.
    pub(super) held_since_ms: SmallMap<TopicPartition, i64>,
    /// A share group has these instead of committed offsets. They never expire.
    pub shares: ShareStates,
    /// The sums over the visible offsets, and over the pending records.
    offset_bytes: usize,
    record_bytes: usize,
}

impl Offsets {
    /// Notes that `records` were appended, the first at `first`. The caller still holds the lock under which it
    /// appended them.
    pub(crate) fn begin(&mut self, first: Offset, records: &[OffsetRecord]) {
        self.in_flight.insert(first);
        self.record_bytes += records.iter().map(pending_bytes).sum::<usize>();
        for OffsetRecord { key, .. } in records {
            *self.pending.entry(key.topic.clone()).or_default().entry(key.partition).or_default() += 1;
        }
    }

    /// Makes `records` visible, because the high watermark has passed them. The first one is at `first` in the log.
    pub(crate) fn finish(&mut self, first: Offset, records: Vec<OffsetRecord>) {
        self.in_flight.remove(&first);
        self.record_bytes -= records.iter().map(pending_bytes).sum::<usize>();
        let mut records = (first.0..).zip(records).peekable();
        while let Some((at, OffsetRecord { key, value })) = records.next() {
            // Count down first: `apply` remembers a tombstone only while other commits of the partition are pending.
            let is_last = count_down(&mut self.pending, &key);
            self.apply(Offset(at), &key.topic, key.partition, value);
            if records.peek().is_none_or(|(_, next)| next.key.topic != key.topic)
                && let Some(entries) = self.by_topic.get_mut(&key.topic)
            {
                entries.shrink_to_fit();
            }
            if is_last {
                forget(&mut self.newest_tombstones, &key);
                self.forget_origin(&key.topic);
            }
        }
        self.free_pending_maps();
    }

    /// Forgets pending records that failed, or whose success this coordinator will never learn of.
    pub(crate) fn cancel(&mut self, first: Offset, records: &[OffsetRecord]) {
        self.in_flight.remove(&first);
        self.record_bytes -= records.iter().map(pending_bytes).sum::<usize>();
        for OffsetRecord { key, .. } in records {
            if count_down(&mut self.pending, key) {
                forget(&mut self.newest_tombstones, key);
                self.forget_origin(&key.topic);
            }
        }
        self.free_pending_maps();
    }

    /// Notes that the write of these pending records has failed, although they may still be replicated.
    pub(crate) fn begin_overdue(&mut self, records: &[OffsetRecord]) {
        for OffsetRecord { key, .. } in records {
            *self.overdue.entry(key.topic.clone()).or_default().entry(key.partition).or_default() += 1;
        }
    }

    /// Undoes [`Offsets::begin_overdue`], just before the records are finished or cancelled.
    pub(crate) fn end_overdue(&mut self, records: &[OffsetRecord]) {
        for OffsetRecord { key, .. } in records {
            count_down(&mut self.overdue, key);
        }
    }

    /// An emptied map would keep its last node.
    fn free_pending_maps(&mut self) {
        if self.pending.is_empty() {
            (self.pending, self.overdue, self.in_flight, self.newest_tombstones, self.undecided) = Default::default();
        }
    }

    pub(crate) fn visible_bytes(&self) -> usize {
        self.offset_bytes + self.by_topic.len() * TOPIC_BYTES + self.held_since_ms.len() * OFFSET_BYTES
    }

    pub(crate) fn pending_bytes(&self) -> usize {
        self.record_bytes + (usize::from(!self.pending.is_empty()) + self.undecided.len()) * PENDING_MAPS_BYTES
    }

    /// Returns by how much these commits make the visible offsets grow, and whether any of them is new.
    pub(crate) fn growth(&self, commits: &[OffsetRecord]) -> (usize, Claim) {
        let (mut bytes, mut claim) = (0, Claim::Growth);
        for of_topic in commits.chunk_by(|one, next| one.key.topic == next.key.topic) {
            let entries = self.by_topic.get(&of_topic[0].key.topic).map_or(&[][..], Vec::as_slice);
            bytes += usize::from(entries.is_empty()) * TOPIC_BYTES;
            for OffsetRecord { key, value } in of_topic {
                let wanted = value.as_ref().map_or(0, |value| offset_bytes(&value.metadata, value.expire_ms));
                match entries.binary_search_by_key(&key.partition, |entry| entry.partition) {
                    Ok(index) => bytes += wanted.saturating_sub(entries[index].heap_bytes()),
                    Err(_) => (bytes, claim) = (bytes + wanted, Claim::Addition),
                }
            }
        }
        (bytes, claim)
    }

    fn forget_origin(&mut self, name: &Arc<str>) {
        if !self.by_topic.contains_key(name) && !self.pending.contains_key(name) {
            self.origins.remove(name);
        }
    }

    /// Applies one record of the log. The order of the calls does not matter.
    pub(crate) fn apply(&mut self, at: Offset, topic: &Arc<str>, partition: i32, value: Option<Committed>) {
        if self
            .newest_tombstones
            .get(topic)
            .and_then(|places| places.get(&partition))
            .is_some_and(|tombstone| *tombstone > at)
        {
            return;
        }
        let Some(committed) = value else { return self.apply_tombstone(at, topic, partition) };
        let entries = match self.by_topic.get_mut(topic) {
            Some(entries) => entries,
            None => self.by_topic.get_or_insert(topic, Vec::new()),
        };
        let place = entries.binary_search_by_key(&partition, |entry| entry.partition);
        if place.is_ok_and(|index| entries[index].at > at) {
            return;
        }
        let wanted = Extra { metadata: committed.metadata, expire_ms: committed.expire_ms };
        let near = place.map_or_else(|index| index.checked_sub(1), Some);
        let entry = VisibleOffset {
            at,
            offset: committed.offset,
            commit_ms: committed.commit_ms,
            leader_epoch: committed.leader_epoch,
            epoch: committed.stamp.epoch,
            fetched_epoch: committed.stamp.epoch,
            partition,
            extra: shared(near.and_then(|index| entries[index].extra.as_ref()), wanted),
        };
        self.offset_bytes += entry.heap_bytes();
        match place {
            Ok(index) => self.offset_bytes -= std::mem::replace(&mut entries[index], entry).heap_bytes(),
            Err(index) => entries.insert(index, entry),
        }
    }

    fn apply_tombstone(&mut self, at: Offset, topic: &Arc<str>, partition: i32) {
        if let Some(entries) = self.by_topic.get_mut(topic)
            && let Ok(index) = entries.binary_search_by_key(&partition, |entry| entry.partition)
        {
            if entries[index].at > at {
                return;
            }
            self.offset_bytes -= entries.remove(index).heap_bytes();
            if entries.is_empty() {
                self.by_topic.remove(topic);
            }
        }
        if self.is_pending(topic, partition) {
            self.newest_tombstones.entry(topic.clone()).or_default().insert(partition, at);
        }
    }

    pub(crate) fn get(&self, topic: &str, partition: i32) -> Option<Committed> {
        let entries = self.by_topic.get(topic)?;
        let index = entries.binary_search_by_key(&partition, |entry| entry.partition).ok()?;
        Some(entries[index].committed())
    }

    /// Returns the offset at which the group goes on in the topic that has this name in `image`.
    pub(crate) fn get_current(&self, image: &Image, topic: &str, partition: i32) -> Option<Committed> {
        Some(self.current(image, topic, partition)?.continued(image, topic))
    }

    /// Tells whether [`Offsets::get_current`] may still fall, because a fork of the partition is open.
    pub(super) fn awaits_fork(&self, image: &Image, topic: &str, partition: i32) -> bool {
        let position = self.current(image, topic, partition).and_then(|entry| entry.position(image, topic));
        position.is_some_and(|position| image.continuity(position) == Continuity::Undecided)
    }

    /// Leaves out an offset of a former topic whose name another topic has in `image`. Its tombstone may take long,
    /// because the log refuses writes while it has too few replicas.
    pub(super) fn current(&self, image: &Image, topic: &str, partition: i32) -> Option<&VisibleOffset> {
        let entries = self.by_topic.get(topic)?;
        let entry = &entries[entries.binary_search_by_key(&partition, |entry| entry.partition).ok()?];
        (entry.at >= self.inherited_below(image, topic)).then_some(entry)
    }

    /// Like [`Offsets::all`], but only the offsets that [`Offsets::get_current`] returns.
    pub(crate) fn all_current(&self, image: &Image) -> impl Iterator<Item = (&Arc<str>, i32, Committed)> {
        self.by_topic.iter().flat_map(move |(topic, entries)| {
            let below = self.inherited_below(image, topic);
            let current = entries.iter().filter(move |entry| entry.at >= below);
            current.map(move |entry| (topic, entry.partition, entry.continued(image, topic)))
        })
    }

    /// Returns the place in the log below which the offsets under a name are older than the topic that has it now.
    fn inherited_below(&self, image: &Image, name: &str) -> Offset {
        match (self.origins.get(name), image.topic_ids.get(name)) {
            (Some(origin), Some(id)) if origin.topic == Some(*id) => origin.stale_below,
            (Some(_), Some(_)) => Offset(i64::MAX),
            _ => Offset::ZERO,
        }
    }

    pub(crate) fn is_pending(&self, topic: &str, partition: i32) -> bool {
        self.pending.get(topic).is_some_and(|counts| counts.contains_key(&partition))
    }

    /// Tells whether a pending commit may still be acknowledged. One that has failed holds up no fetch, because the ISR
    /// may stay below its minimum for long.
    pub(crate) fn is_unstable(&self, topic: &str, partition: i32) -> bool {
        let count = |counts: &WhilePending<u32>| counts.get(topic).and_then(|counts| counts.get(&partition)).copied();
        count(&self.pending) > count(&self.overdue)
    }

    /// Returns all visible offsets, by topic and partition.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&Arc<str>, i32, Committed)> {
        self.by_topic
            .iter()
            .flat_map(|(topic, entries)| entries.iter().map(move |entry| (topic, entry.partition, entry.committed())))
    }

    /// Like [`Offsets::all_current`], but a share group's start offsets count as committed.
    pub(crate) fn all_with_starts(&self, image: &Image) -> impl Iterator<Item = (Arc<str>, i32, Committed)> {
        let added = self.shares.added_partitions(image).into_iter().map(|id| (id, Offset::ZERO, Vec::new()));
        let starts = self.shares.starts(image).chain(added).filter_map(|(id, start, _)| {
            let committed = Committed { offset: start.0, leader_epoch: -1, ..Committed::default() };
            Some((Arc::<str>::from(image.topic(id.topic)?.name.as_str()), id.partition, committed))
        });
        let mut starts: Vec<_> = starts.collect();
        starts.sort_by(|a, b| (&a.0, a.1).cmp(&(&b.0, b.1)));
        self.all_current(image).map(|(topic, partition, committed)| (topic.clone(), partition, committed)).chain(starts)
    }

    /// Returns the topics that have visible offsets.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.by_topic.keys()
    }

    /// Returns the number of visible offsets.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.by_topic.values().map(Vec::len).sum()
    }

    /// Tells whether nothing is visible and nothing pending.
    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty() && self.by_topic.is_empty() && self.shares.all().is_empty()
    }

    /// Releases memory that was reserved while the lists grew.
    pub(crate) fn shrink(&mut self) {
        self.by_topic.values_mut().for_each(Vec::shrink_to_fit);
    }

    /// Returns tombstones for every offset, visible or pending, of the topics that `which` selects.
    pub(crate) fn tombstones(&self, group: &str, which: impl Fn(&str) -> bool) -> Vec<OffsetRecord> {
        // Call `which` once for each topic, not for each offset: there may be a million of these.
        let visible = self.by_topic.iter().filter(|(topic, _)| which(topic));
        let visible = visible.flat_map(|(topic, entries)| entries.iter().map(move |entry| (topic, entry.partition)));
        let pending = self.pending.iter().filter(|(topic, _)| which(topic));
        let pending = pending.flat_map(|(topic, counts)| counts.keys().map(move |partition| (topic, *partition)));
        let places: BTreeSet<(&Arc<str>, i32)> = visible.chain(pending).collect();
        if places.is_empty() {
            return Vec::new();
        }
        let group: Arc<str> = group.into();
        places
            .into_iter()
            .map(|(topic, partition)| OffsetRecord {
                key: OffsetKey { group: group.clone(), topic: topic.clone(), partition },
                value: None,
            })
            .collect()
    }
}

/// Estimates the heap of a visible offset. Shared metadata counts for each offset, because a commit may end the sharing.
fn offset_bytes(metadata: &str, expire_ms: Option<i64>) -> usize {
    let has_extra = !metadata.is_empty() || expire_ms.is_some();
    OFFSET_BYTES + usize::from(has_extra) * EXTRA_BYTES + metadata.len().next_multiple_of(32)
}

/// Estimates the heap of a pending record.
pub(crate) fn pending_bytes(record: &OffsetRecord) -> usize {
    PENDING_BYTES + record.value.as_ref().map_or(0, |value| value.metadata.len())
}

/// Counts one commit of the partition fewer. Returns true if it was the last.
fn count_down(counts: &mut WhilePending<u32>, key: &OffsetKey) -> bool {
    let Some(count) = counts.get_mut(&key.topic).and_then(|counts| counts.get_mut(&key.partition)) else {
        return true;
    };
    *count -= 1;
    if *count > 0 {
        return false;
    }
    forget(counts, key);
    true
}

fn forget<T>(passing: &mut WhilePending<T>, key: &OffsetKey) {
    if let Some(places) = passing.get_mut(&key.topic) {
        places.remove(&key.partition);
        if places.is_empty() {
            passing.remove(&key.topic);
        }
    }
}

/// Returns the extra data to store. A consumer often commits the same metadata for all its partitions, so the
/// neighbour's copy is shared if it is equal.
fn shared(near: Option<&Arc<Extra>>, wanted: Extra) -> Option<Arc<Extra>> {
    if wanted.metadata.is_empty() && wanted.expire_ms.is_none() {
        return None;
    }
    Some(near.filter(|near| ***near == wanted).cloned().unwrap_or_else(|| Arc::new(wanted)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit(partition: i32, offset: i64) -> OffsetRecord {
        OffsetRecord {
            key: OffsetKey { group: "g".into(), topic: "t".into(), partition },
            value: Some(Committed { offset, leader_epoch: -1, commit_ms: 1, ..Committed::default() }),
        }
    }

    fn offset(offsets: &Offsets, partition: i32) -> Option<i64> {
        offsets.get("t", partition).map(|c| c.offset)
    }

    #[test]
    fn a_commit_is_visible_only_when_finished() {
        let mut offsets = Offsets::default();
        let records = vec![commit(0, 10), commit(1, 20)];
        offsets.begin(Offset(100), &records);
        assert!(offsets.is_pending("t", 0) && !offsets.is_empty());
        assert_eq!(offset(&offsets, 0), None);
        offsets.finish(Offset(100), records);
        assert_eq!((offset(&offsets, 0), offset(&offsets, 1)), (Some(10), Some(20)));
        assert!(!offsets.is_pending("t", 0));
    }

    #[test]
    fn the_commit_highest_in_the_log_wins_in_any_order() {
        let mut offsets = Offsets::default();
        let (older, newer) = (vec![commit(0, 10)], vec![commit(0, 11)]);
        offsets.begin(Offset(5), &older);
        offsets.begin(Offset(6), &newer);
        offsets.finish(Offset(6), newer);
        assert!(offsets.is_pending("t", 0), "the older commit is still pending");
        offsets.finish(Offset(5), older);
        assert_eq!(offset(&offsets, 0), Some(11));
    }

    #[test]
    fn a_tombstone_is_not_undone_by_an_older_commit() {
        let mut offsets = Offsets::default();
        let older = vec![commit(0, 10)];
        offsets.begin(Offset(8), &older);
        let tombstones = offsets.tombstones("g", |_| true);
        assert_eq!(tombstones.len(), 1, "pending commits get tombstones too");
        offsets.begin(Offset(9), &tombstones);
        offsets.finish(Offset(9), tombstones);
        offsets.finish(Offset(8), older);
        assert_eq!(offset(&offsets, 0), None);
        assert!(offsets.is_empty());
    }

    #[test]
    fn a_cancelled_commit_leaves_nothing() {
        let mut offsets = Offsets::default();
        let records = vec![commit(0, 10)];
        offsets.begin(Offset(3), &records);
        assert!(!offsets.is_empty());
        offsets.cancel(Offset(3), &records);
        assert!(offsets.is_empty());
        offsets.apply(Offset(1), &"t".into(), 0, None);
        assert!(offsets.is_empty());
    }

    #[test]
    fn an_entry_stays_small_and_metadata_is_shared() {
        assert_eq!(size_of::<VisibleOffset>(), 48);
        let mut offsets = Offsets::default();
        let with = |metadata: &str| Committed { offset: 1, metadata: metadata.into(), ..Committed::default() };
        for partition in [3, 1, 2, 0] {
            offsets.apply(Offset(1), &"t".into(), partition, Some(with("same")));
        }
        offsets.apply(Offset(9), &"t".into(), 3, Some(with("same")));
        offsets.apply(Offset(8), &"t".into(), 3, Some(with("older")));
        let entries = &offsets.by_topic["t"];
        assert_eq!(entries.iter().map(|entry| entry.partition).collect::<Vec<_>>(), [0, 1, 2, 3]);
        let extra = |index: usize| entries[index].extra.as_ref().expect("it has metadata");
        assert!(Arc::ptr_eq(extra(1), extra(2)));
        assert_eq!(offsets.get("t", 3).map(|committed| committed.metadata), Some("same".into()));
        assert_eq!(offsets.len(), 4);
    }

    #[test]
    fn tombstones_are_forgotten_once_no_commit_is_pending() {
        let mut offsets = Offsets::default();
        let (older, newer) = (vec![commit(0, 10)], vec![commit(0, 11)]);
        offsets.begin(Offset(8), &older);
        let tombstones = offsets.tombstones("g", |_| true);
        offsets.begin(Offset(9), &tombstones);
        offsets.begin(Offset(10), &newer);
        offsets.finish(Offset(9), tombstones);
        offsets.finish(Offset(8), older);
        assert_eq!(offset(&offsets, 0), None, "deleted");
        offsets.finish(Offset(10), newer);
        assert_eq!(offset(&offsets, 0), Some(11));
        assert!(offsets.newest_tombstones.is_empty() && offsets.pending.is_empty());
    }
}
