//! The producers of one log in little memory, which counts against the node's share for producers.
//!
//! The table is a tree, because a hash table would double at once and keep its memory after an expiry.

use super::producer::{BATCHES_REMEMBERED, Producer, SentBatch};
use highwater_budget::{Lease, Pool, Share, Shortage, pool};
use highwater_ids::*;
use highwater_records::batch::sequence_after;
use std::collections::BTreeMap;
use std::num::NonZeroU8;
use std::sync::Arc;

/// The memory of an entry with its id. Rising ids leave the tree's nodes half full.
pub(super) const ENTRY_BYTES: usize = 2 * size_of::<(ProducerId, Entry)>();
/// From each of these eighths of the share on, a log takes a producer only if it has fewer than so many with lower ids.
/// The steps reach beyond the share, because the producers that other leaders have admitted arrive later.
///
/// Followers take every producer. A refused one gets NOT_ENOUGH_REPLICAS, which clients retry.
const OLDER_PRODUCERS_MAX: [(usize, usize); 3] = [(24, 0), (10, 10), (7, 100)];

#[derive(Debug)]
pub(super) struct ProducerTable {
    entries: BTreeMap<ProducerId, Entry>,
    lease: Lease,
    /// No producer that may expire has been silent since before this time.
    oldest_ms: i64,
}

#[derive(Clone, Debug)]
enum Entry {
    Packed(PackedProducer),
    Whole(Box<Producer>),
}

/// A producer without transactions whose batches have consecutive sequences.
#[derive(Clone, Debug)]
struct PackedProducer {
    seen_ms: i64,
    epoch: ProducerEpoch,
    /// Never zero, so that [`Entry`] needs no room for its tag.
    count: NonZeroU8,
    /// These two belong to the oldest batch.
    base_offset: Offset,
    first_sequence: i32,
    /// The base offsets of the later batches, relative to `base_offset`.
    later_bases: [u32; BATCHES_REMEMBERED - 1],
    last_offset_deltas: [u16; BATCHES_REMEMBERED],
}

impl ProducerTable {
    pub(super) fn new(pool: &Arc<Pool>) -> ProducerTable {
        ProducerTable { entries: BTreeMap::new(), lease: pool.charge(0), oldest_ms: i64::MAX }
    }

    pub(super) fn pool(&self) -> &Arc<Pool> {
        self.lease.pool()
    }

