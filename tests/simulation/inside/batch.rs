//! The batches that leaders have written. Each knows the one before it, so those of a partition form a tree, and a log
//! is a path to one of them.

use crate::machine;
use bytes::Bytes;
use highwater_ids::{Offset, ProducerEpoch, ProducerId};
use highwater_records::batch::BatchHeader;
use highwater_records::control::{Outcome, marker_in};
use highwater_records::record::Records;
use std::cell::{Cell, OnceCell};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

pub(super) struct Batch {
    pub header: BatchHeader,
    pub bytes: Bytes,
    /// `None` at the start of a partition, and of one that was restored or skipped to a later offset.
    pub parent: Option<&'static Batch>,
    /// An earlier batch, chosen so that a search takes a logarithmic number of steps.
    jump: Option<&'static Batch>,
    depth: usize,
    /// Whether the path begins at offset 0, so that `producers` is complete.
    pub is_rooted: bool,
    /// The producers after this batch.
    pub producers: BTreeMap<ProducerId, Producer>,
    pub written_at: Duration,
    /// The outcome of the batch's transaction, once its marker is committed.
    pub outcome: Cell<Option<Outcome>>,
    pub is_committed: Cell<bool>,
    records: OnceCell<Vec<Record>>,
}

/// The state of a producer, as its batches give it.
#[derive(Clone, Copy)]
pub(super) struct Producer {
    pub epoch: ProducerEpoch,
    /// The base offset of its last batch or marker.
    pub last: Offset,
    /// The base offset and the last sequence number of its last batch in this epoch.
    pub sequence: Option<(Offset, i32)>,
    /// The first offset of its open transaction.
    pub open: Option<Offset>,
    pub coordinator_epoch: i32,
}

pub(super) struct Record {
    pub offset: Offset,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
}

impl Batch {
    pub(super) fn new(header: BatchHeader, bytes: Bytes, parent: Option<&'static Batch>) -> &'static Batch {
        let even_jump = |parent: &Batch| {
            let (near, far) = (parent.jump?, parent.jump?.jump?);
            (parent.depth - near.depth == near.depth - far.depth).then_some(far)
        };
        let mut producers = parent.map(|parent| parent.producers.clone()).unwrap_or_default();
        if header.has_producer() {
            let next = Producer::after(producers.get(&header.producer_id), &header, &bytes);
            producers.insert(header.producer_id, next);
        }
        Box::leak(Box::new(Batch {
            jump: parent.and_then(even_jump).or(parent),
            depth: parent.map_or(0, |parent| parent.depth + 1),
            is_rooted: parent.map_or(header.base_offset == Offset::ZERO, |parent| parent.is_rooted),
            written_at: machine::now(),
            outcome: Cell::new(None),
            is_committed: Cell::new(false),
            records: OnceCell::new(),
            header,
            bytes,
            parent,
            producers,
        }))
    }

    pub(super) fn base(&self) -> Offset {
        self.header.base_offset
    }

    pub(super) fn end(&self) -> Offset {
        self.header.end_offset()
    }

    /// Returns the first batch of the path that ends above `offset`, or this one.
    pub(super) fn at(&'static self, offset: Offset) -> &'static Batch {
        let mut batch = self;
        while let Some(earlier) = [batch.jump, batch.parent].into_iter().flatten().find(|it| it.end() > offset) {
            batch = earlier;
        }
        batch
    }

    /// Returns the last batch of the path that ends at or below `end`.
    pub(super) fn up_to(&'static self, end: Offset) -> Option<&'static Batch> {
        if self.end() <= end { Some(self) } else { self.at(end).parent }
    }

    /// Whether `other` lies on the path, or before its known part.
    pub(super) fn continues(&'static self, other: &Batch) -> bool {
        let found = self.at(other.end() + -1);
        std::ptr::eq(found, other) || (found.parent.is_none() && other.end() <= found.base())
    }

    /// Returns the path, this batch first.
    pub(super) fn path(&'static self) -> impl Iterator<Item = &'static Batch> {
        std::iter::successors(Some(self), |batch| batch.parent)
    }

    pub(super) fn marker(&self) -> Option<Outcome> {
        marker_in(&self.header, &self.bytes).map(|marker| marker.outcome)
    }

    /// Returns the first offsets of the open transactions.
    pub(super) fn open_transactions(&self) -> impl Iterator<Item = Offset> {
        self.producers.values().filter_map(|producer| producer.open)
    }

    /// Returns the first offset of the transaction that this marker ends.
    pub(super) fn ended_transaction(&self) -> Option<Offset> {
        self.parent.filter(|_| self.header.is_control())?.producers.get(&self.header.producer_id)?.open
    }

    pub(super) fn records(&self) -> &[Record] {
        self.records.get_or_init(|| records_of(&self.bytes))
    }
}

pub(super) fn records_of(bytes: &[u8]) -> Vec<Record> {
    let Ok(records) = Records::open(bytes, usize::MAX) else { return Vec::new() };
    let records = records.iter().map_while(Result::ok);
    records.map(|it| Record { offset: it.offset, key: it.key.map(Vec::from), value: it.value.map(Vec::from) }).collect()
}

impl Producer {
    fn after(before: Option<&Producer>, header: &BatchHeader, bytes: &[u8]) -> Producer {
        let (base, epoch) = (header.base_offset, header.producer_epoch);
        let has_sequence = !header.is_control() && header.base_sequence >= 0;
        let earlier_sequence = before.filter(|before| before.epoch == epoch).and_then(|before| before.sequence);
        let opens = header.is_transactional() && header.record_count > 0;
        let coordinator_epoch = marker_in(header, bytes).map(|marker| marker.coordinator_epoch);
        Producer {
            epoch,
            last: base,
            sequence: if has_sequence { Some((base, header.last_sequence())) } else { earlier_sequence },
            open: before.and_then(|before| before.open).or(opens.then_some(base)).filter(|_| !header.is_control()),
            coordinator_epoch: coordinator_epoch.or(before.map(|before| before.coordinator_epoch)).unwrap_or(-1),
        }
    }
}

impl fmt::Display for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the batch {}..{} of epoch {}", self.base(), self.end(), self.header.leader_epoch)
    }
}
