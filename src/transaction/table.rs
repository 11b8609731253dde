//! The newest record of each transactional id in one partition of `__transaction_state`.

use super::machine::Transaction;
use super::records;
use super::types::ConnectionNumber;
use highwater_ids::Offset;
use highwater_records::batch::batches;
use highwater_records::record::Records;
use highwater_replica::replay::Replayed;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A coordinator writes no batch near this size.
const DECOMPRESSED_BYTES_MAX: usize = 16 << 20;

pub(crate) struct Entry {
    pub transaction: Transaction,
    /// The offset of the record. It may not be committed yet.
    pub offset: Offset,
    /// The newest connection on which the producer itself added partitions; 0 if none is known.
    pub connection: ConnectionNumber,
    /// When the latest transaction began, on this coordinator's monotonic clock.
    pub opened_ms: i64,
}

#[derive(Default)]
pub(crate) struct Table {
    entries: BTreeMap<Arc<str>, Entry>,
    /// The ids that are open or completing. Most ids are idle, and the search for timeouts skips them.
    unfinished: BTreeSet<Arc<str>>,
    /// All other ids, by the offset of their record. The first has been idle longest.
    finished: BTreeMap<Offset, Arc<str>>,
    /// An estimate of the memory in use.
    pub bytes: usize,
    /// The offset after the newest record.
    pub end: Offset,
}

impl Table {
    /// Applies the record at `offset`. `None` is a tombstone.
    pub(crate) fn apply(&mut self, offset: Offset, id: &str, transaction: Option<Transaction>) {
        self.end = offset + 1;
        self.unfinished.remove(id);
        let old = self.entries.remove_entry(id);
        if let Some((_, entry)) = &old {
            self.bytes -= bytes_of(id, &entry.transaction);
            self.finished.remove(&entry.offset);
        }
        let Some(transaction) = transaction else { return };
        self.bytes += bytes_of(id, &transaction);
        let opened_ms = old.as_ref().map_or(0, |(_, entry)| entry.opened_ms);
        let (id, connection) = match old {
            Some((id, entry)) if entry.transaction.producer == transaction.producer => (id, entry.connection),
            Some((id, _)) => (id, 0),
            None => (id.into(), 0),
        };
        if transaction.state.is_unfinished() {
            self.unfinished.insert(id.clone());
        } else {
            self.finished.insert(offset, id.clone());
        }
        self.entries.insert(id, Entry { transaction, offset, connection, opened_ms });
    }

    pub(crate) fn note_connection(&mut self, id: &str, connection: ConnectionNumber) {
        if let Some(entry) = self.entries.get_mut(id) {
            entry.connection = entry.connection.max(connection);
        }
    }

    pub(crate) fn note_opened(&mut self, id: &str, opened_ms: i64) {
        if let Some(entry) = self.entries.get_mut(id) {
            entry.opened_ms = opened_ms;
        }
    }

    /// Dates the loaded transactions. Only the wall clock tells how long they were open under earlier coordinators. A
    /// start in the future counts as now, so a clock that was ahead cannot keep a transaction open.
    pub(crate) fn date_loaded(&mut self, now_ms: i64, monotonic_ms: i64) {
        for entry in self.entries.values_mut() {
            entry.opened_ms = monotonic_ms.saturating_sub(now_ms.saturating_sub(entry.transaction.start_ms).max(0));
        }
    }

    pub(crate) fn get(&self, id: &str) -> Option<&Entry> {
        self.entries.get(id)
    }

    /// Returns the offset that the high watermark must reach before a client may learn anything about `id`.
    pub(crate) fn end_of(&self, id: &str) -> Offset {
        self.get(id).map_or(self.end, |entry| entry.offset + 1)
    }

    pub(crate) fn all(&self) -> impl ExactSizeIterator<Item = (&Arc<str>, &Entry)> {
        self.entries.iter()
    }

    pub(crate) fn unfinished(&self) -> impl Iterator<Item = (&Arc<str>, &Entry)> {
        self.unfinished.iter().filter_map(|id| self.entries.get_key_value(id))
    }

    /// Returns the ids without an unfinished transaction, beginning with the one that has been idle longest.
    pub(crate) fn finished(&self) -> impl Iterator<Item = (&Arc<str>, &Entry)> {
        self.finished.values().filter_map(|id| self.entries.get_key_value(id))
    }

    /// Applies a batch. Returns `None` at the first record that cannot be read.
    fn apply_batch(&mut self, from: Offset, batch: &[u8]) -> Option<()> {
        for record in Records::open(batch, DECOMPRESSED_BYTES_MAX).ok()?.iter() {
            let record = record.ok()?;
            let transaction = match record.value {
                Some(value) => Some(records::decode_value(value)?),
                None => None,
            };
            if record.offset >= from {
                self.apply(record.offset, records::decode_key(record.key?)?, transaction);
            }
        }
        Some(())
    }
}

impl Replayed for Table {
    fn take(&mut self, from: Offset, chunk: &[u8]) -> Option<Offset> {
        let mut next = None;
        for batch in batches(chunk) {
            let batch = batch.ok()?;
            next = Some(batch.header.end_offset());
            // Do not fail here: the same error would end every attempt to load the partition, on every node.
            if !batch.header.is_control() && self.apply_batch(from, batch.of(chunk)).is_none() {
                logging::error!(offset = %batch.header.base_offset, "skipping an unreadable batch of __transaction_state");
            }
        }
        next
    }
}

fn bytes_of(id: &str, transaction: &Transaction) -> usize {
    256 + id.len() + transaction.partitions.iter().map(|name| 32 + name.topic.len()).sum::<usize>()
}
