//! The newest record of each transactional id in one partition of `__transaction_state`.

use super::machine::Transaction;
use super::types::{ConnectionNumber, State};
use highwater_ids::Offset;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The heap of an id without its text, in maps whose nodes are not full.
pub(crate) const ID_BYTES: usize = 336;
/// The heap of the task that completes a transaction, and of each partition with its copies in that task and in the
/// markers. Both count from the transaction's start, so that it can always finish.
const COMPLETION_BYTES: usize = 2_048;
const PARTITION_BYTES: usize = 128;

pub(crate) struct Entry {
    pub transaction: Transaction,
    /// The offset of the record. It may not be committed yet.
    pub offset: Offset,
    /// The newest connection on which the producer itself added partitions; 0 if none is known.
    pub connection: ConnectionNumber,
    /// When the latest transaction began, on this coordinator's monotonic clock.
    pub opened_ms: i64,
    /// This coordinator saw the id begin a transaction after an earlier one.
    has_reopened: bool,
    /// The log may have lost later records about this producer id.
    pub may_be_outdated: bool,
}

impl Entry {
    /// Tells whether the id is known to have served more than one transaction or producer.
    pub(crate) fn is_reused(&self) -> bool {
        self.has_reopened || self.transaction.producer.epoch.0 > 1
    }
}

#[derive(Default)]
pub(crate) struct Table {
    entries: BTreeMap<Arc<str>, Entry>,
    /// The ids that are open or completing. Most ids are idle, and the search for timeouts skips them.
    unfinished: BTreeSet<Arc<str>>,
    /// All other ids, by the offset of their record. The first has been idle longest.
    finished: BTreeMap<Offset, Arc<str>>,
    /// The size that counts against `highwater.transaction.state.max.bytes`.
    pub bytes: usize,
    /// The sum of [`heap_bytes`].
    pub heap_bytes: usize,
    /// The offset after the newest record.
    pub end: Offset,
}

impl Table {
    /// Builds the table from the newest record of each id, in any order.
    pub(crate) fn of(records: impl IntoIterator<Item = (Arc<str>, (Offset, Transaction))>, end: Offset) -> Table {
        let entry = |(offset, transaction)| Entry {
            transaction,
            offset,
            connection: 0,
            opened_ms: 0,
            has_reopened: false,
            may_be_outdated: false,
        };
        let entries: BTreeMap<_, _> = records.into_iter().map(|(id, record)| (id, entry(record))).collect();
        let select =
            |wanted: bool| entries.iter().filter(move |(_, entry)| entry.transaction.state.is_unfinished() == wanted);
        Table {
            unfinished: select(true).map(|(id, _)| id.clone()).collect(),
            finished: select(false).map(|(id, entry)| (entry.offset, id.clone())).collect(),
            bytes: entries.iter().map(|(id, entry)| bytes_of(id, &entry.transaction)).sum(),
            heap_bytes: entries.iter().map(|(id, entry)| heap_bytes(id, &entry.transaction)).sum(),
            entries,
            end,
        }
    }

    /// Applies the record at `offset`. `None` is a tombstone.
    pub(crate) fn apply(&mut self, offset: Offset, id: &str, transaction: Option<Transaction>) {
        self.end = offset + 1;
        self.unfinished.remove(id);
        let old = self.entries.remove_entry(id);
        if let Some((_, entry)) = &old {
            self.bytes -= bytes_of(id, &entry.transaction);
            self.heap_bytes -= heap_bytes(id, &entry.transaction);
            self.finished.remove(&entry.offset);
        }
        let Some(transaction) = transaction else { return };
        self.bytes += bytes_of(id, &transaction);
        self.heap_bytes += heap_bytes(id, &transaction);
        let opened_ms = old.as_ref().map_or(0, |(_, entry)| entry.opened_ms);
        let has_reopened = old.as_ref().is_some_and(|(_, entry)| {
            entry.has_reopened
                || entry.transaction.state == State::CompleteCommit && transaction.state == State::Ongoing
        });
        let may_be_outdated = old.as_ref().is_some_and(|(_, entry)| {
            entry.may_be_outdated && entry.transaction.producer.id == transaction.producer.id
        });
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
        self.entries.insert(id, Entry { transaction, offset, connection, opened_ms, has_reopened, may_be_outdated });
    }

    /// Notes that the log has lost records that came after those below `end`.
    pub(crate) fn note_loss(&mut self, end: Offset) {
        self.entries.values_mut().for_each(|entry| entry.may_be_outdated |= entry.offset < end);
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
    ///
    /// A clock that is ahead of the former coordinator's aborts them early by the difference. From here on, timeouts
    /// run on the monotonic clock.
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
}

/// Estimates the heap of an id with this record.
pub(crate) fn heap_bytes(id: &str, transaction: &Transaction) -> usize {
    let topics = transaction.partitions.chunk_by(|one, next| Arc::ptr_eq(&one.topic, &next.topic));
    let partitions: usize = topics.map(|names| names[0].topic.len() + names.len() * PARTITION_BYTES).sum();
    ID_BYTES + id.len() + usize::from(transaction.state.is_unfinished()) * COMPLETION_BYTES + partitions
}

fn bytes_of(id: &str, transaction: &Transaction) -> usize {
    256 + id.len() + transaction.partitions.iter().map(|name| 32 + name.topic.len()).sum::<usize>()
}
