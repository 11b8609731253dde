//! A fetch session (KIP-227). It keeps the partitions that a fetcher follows, so that a fetch names only changes.
//!
//! ```text
//! named by a request, marked by the watcher ─→ hot ─→ read ─→ empty and watched ─→ cold, until marked or named again
//! ```
//!
//! Only hot partitions are read, so a fetch over thousands of idle ones costs nothing.

use crate::disk_reads::DiskRead;
use highwater_budget::Lease;
use highwater_ids::*;
use highwater_metadata::access::principal::Principal;
use highwater_replica::partition::Partition;
use highwater_replica::partition::read::reader::LoadedChunk;
use highwater_replica::watcher::Watcher;
use highwater_wire::compaction::FollowerCompaction;
use kafka_protocol::messages::TopicName;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::Instant;

/// A topic as the request named it: by name up to Fetch 12, by id from 13 on.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum TopicKey {
    Name(TopicName),
    Id(TopicId),
}

/// The fetcher's position in one partition, and its limits there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchPosition {
    pub offset: Offset,
    pub max_bytes: usize,
    pub current_leader_epoch: LeaderEpoch,
    pub last_fetched_epoch: LeaderEpoch,
    pub log_start: Offset,
    /// A follower reports that records which it was sent from here were damaged.
    pub refused: bool,
    /// A follower fills a damaged range of its log from this offset on.
    pub fills: bool,
    /// The follower empties its compacted copy if the records do not fit.
    pub empties: bool,
    /// Only followers report it.
    pub compaction: FollowerCompaction,
}

/// The values that the fetcher was last told, besides records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SentOffsets {
    pub high_watermark: Offset,
    pub last_stable: Offset,
    pub log_start: Offset,
    /// Only followers are told of it.
    pub tombstones_needed_from: Offset,
}

/// A read from the disk that a fetch waits for. It may outlast the fetch; the session's next fetch then takes its
/// records.
pub(crate) struct PendingRead {
    pub token: u32,
    pub partition: TopicPartition,
    /// The fetcher's position when the read began.
    pub position: FetchPosition,
    pub read: DiskRead<DiskReadOutcome>,
}

/// The outcome of a read, and the part of the reply budget that its bytes hold.
pub(crate) type DiskReadOutcome = (LoadedChunk, Lease);

#[derive(Debug)]
pub(crate) struct Entry {
    pub topic: TopicKey,
    pub partition: i32,
    pub position: FetchPosition,
    pub sent: Option<SentOffsets>,
    /// The partition that marks this entry's token. The reference dangles while no partition does.
    pub watched: Weak<Partition>,
    /// The partition that last gave records for this entry.
    pub source: Weak<Partition>,
    /// The entry's place in the order of reading.
    place: u64,
}

/// Invariants: `tokens` and `entries` name each other; `hot` is ordered by place and holds only entries that exist; no
/// two entries share a place.
#[derive(Default)]
pub(crate) struct Session {
    entries: Vec<Option<Entry>>,
    free: Vec<u32>,
    tokens: HashMap<(TopicKey, i32), u32>,
    hot: BTreeMap<u64, u32>,
    next_place: u64,
    /// Made when the session first subscribes.
    pub watcher: Option<Arc<Watcher>>,
    /// At most one read at a time, so that fetchers share the disk evenly.
    pub pending_read: Option<PendingRead>,
    /// When the last sweep was, and where it ended.
    pub swept: Option<Instant>,
    swept_token: u32,
    /// The broker whose session this is, and the lane of its fetcher; `None` for a consumer's.
    pub follower: Option<(BrokerId, u8)>,
    /// The principal that opened the session; `None` for an anonymous client or a follower. Nobody else may use or close it.
    pub owner: Option<Principal>,
    /// The revision of the ACLs under which the cold partitions were read.
    pub acl_revision: u64,
}

impl Session {
    pub(crate) fn len(&self) -> usize {
        self.tokens.len()
    }

    /// Counts forgotten partitions too, because their memory stays.
    pub(crate) fn allocated_entries(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.tokens.is_empty()
    }

    /// Adds a partition, or changes the fetcher's position in it. The partition is hot afterwards.
    pub(crate) fn put(&mut self, topic: TopicKey, partition: i32, position: FetchPosition) -> u32 {
        if let Some(&token) = self.tokens.get(&(topic.clone(), partition)) {
            self.entry_mut(token).expect("every token has an entry").position = position;
            self.mark_hot(token);
            return token;
        }
        let place = self.new_place();
        let entry = Entry {
            topic: topic.clone(),
            partition,
            position,
            sent: None,
            watched: Weak::new(),
            source: Weak::new(),
            place,
        };
        let token = match self.free.pop() {
            Some(token) => token,
            None => {
                self.entries.push(None);
                u32::try_from(self.entries.len() - 1).expect("a request is too small to name so many partitions")
            }
        };
        self.entries[token as usize] = Some(entry);
        self.tokens.insert((topic, partition), token);
        self.hot.insert(place, token);
        token
    }

    /// Takes a partition out of the session.
    pub(crate) fn forget(&mut self, topic: &TopicKey, partition: i32) -> Option<Entry> {
        let token = self.tokens.remove(&(topic.clone(), partition))?;
        let entry = self.entries[token as usize].take()?;
        self.hot.remove(&entry.place);
        // The token may name another partition next, whose answer must not get these records.
        self.pending_read.take_if(|one| one.token == token);
        self.free.push(token);
        Some(entry)
    }

    pub(crate) fn entry(&self, token: u32) -> Option<&Entry> {
        self.entries.get(token as usize)?.as_ref()
    }

    pub(crate) fn entry_mut(&mut self, token: u32) -> Option<&mut Entry> {
        self.entries.get_mut(token as usize)?.as_mut()
    }

