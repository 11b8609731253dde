//! The memory for objects of the bucket, shared by all readers of a broker.
//!
//! A download takes its memory before it begins, and readers of the same object share one download. An entry is evicted
//! only while no reader holds it, so the bound covers everything that is in memory.
//!
//! If there are more readers than chunks, they take turns. Otherwise each would evict a chunk that another is in the
//! middle of, and every chunk would be downloaded once for each fetch.
//!
//! No crate's cache fits here, because entries leave in the order of deadlines and not of use, and each kind of
//! download may evict different ones.

use super::error::TierError;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use highwater_budget::{Lease, Pool};
use highwater_ids::TopicPartition;
use highwater_metadata::image::tiers::ObjectId;
use highwater_platform::bucket::BucketClient;
use highwater_platform::clock;
use parking_lot::Mutex;
use std::any::Any;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Read-ahead does not evict an entry for this long after its last use.
const PROTECTION: Duration = Duration::from_secs(3);
/// An entry counts as being read for this long after its last use, unless its reader has passed its end.
pub(crate) const TURN: Duration = Duration::from_millis(250);
/// A turn ends this long after the download at the latest, so that slow readers cannot keep fast ones waiting.
const TURN_MAX: Duration = Duration::from_millis(400);
/// A value of at most this size waits for no turn, and its own has no longest time. Uploads need such lists too.
pub(crate) const LIST_BYTES_MAX: u64 = 256 << 10;
/// Small lists and checksums outlast records by this time, because one of them saves downloads for many reads.
const LIST_ADVANTAGE: Duration = Duration::from_secs(60);
/// The least that an entry counts, for the maps that hold it.
const ENTRY_BYTES_MIN: u64 = 1 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Key {
    pub partition: TopicPartition,
    pub object: ObjectId,
    pub part: ObjectPart,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum ObjectPart {
    /// A manifest, a page, a state or the trailer of a segment.
    List,
    /// The piece of a segment with this number.
    Piece(u64),
    /// The checksums of the pieces of the chunk with this number.
    Checksums(u64),
}

pub(crate) type Value = Arc<dyn Any + Send + Sync>;
/// A download. It returns the value and its bytes in memory.
pub(crate) type Download = BoxFuture<'static, Result<(Value, u64), TierError>>;
pub(crate) type SharedDownload = Shared<BoxFuture<'static, Result<Value, TierError>>>;

/// Says which entries a download may evict, and so how much it is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Claim {
    /// Entries that are no longer protected, and only if no reader waits for room.
    ReadAhead,
    /// Entries that are not being read, or whose turn is over.
    Needed,
    /// Any entry that no reader holds.
    Overdue,
}

pub(crate) enum Lookup {
    Found(Value),
    Loading(SharedDownload),
    /// The memory is in use. Nothing was begun.
    NoRoom,
}

pub(crate) struct Cache {
    client: BucketClient,
    pool: Arc<Pool>,
    /// The room that one reader needs. The cache has it under any pressure.
    bytes_min: u64,
    entries: Mutex<Entries>,
}

#[derive(Default)]
struct Entries {
    ready: HashMap<Key, Entry>,
    /// The keys of `ready` in the order of eviction.
    order: BTreeSet<(Instant, Key)>,
    loading: HashMap<Key, SharedDownload>,
    /// The bytes of all entries and downloads.
    bytes: u64,
    /// When a reader last found no room for a download that it needs, or took the room of another.
    crowded_at: Option<Instant>,
}

struct Entry {
    value: Value,
    bytes: u64,
    loaded_at: Instant,
    protected_until: Instant,
    /// The entry's place in the order of eviction.
    rank: Instant,
    _memory: Lease,
}

impl Cache {
    pub(crate) fn new(client: BucketClient, pool: &Arc<Pool>, bytes_min: u64) -> Arc<Cache> {
        let cache = Arc::new(Cache { client, pool: pool.clone(), bytes_min, entries: Mutex::default() });
        pool.trim_with(&cache, |cache| _ = cache.entries.lock().evict_to(cache.bytes_max(), Claim::Overdue));
        cache
    }

    /// The other half of the pool is for the results of reads, and for the buffers of the bucket's client.
    fn bytes_max(&self) -> u64 {
        (self.pool.limit() as u64 / 2).max(self.bytes_min)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.entries.lock().bytes
    }

    pub(crate) fn find(&self, key: Key) -> Option<Value> {
        self.entries.lock().protect(key, PROTECTION)
    }

