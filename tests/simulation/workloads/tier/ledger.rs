//! The records that one partition must have. Each acknowledgement and each read is checked against it at once.

use super::retention::Retention;
use crate::clients::producer::NewRecord;
use crate::clients::reader::Record;
use crate::report::fail;
use chaos_checker::history::Value;
use chaos_checker::history::table::{Content, Fate, Key, Row};
use highwater_platform::clock;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

#[derive(Clone, Default)]
pub struct Ledger {
    /// The topic and the partition, for messages.
    pub name: String,
    pub is_compacted: bool,
    /// The records that were acknowledged or read, by offset.
    pub rows: BTreeMap<i64, Row>,
    pub sent: BTreeMap<Value, Sent>,
    values: u64,
    /// The keys of the records that are not acknowledged yet. Compaction may have removed their older values already.
    pub keys_in_flight: Vec<Key>,
    pub acked_end: i64,
    /// The highest log start that a purge has asked for, and the highest that one has confirmed.
    pub purge_asked: i64,
    pub purged: i64,
    /// The highest log start that a leader has told, and that leader's epoch.
    pub told_start: (i64, i32),
    pub retention: Option<Retention>,
    /// Whether a restore has put the retention on hold.
    pub is_held: bool,
    /// The retention protects no record below this offset.
    expired_end: Cell<i64>,
    /// The size of all batches that were sent.
    bytes_sent: u64,
    /// The offsets whose objects the workload has removed or damaged.
    pub harmed: Vec<Range<i64>>,
    /// The names of those objects, and of the manifests that it has removed.
    pub harmed_objects: BTreeSet<String>,
    /// The offsets that a repair was allowed to skip.
    pub given_up: Vec<Range<i64>>,
}

#[derive(Clone, Copy)]
pub struct Sent {
    pub timestamp_ms: i64,
    /// A record of a transaction counts as aborted until its producer asks for the commit.
    pub fate: Fate,
    /// The size of the batches that were sent up to the end of this record's.
    pub bytes_until: u64,
    offset: Option<i64>,
}

impl Ledger {
    pub fn new(name: String, is_compacted: bool, retention: Option<Retention>) -> Ledger {
        Ledger { name, is_compacted, retention, ..Ledger::default() }
    }

    /// Returns a record with a new value, which the caller puts into a batch at once.
    pub fn new_row(&mut self, key: Key, fate: Fate) -> Row {
        self.values += 1;
        let value = Value::new(0, self.values);
        self.sent.insert(value, Sent { timestamp_ms: clock::wall_ms(), fate, bytes_until: 0, offset: None });
        Row { key, content: Content::Value(value) }
    }

    pub fn note_batch(&mut self, rows: &[Row], bytes: usize) {
        self.bytes_sent += bytes as u64;
        let bytes_until = self.bytes_sent;
        for row in rows {
            self.sent_mut(row).into_iter().for_each(|sent| sent.bytes_until = bytes_until);
        }
    }

    /// Whether the producers are idempotent. A leader forgets a producer whose batches in flight have expired.
    pub fn is_idempotent(&self) -> bool {
        !matches!(self.retention, Some(Retention::Millis(_)))
    }

    pub fn set_fate(&mut self, rows: &[Row], fate: Fate) {
        for row in rows {
            self.sent_mut(row).into_iter().for_each(|sent| sent.fate = fate);
        }
    }

    pub fn acknowledge(&mut self, client: &str, base: i64, rows: &[Row]) {
        (base..).zip(rows).for_each(|(offset, row)| self.note(client, offset, *row));
        self.acked_end = self.acked_end.max(base + rows.len() as i64);
    }

    /// Checks the records that a reader got while it passed `offsets`.
    pub fn check_read(&mut self, client: &str, offsets: Range<i64>, records: &[Record], is_read_committed: bool) {
        for Record { offset, key, value, .. } in records {
            let row = Row::of_bytes(key.as_deref(), value.as_deref());
            self.note(client, *offset, row);
            if is_read_committed && self.sent_of(&row).is_some_and(|sent| sent.fate == Fate::Aborted) {
                fail("aborted read", format_args!("{client} got {}@{offset}, which was not committed", self.name));
            }
        }
        let is_read = |offset: &i64| records.binary_search_by_key(offset, |record| record.offset).is_ok();
        if let Some(offset) = self.required(offsets.clone()).into_iter().find(|offset| !is_read(offset)) {
            fail("lost write", format_args!("{client} read {offsets:?} of {}, but not offset {offset}", self.name));
        }
    }