    /// Marks a partition to be read. A late mark, whose token no longer names a partition, is ignored.
    pub(crate) fn mark_hot(&mut self, token: u32) {
        if let Some(place) = self.entry(token).map(|entry| entry.place) {
            self.hot.insert(place, token);
        }
    }

    /// Takes the watcher's marks, and returns their tokens. Those partitions are hot afterwards.
    pub(crate) fn take_marks(&mut self) -> Vec<u32> {
        let marked = self.watcher.as_ref().map(|watcher| watcher.take()).unwrap_or_default();
        marked.iter().for_each(|token| self.mark_hot(*token));
        marked
    }

    /// Marks the next `most` partitions to be read. Each sweep goes on where the last one ended.
    pub(crate) fn sweep(&mut self, most: usize) {
        for _ in 0..most.min(self.entries.len()) {
            self.swept_token = (self.swept_token + 1) % self.entries.len() as u32;
            self.mark_hot(self.swept_token);
        }
    }

    pub(crate) fn mark_cold(&mut self, token: u32) {
        if let Some(place) = self.entry(token).map(|entry| entry.place) {
            self.hot.remove(&place);
        }
    }

    /// Moves a partition to the end of the order of reading, so that one busy partition does not starve the rest.
    pub(crate) fn move_to_back(&mut self, token: u32) {
        let place = self.new_place();
        let Some(entry) = self.entry_mut(token) else { return };
        let old = std::mem::replace(&mut entry.place, place);
        if self.hot.remove(&old).is_some() {
            self.hot.insert(place, token);
        }
    }

    /// Returns the partitions to be read, in order.
    pub(crate) fn hot(&self) -> Vec<u32> {
        self.hot.values().copied().collect()
    }

    /// Returns a partition's place in the order of reading.
    pub(crate) fn place(&self, token: u32) -> Option<u64> {
        self.entry(token).map(|entry| entry.place)
    }

    fn new_place(&mut self) -> u64 {
        self.next_place += 1;
        self.next_place
    }
}

#[cfg(test)]
pub(super) fn position(offset: i64) -> FetchPosition {
    FetchPosition {
        offset: Offset(offset),
        max_bytes: 1_000,
        current_leader_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        refused: false,
        fills: false,
        empties: false,
        compaction: FollowerCompaction::default(),
        log_start: Offset(-1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sweeps_take_the_partitions_in_turn() {
        let mut session = Session::default();
        for partition in 0..5 {
            session.put(TopicKey::Name(TopicName::default()), partition, position(0));
        }
        for expected in [[1, 2], [3, 4], [0, 1]] {
            (0..5).for_each(|token| session.mark_cold(token));
            session.sweep(2);
            assert_eq!(session.hot(), expected);
        }
    }
    use crate::disk_reads::{DiskReads, ReaderKind};
    use crate::handlers::testing::{OFFSETS, ORDERS};

    const A: TopicKey = TopicKey::Id(ORDERS);
    const B: TopicKey = TopicKey::Id(OFFSETS);

    #[test]
    fn partitions_are_read_when_named_or_marked_and_rest_when_cold() {
        let mut session = Session::default();
        let (a, b) = (session.put(A, 0, position(1)), session.put(B, 0, position(1)));
        assert_eq!(session.hot(), [a, b]);
        session.mark_cold(a);
        session.mark_cold(b);
        assert!(session.hot().is_empty());
        session.mark_hot(b);
        session.mark_hot(99);
        assert_eq!(session.hot(), [b]);
        assert_eq!(session.put(A, 0, position(5)), a, "a partition that is named again keeps its token");
        assert_eq!(session.hot(), [a, b]);
        assert_eq!(session.entry(a).unwrap().position.offset, Offset(5));
    }

    #[test]
    fn a_partition_that_gave_records_is_read_last() {
        let mut session = Session::default();
        let tokens = [0, 1, 2].map(|partition| session.put(A, partition, position(0)));
        session.move_to_back(tokens[0]);
        assert_eq!(session.hot(), [tokens[1], tokens[2], tokens[0]]);
        session.mark_cold(tokens[1]);
        session.move_to_back(tokens[1]);
        assert_eq!(session.hot(), [tokens[2], tokens[0]], "moving a partition does not make it hot");
        session.sweep(usize::MAX);
        assert_eq!(session.hot(), [tokens[2], tokens[0], tokens[1]]);
    }

    #[tokio::test]
    async fn a_read_for_a_forgotten_partition_does_not_serve_the_next_one() {
        let mut session = Session::default();
        let token = session.put(A, 0, position(5));
        // The test's thread never yields, so the read does not begin.
        let read = DiskReads::new(1).begin(ReaderKind::Consumer, 0, || -> DiskReadOutcome { unreachable!() });
        let partition = TopicPartition::new(ORDERS, 0);
        session.pending_read = Some(PendingRead { token, partition, position: position(5), read });
        session.put(B, 0, position(5));
        session.forget(&B, 0);
        assert!(session.pending_read.is_some(), "another partition went");
        session.forget(&A, 0);
        assert_eq!(session.put(B, 0, position(5)), token);
        assert!(session.pending_read.is_none());
    }

    #[test]
    fn a_forgotten_partition_leaves_nothing_and_its_token_serves_again() {
        let mut session = Session::default();
        let a = session.put(A, 0, position(0));
        assert!(session.forget(&A, 0).is_some() && session.forget(&A, 0).is_none());
        assert!(session.is_empty() && session.hot().is_empty());
        session.mark_hot(a);
        assert!(session.hot().is_empty(), "a late mark is ignored");
        assert_eq!(session.put(B, 3, position(0)), a);
        assert_eq!((session.len(), session.hot()), (1, vec![a]));
    }
}