    /// Returns a value, or begins its download if `bytes` can be freed. The download goes on if nobody waits for it.
    pub(crate) fn find_or_load(
        self: &Arc<Self>,
        key: Key,
        bytes: u64,
        claim: Claim,
        download: impl FnOnce() -> Download,
    ) -> Lookup {
        let (now, reserved) = (clock::now(), self.charge(bytes));
        let mut entries = self.entries.lock();
        if let Some(value) = entries.protect(key, PROTECTION) {
            return Lookup::Found(value);
        }
        if let Some(loading) = entries.loading.get(&key) {
            return Lookup::Loading(loading.clone());
        }
        if claim == Claim::ReadAhead && entries.crowded_at.is_some_and(|at| now < at + TURN) {
            return Lookup::NoRoom;
        }
        if !entries.evict_to(self.bytes_max().saturating_sub(reserved), claim) {
            if claim != Claim::ReadAhead {
                entries.crowded_at = Some(now);
            }
            return Lookup::NoRoom;
        }
        entries.bytes += reserved;
        let (cache, mut memory, download) = (self.clone(), self.pool.charge(bytes as usize), download());
        let task = self.client.spawn(async move {
            let outcome = download.await;
            let mut entries = cache.entries.lock();
            entries.loading.remove(&key);
            entries.bytes -= reserved;
            outcome.map(|(value, bytes)| {
                memory.resize(bytes.max(ENTRY_BYTES_MIN) as usize);
                entries.insert(key, value.clone(), cache.charge(bytes), memory);
                entries.evict_to(cache.bytes_max(), Claim::Overdue);
                value
            })
        });
        // The task ends without a result only when the node stops.
        let loading = task.map(|ended| ended.unwrap_or(Err(TierError::TimedOut))).boxed().shared();
        entries.loading.insert(key, loading.clone());
        Lookup::Loading(loading)
    }

    /// Keeps a value that this broker has just uploaded, if there is room.
    pub(crate) fn insert(&self, key: Key, value: Value, bytes: u64) {
        let (mut entries, bytes, bytes_max) = (self.entries.lock(), bytes.max(ENTRY_BYTES_MIN), self.bytes_max());
        if bytes <= bytes_max / 2 && entries.evict_to(bytes_max - bytes, Claim::Overdue) {
            entries.insert(key, value, bytes, self.pool.charge(bytes as usize));
        }
    }

    /// Lets any download evict an entry, because a reader has passed its end.
    pub(crate) fn release(&self, key: Key) {
        self.entries.lock().protect(key, Duration::ZERO);
    }

    /// Forgets a value that a newer one has replaced, unless it is in use.
    pub(crate) fn forget(&self, key: Key) {
        let mut entries = self.entries.lock();
        if entries.ready.get(&key).is_some_and(Entry::is_unused) {
            entries.remove(key);
        }
    }

    /// A single value counts as half of the cache at most. Otherwise a huge one could never be read. The pool
    /// counts all of it.
    fn charge(&self, bytes: u64) -> u64 {
        bytes.max(ENTRY_BYTES_MIN).min(self.bytes_max() / 2)
    }
}

impl Entry {
    fn is_unused(&self) -> bool {
        Arc::strong_count(&self.value) == 1
    }

    fn has_turn(&self, now: Instant) -> bool {
        let is_read = self.protected_until > now + PROTECTION - TURN;
        is_read && (self.bytes <= LIST_BYTES_MAX || now < self.loaded_at + TURN_MAX)
    }
}

impl Entries {
    fn protect(&mut self, key: Key, time: Duration) -> Option<Value> {
        let entry = self.ready.get_mut(&key)?;
        let is_list = !matches!(key.part, ObjectPart::Piece(_)) && entry.bytes <= LIST_BYTES_MAX / 2;
        self.order.remove(&(entry.rank, key));
        entry.protected_until = clock::now() + time;
        entry.rank = entry.protected_until + if is_list && !time.is_zero() { LIST_ADVANTAGE } else { Duration::ZERO };
        self.order.insert((entry.rank, key));
        Some(entry.value.clone())
    }

    fn insert(&mut self, key: Key, value: Value, bytes: u64, memory: Lease) {
        self.remove(key);
        let now = clock::now();
        self.ready
            .insert(key, Entry { value, bytes, loaded_at: now, protected_until: now, rank: now, _memory: memory });
        self.protect(key, PROTECTION);
        self.bytes += bytes;
    }

    fn remove(&mut self, key: Key) {
        if let Some(entry) = self.ready.remove(&key) {
            self.order.remove(&(entry.rank, key));
            self.bytes -= entry.bytes;
        }
    }

    /// Evicts unused entries until at most `bytes` are taken. Evicts nothing, and returns false, if that is not
    /// possible for this claim.
    fn evict_to(&mut self, bytes: u64, claim: Claim) -> bool {
        let (mut left, mut evicted, now) = (self.bytes, Vec::new(), clock::now());
        for (until, key) in &self.order {
            if left <= bytes || (claim == Claim::ReadAhead && *until > now) {
                break;
            }
            let may_go = |entry: &&Entry| entry.is_unused() && (claim != Claim::Needed || !entry.has_turn(now));
            if let Some(entry) = self.ready.get(key).filter(may_go) {
                left -= entry.bytes;
                evicted.push(*key);
            }
        }
        if left <= bytes {
            if evicted.last().and_then(|key| self.ready.get(key)).is_some_and(|entry| entry.protected_until > now)
                && claim == Claim::Overdue
            {
                self.crowded_at = Some(now);
            }
            evicted.into_iter().for_each(|key| self.remove(key));
        }
        left <= bytes
    }
}