    /// Checks that the node has memory for one more producer. Ids rise with time, so a flood of new producers is refused
    /// before older producers and those of other partitions are.
    pub(super) fn admit(&self, id: ProducerId) -> Result<(), Shortage> {
        let pool = self.pool();
        match OLDER_PRODUCERS_MAX
            .into_iter()
            .find(|(eighths, _)| pool.used() + ENTRY_BYTES > pool.limit() / 8 * eighths)
        {
            Some((_, max)) if self.entries.range(..id).take(max).count() == max => Err(pool.refuse()),
            _ => Ok(()),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn oldest_ms(&self) -> i64 {
        self.oldest_ms
    }

    pub(super) fn contains(&self, id: ProducerId) -> bool {
        self.entries.contains_key(&id)
    }

    pub(super) fn get(&self, id: ProducerId) -> Option<Producer> {
        self.entries.get(&id).map(Entry::producer)
    }

    /// Returns the producers in the order of their ids.
    pub(super) fn iter(&self) -> impl Iterator<Item = (ProducerId, Producer)> {
        self.entries.iter().map(|(id, entry)| (*id, entry.producer()))
    }

    pub(super) fn insert(&mut self, id: ProducerId, producer: Producer) {
        self.oldest_ms = self.oldest_ms.min(producer.seen_ms);
        let entry = PackedProducer::of(&producer).map_or_else(|| Entry::Whole(Box::new(producer)), Entry::Packed);
        let bytes = self.lease.bytes() + entry.bytes();
        self.lease.resize(bytes - self.entries.insert(id, entry).map_or(0, |old| old.bytes()));
    }

    pub(super) fn remove(&mut self, id: ProducerId) {
        self.lease.resize(self.lease.bytes() - self.entries.remove(&id).map_or(0, |old| old.bytes()));
    }

    pub(super) fn retain(&mut self, mut keeps: impl FnMut(ProducerId, &Producer) -> bool) {
        let (mut bytes, mut oldest_ms) = (self.lease.bytes(), i64::MAX);
        self.entries.retain(|id, entry| {
            let producer = entry.producer();
            let stays = keeps(*id, &producer);
            if !stays {
                bytes -= entry.bytes();
            } else if producer.may_expire(*id) {
                oldest_ms = oldest_ms.min(producer.seen_ms);
            }
            stays
        });
        if self.entries.is_empty() {
            // An emptied tree keeps its root.
            self.entries.clear();
        }
        self.lease.resize(bytes);
        self.oldest_ms = oldest_ms;
    }
}

impl Default for ProducerTable {
    fn default() -> Self {
        ProducerTable::new(pool(Share::Producers))
    }
}

impl Clone for ProducerTable {
    fn clone(&self) -> Self {
        let lease = self.pool().charge(self.lease.bytes());
        ProducerTable { entries: self.entries.clone(), lease, oldest_ms: self.oldest_ms }
    }
}

impl PartialEq for ProducerTable {
    fn eq(&self, other: &Self) -> bool {
        // The offset of the last marker is only a hint for followers.
        let stated = |(id, mut producer): (ProducerId, Producer)| {
            producer.last_marker = Offset::ZERO;
            (id, producer)
        };
        self.iter().map(stated).eq(other.iter().map(stated))
    }
}

impl Eq for ProducerTable {}

impl Entry {
    fn producer(&self) -> Producer {
        match self {
            Entry::Packed(packed) => packed.unpack(),
            Entry::Whole(producer) => **producer,
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Entry::Packed(_) => ENTRY_BYTES,
            Entry::Whole(_) => ENTRY_BYTES + size_of::<Producer>(),
        }
    }
}

impl PackedProducer {
    /// Returns `None` if packing would lose anything.
    fn of(producer: &Producer) -> Option<PackedProducer> {
        let batches = producer.batches();
        let SentBatch { base_offset, first_sequence, .. } = *batches.first()?;
        let (mut later_bases, mut last_offset_deltas) = ([0; BATCHES_REMEMBERED - 1], [0; BATCHES_REMEMBERED]);
        for (base, batch) in later_bases.iter_mut().zip(&batches[1..]) {
            *base = u32::try_from(batch.base_offset.0.checked_sub(base_offset.0)?).ok()?;
        }
        for (delta, batch) in last_offset_deltas.iter_mut().zip(batches) {
            *delta = u16::try_from(batch.last_offset.0.checked_sub(batch.base_offset.0)?).ok()?;
        }
        let (seen_ms, epoch, count) = (producer.seen_ms, producer.epoch, NonZeroU8::new(batches.len() as u8)?);
        let packed =
            PackedProducer { seen_ms, epoch, count, base_offset, first_sequence, later_bases, last_offset_deltas };
        (first_sequence >= 0 && packed.unpack() == *producer).then_some(packed)
    }

    fn unpack(&self) -> Producer {
        let (mut producer, mut first_sequence) = (Producer::new(self.epoch, self.seen_ms), self.first_sequence);
        let bases = std::iter::once(0).chain(self.later_bases);
        for (base, delta) in bases.zip(self.last_offset_deltas).take(self.count.get().into()) {
            let base_offset = self.base_offset + i64::from(base);
            let (last_sequence, last_offset) =
                (sequence_after(first_sequence, delta.into()), base_offset + i64::from(delta));
            producer.push(SentBatch { first_sequence, last_sequence, base_offset, last_offset });
            first_sequence = sequence_after(last_sequence, 1);
        }
        producer
    }
}