    /// Returns those of `offsets` whose records nothing may have removed, in order.
    pub fn required(&self, offsets: Range<i64>) -> Vec<i64> {
        let mut later_keys = BTreeSet::from_iter(self.keys_in_flight.iter().copied());
        let rows = self.rows.range(offsets.start.max(self.deletable_end())..).rev().filter(|(offset, row)| {
            let is_superseded = self.is_compacted && !later_keys.insert(row.key);
            let is_kept = !is_superseded && !self.given_up.iter().any(|range| range.contains(offset));
            is_kept && **offset < offsets.end && self.sent_of(row).is_some_and(|sent| sent.fate == Fate::Committed)
        });
        let mut required = Vec::from_iter(rows.map(|(offset, _)| *offset));
        required.reverse();
        required
    }

    /// Whether all records below `start` may be deleted.
    pub fn may_start_at(&self, start: i64) -> bool {
        start <= self.deletable_end()
    }

    /// Returns the first offset that no purge has asked for, and whose record the retention is known to protect.
    fn deletable_end(&self) -> i64 {
        let Some(retention) = self.retention.filter(|_| !self.is_held) else { return self.purge_asked };
        for (offset, row) in self.rows.range(self.expired_end.get().max(self.purge_asked)..) {
            if self.sent_of(row).is_some_and(|sent| !retention.may_delete(sent, self.bytes_sent)) {
                return *offset;
            }
            self.expired_end.set(offset + 1);
        }
        i64::MAX
    }

    pub fn is_harmed(&self, offset: i64) -> bool {
        self.harmed.iter().any(|harmed| harmed.contains(&offset))
    }

    /// Returns the timestamp of the record at an offset, if that is known.
    pub fn timestamp_at(&self, offset: i64) -> Option<i64> {
        self.sent_of(self.rows.get(&offset)?).map(|sent| sent.timestamp_ms)
    }

    /// Returns the ledger of a partition that was restored with these offsets.
    pub fn restored(&self, offsets: Range<i64>) -> Ledger {
        let mut ledger = self.clone();
        ledger.rows.retain(|offset, _| *offset < offsets.end);
        ledger.sent.retain(|_, sent| !self.is_idempotent() || sent.offset.is_none_or(|offset| offset < offsets.end));
        ledger.given_up.iter_mut().for_each(|range| range.end = range.end.min(offsets.end));
        (ledger.told_start, ledger.expired_end, ledger.is_held) = ((0, 0), Cell::new(0), true);
        Ledger { acked_end: offsets.end, purge_asked: offsets.start, purged: offsets.start, ..ledger }
    }

    fn note(&mut self, client: &str, offset: i64, row: Row) {
        let (name, is_idempotent) = (self.name.clone(), self.is_idempotent());
        let seen = format_args!("{name}@{offset} is {} for {client}", row.content);
        if let Some(other) = self.rows.insert(offset, row).filter(|other| *other != row) {
            fail("inconsistent offset", format_args!("{seen}, and was {} before", other.content));
        }
        match self.sent_mut(&row).map(|sent| *sent.offset.get_or_insert(offset)) {
            None if row.content != Content::Tombstone => fail("phantom", format_args!("{seen}, which was not sent")),
            Some(first) if first != offset && is_idempotent => {
                fail("duplicate", format_args!("{seen}, and is at offset {first} too"))
            }
            _ => {}
        }
    }

    fn sent_of(&self, row: &Row) -> Option<&Sent> {
        if let Content::Value(value) = row.content { self.sent.get(&value) } else { None }
    }

    fn sent_mut(&mut self, row: &Row) -> Option<&mut Sent> {
        if let Content::Value(value) = row.content { self.sent.get_mut(&value) } else { None }
    }
}

pub fn records_of(rows: &[Row]) -> Vec<NewRecord> {
    rows.iter().map(|row| (Some(row.key.to_string().into_bytes()), row.payload())).collect()
}
