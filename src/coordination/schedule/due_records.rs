//! Holds the bytes of the records that are due next, and reads them before their time.
//!
//! If due times are mixed, the records of one second lie in all batches of the log. So they are read in *rounds*. A round
//! takes from the index as many records as fit into memory, and reads each of their batches once.
//!
//! ```text
//! ── delivered ──┼── kept, or wanted by the round ──┼── only in the index ──→ due times
//!                                                  end
//! ```
//!
//! A step that finds a record missing reads its batch itself. So the first deliveries of a new leader are late by up to
//! one pass over the batches.

use super::index::Index;
use super::journal;
use super::types::{Entry, ScheduleError};
use highwater_budget::Lease;
use highwater_ids::Offset;
use highwater_proto::metadata::ScheduleBlock;
use highwater_records::due::due_ms;
use highwater_records::record::Record;
use highwater_replica::partition::Partition;
use highwater_transfer::lookup::{LOOKUP_BYTES, Piece};
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// A round begins at most this long before its first record is due, and reaches at most `HORIZON_MS` ahead.
const LEAD_MS: i64 = 10_000;
const HORIZON_MS: i64 = 30_000;
/// The most bytes that all partitions of a broker keep. Above it, each keeps only enough for its next step.
const BROKER_BYTES_MAX: usize = 24 << 20;
const STEP_BYTES_MAX: usize = 256 << 10;
/// About the memory that a wanted record takes, and a kept one besides its bytes.
const ENTRY_BYTES: usize = 80;

/// Returns the place of a record in the index. One without a valid header is due at once.
pub(crate) fn entry_of(record: &Record<'_>) -> Entry {
    Entry { due_ms: due_ms(record, record.timestamp_ms).ok().flatten().unwrap_or(0).max(0), offset: record.offset }
}

/// The log of a schedule.
pub(crate) trait ScheduleLog {
    fn block(&self, at: Offset) -> Result<ScheduleBlock, ScheduleError>;

    /// Reads some batches from the one with this offset on, and fills in their wanted records. Returns their offsets,
    /// which include `at`, and their size.
    fn read_wanted(&self, at: Offset, records: &mut DueRecords) -> Result<(Range<Offset>, usize), ScheduleError>;
}

impl ScheduleLog for Partition {
    fn block(&self, at: Offset) -> Result<ScheduleBlock, ScheduleError> {
        journal::read_block(self, at)
    }

    fn read_wanted(&self, at: Offset, records: &mut DueRecords) -> Result<(Range<Offset>, usize), ScheduleError> {
        let piece = Piece::read(self, at, LOOKUP_BYTES, false)?;
        let start = piece.batches.first().map_or(at, |first| first.header.base_offset.min(at));
        let _all_or_not = piece.visit_records(self, records.wanted_from(start).unwrap_or(at), |record| {
            records.fill(record.offset, Some(record.content()));
            let next = records.wanted_from(record.offset + 1).filter(|next| *next < piece.end);
            next.map_or(ControlFlow::Break(()), ControlFlow::Continue)
        })?;
        Ok((start..piece.end, piece.bytes.len()))
    }
}

/// The sums of all partitions of a broker.
#[derive(Default)]
pub(crate) struct KeptTotals {
    bytes: AtomicUsize,
    /// Counts the partitions that would keep more if they could. They share the memory evenly.
    short: AtomicUsize,
}

/// Invariant: all kept and wanted records lie below `end`. No promise rests on the reverse, because a record that is
/// neither begins a new round.
pub(crate) struct DueRecords {
    /// `None` stands for a record that the log no longer has.
    kept: BTreeMap<Entry, Option<Box<[u8]>>>,
    /// The due times of the records that the round has still to read.
    wanted: BTreeMap<Offset, i64>,
    end: Entry,
    content_bytes: usize,
    /// The bytes and the number of the latest records, for the size of the next round.
    sample: (usize, usize),
    /// No round begins early until fewer bytes are left. Records that did not fit would otherwise be read for ever.
    refill_bytes: usize,
    is_short: bool,
    /// Whether an early read of this round has failed. The record's own read will report that.
    has_failed: bool,
    /// The bytes and the shortage that `totals` includes.
    counted: (usize, bool),
    memory: Lease,
    totals: Arc<KeptTotals>,
    /// Counts the bytes that were read from the log. The caller may reset it.
    pub read_bytes: usize,
}

impl DueRecords {
    pub(crate) fn new(totals: Arc<KeptTotals>, memory: Lease) -> DueRecords {
        DueRecords {
            kept: BTreeMap::new(),
            wanted: BTreeMap::new(),
            end: Entry::first_at(i64::MIN),
            content_bytes: 0,
            sample: (0, 0),
            refill_bytes: usize::MAX,
            is_short: false,
            has_failed: false,
            counted: (0, false),
            memory,
            totals,
            read_bytes: 0,
        }
    }

    /// Returns the key, value and headers of the next record; `None` if it was deleted. Forgets all earlier records.
    pub(crate) fn content(
        &mut self,
        (log, index): (&impl ScheduleLog, &Index),
        entry: Entry,
        now_ms: i64,
    ) -> Result<Option<&[u8]>, ScheduleError> {
        self.forget_before(entry);
        while !self.kept.contains_key(&entry) {
            if !self.wanted.contains_key(&entry.offset) {
                self.cut(entry);
                self.begin_round(log, index, now_ms.max(entry.due_ms))?;
            }
            self.read(log, entry.offset)?;
            self.forget_before(entry);
        }
        Ok(self.kept[&entry].as_deref())
    }

    /// Takes a new record, if the last round would have read it.
    pub(crate) fn offer(&mut self, entry: Entry, content: &[u8]) {
        if entry < self.end {
            self.keep(entry, Some(content));
        }
    }

    pub(crate) fn wants_early_read(&self, index: &Index, now_ms: i64) -> bool {
        let has_room = self.bytes() < self.refill_bytes.min(self.allowance() / 4)
            && self.totals.bytes.load(Relaxed) < self.budget();
        let runs_out = || index.next_due_ms().is_some_and(|due| due.max(self.end.due_ms) < now_ms + LEAD_MS);
        !self.has_failed && (!self.wanted.is_empty() || (has_room && runs_out()))
    }

    /// Begins a round, or reads about `bytes_max` of its batches.
    pub(crate) fn read_early(&mut self, (log, index): (&impl ScheduleLog, &Index), now_ms: i64, bytes_max: usize) {
        self.read_bytes = 0;
        if self.wanted.is_empty() {
            self.has_failed = self.begin_round(log, index, now_ms).is_err();
        }
        while let Some(at) = self.wanted_from(Offset::ZERO).filter(|_| !self.has_failed && self.read_bytes < bytes_max)
        {
            self.has_failed = self.read(log, at).is_err();
        }
    }

    /// Forgets the records up to this one, which is delivered.
    pub(crate) fn forget_through(&mut self, last: Entry) {
        self.forget_before(Entry { offset: last.offset + 1, ..last });
    }

    /// Gives up the memory that other partitions need.
    pub(crate) fn trim(&mut self) {
        self.fit();
        if self.totals.bytes.load(Relaxed) > self.memory.pool().limit() / 3 {
            self.cut(Entry::first_at(i64::MIN));
            self.refill_bytes = 0;
        }
    }

    pub(crate) fn clear(&mut self) {
        self.cut(Entry::first_at(i64::MIN));
        self.refill_bytes = usize::MAX;
    }

    fn begin_round(&mut self, log: &impl ScheduleLog, index: &Index, now_ms: i64) -> Result<(), ScheduleError> {
        // The size of the records is unknown at first, so the first round has one.
        let (average, room) =
            (self.sample.0.checked_div(self.sample.1), self.round_bytes().saturating_sub(self.bytes()));
        let count = average.map_or(1, |average| room / (average + ENTRY_BYTES)).max(1);
        let horizon = Entry::first_at(now_ms.saturating_add(HORIZON_MS)).max(self.end);
        let (entries, end) = index.upcoming(self.end..horizon, count, &mut |at| log.block(at))?;
        self.wanted.append(&mut entries.into_iter().map(|entry| (entry.offset, entry.due_ms)).collect());
        (self.end, self.refill_bytes, self.has_failed) = (end, usize::MAX, false);
        (self.is_short, self.sample) = (end < horizon, average.map_or((0, 0), |average| (average, 1)));
        self.count();
        Ok(())
    }

    fn read(&mut self, log: &impl ScheduleLog, at: Offset) -> Result<(), ScheduleError> {
        let (offsets, bytes) = log.read_wanted(at, self)?;
        self.read_bytes += bytes;
        while let Some(missing) = self.wanted_from(offsets.start).filter(|offset| *offset < offsets.end) {
            self.fill(missing, None);
        }
        Ok(())
    }

    fn wanted_from(&self, from: Offset) -> Option<Offset> {
        self.wanted.range(from..).next().map(|(offset, _)| *offset)
    }

    fn fill(&mut self, offset: Offset, content: Option<&[u8]>) {
        if let Some(due_ms) = self.wanted.remove(&offset) {
            self.keep(Entry { due_ms, offset }, content);
        }
    }

    fn keep(&mut self, entry: Entry, content: Option<&[u8]>) {
        let former = self.kept.insert(entry, content.map(Box::from));
        self.content_bytes =
            self.content_bytes + content.map_or(0, <[u8]>::len) - former.as_ref().map_or(0, content_bytes);
        self.sample = (self.sample.0 + content.map_or(0, <[u8]>::len), self.sample.1 + 1);
        self.fit();
    }

    /// Drops the records that are due last, if this partition has too many. The first always stays.
    fn fit(&mut self) {
        if self.bytes() > self.allowance() {
            let (mut excess, mut end) = (self.bytes() - self.round_bytes().min(self.bytes()), None);
            for (entry, content) in self.kept.iter().skip(1).rev() {
                if excess == 0 {
                    break;
                }
                (excess, end) = (excess.saturating_sub(content_bytes(content) + ENTRY_BYTES), Some(*entry));
            }
            if let Some(end) = end {
                self.cut(end);
                (self.is_short, self.refill_bytes) = (true, self.bytes() / 4);
            }
        }
        self.count();
    }

    fn cut(&mut self, end: Entry) {
        self.content_bytes -= self.kept.split_off(&end).values().map(content_bytes).sum::<usize>();
        self.wanted.retain(|offset, due_ms| Entry { due_ms: *due_ms, offset: *offset } < end);
        self.end = end;
        self.count();
    }

    fn forget_before(&mut self, next: Entry) {
        while let Some(first) = self.kept.first_entry().filter(|first| *first.key() < next) {
            self.content_bytes -= content_bytes(&first.remove());
        }
        self.count();
    }

    fn bytes(&self) -> usize {
        self.content_bytes + (self.kept.len() + self.wanted.len()) * ENTRY_BYTES
    }

    fn budget(&self) -> usize {
        BROKER_BYTES_MAX.min(self.memory.pool().limit() / 4)
    }

    /// Returns the most bytes that this partition may keep now.
    fn allowance(&self) -> usize {
        let free = self.budget().saturating_sub(self.totals.bytes.load(Relaxed) - self.counted.0);
        let others_short = self.totals.short.load(Relaxed) - usize::from(self.counted.1);
        free.min(self.budget() / (others_short + 1)).max(STEP_BYTES_MAX)
    }

    /// A round leaves room for new records, and for those that are larger than the average.
    fn round_bytes(&self) -> usize {
        self.allowance() / 16 * 15
    }

    fn count(&mut self) {
        // Whole pages change seldom, which spares the counters that all cores share.
        let (bytes, is_short) = (self.bytes().next_multiple_of(4 << 10), self.is_short && self.bytes() > 0);
        if (bytes, is_short) != self.counted {
            self.totals.bytes.fetch_add(bytes.wrapping_sub(self.counted.0), Relaxed);
            self.totals.short.fetch_add(usize::from(is_short).wrapping_sub(self.counted.1.into()), Relaxed);
            self.memory.resize(bytes);
            self.counted = (bytes, is_short);
        }
    }
}

impl Drop for DueRecords {
    fn drop(&mut self) {
        self.clear();
    }
}

fn content_bytes(content: &Option<Box<[u8]>>) -> usize {
    content.as_ref().map_or(0, |content| content.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_budget::{Pool, Share};
    use std::cell::Cell;

    const RECORDS: i64 = 40_000;
    /// A quarter of it holds about 5,800 records of 100 bytes.
    const POOL_BYTES: usize = 4 << 20;

    struct Log {
        batch_records: i64,
        size_at: fn(Offset) -> Option<usize>,
        blocks: Vec<ScheduleBlock>,
        reads: Cell<i64>,
    }

    impl Log {
        fn content(&self, offset: Offset) -> Option<Vec<u8>> {
            (self.size_at)(offset).map(|size| offset.0.to_be_bytes().repeat(size / 8))
        }
    }

    impl ScheduleLog for Log {
        fn block(&self, at: Offset) -> Result<ScheduleBlock, ScheduleError> {
            Ok(self.blocks[at.0 as usize].clone())
        }

        fn read_wanted(&self, at: Offset, records: &mut DueRecords) -> Result<(Range<Offset>, usize), ScheduleError> {
            let start = Offset(at.0 - at.0 % self.batch_records);
            let (mut next, end) = (start, start + self.batch_records);
            while let Some(offset) = records.wanted_from(next).filter(|offset| *offset < end) {
                self.content(offset).into_iter().for_each(|content| records.fill(offset, Some(&content)));
                next = offset + 1;
            }
            self.reads.set(self.reads.get() + 1);
            Ok((start..end, 100 * self.batch_records as usize))
        }
    }

    struct Schedule {
        log: Log,
        index: Index,
        records: DueRecords,
        delivered: i64,
        /// The reads that a due record had to wait for.
        late_reads: i64,
    }

    impl Schedule {
        /// One record is due every `interval_ms`, and each batch has records of all times.
        fn mixed(batch_records: i64, interval_ms: i64, size_at: fn(Offset) -> Option<usize>) -> Schedule {
            let mut log = Log { batch_records, size_at, blocks: Vec::new(), reads: Cell::new(0) };
            let mut index = Index::default();
            for offset in (0..RECORDS).map(Offset) {
                index.add(Entry { due_ms: offset.0 * 7_919 % RECORDS * interval_ms, offset });
                if offset.0 % 15_000 == 14_999 {
                    let (mut chunk, blocks) = index.seal(Offset::ZERO, &mut |at| log.block(at)).unwrap();
                    chunk.first_block = log.blocks.len() as i64;
                    log.blocks.extend(blocks);
                    index.add_chunk(chunk);
                }
            }
            let records = DueRecords::new(Arc::default(), Pool::new(Share::QueueCache, POOL_BYTES).charge(0));
            Schedule { log, index, records, delivered: 0, late_reads: 0 }
        }

        fn read_early(&mut self, now_ms: i64) {
            while self.records.wants_early_read(&self.index, now_ms) {
                self.records.read_early((&self.log, &self.index), now_ms, 1 << 20);
                assert!(self.log.reads.get() < 100_000, "the reads go on for ever");
            }
        }

        fn deliver(&mut self, now_ms: i64) {
            let reads = self.log.reads.get();
            while self.index.next_due_ms().is_some_and(|due| due <= now_ms) {
                let picks = self.index.due(now_ms, 2_000, &mut |at| self.log.block(at)).unwrap();
                for (entry, _) in &picks {
                    let content = self.records.content((&self.log, &self.index), *entry, now_ms).unwrap();
                    assert_eq!(content, self.log.content(entry.offset).as_deref());
                    assert!(self.records.bytes() <= POOL_BYTES / 4 || self.records.kept.len() == 1);
                    self.records.forget_through(*entry);
                }
                self.index.remove(&picks);
                self.delivered += picks.len() as i64;
            }
            self.late_reads += self.log.reads.get() - reads;
        }

        fn run(mut self) -> Schedule {
            for now_ms in (-1_000..=RECORDS).step_by(100) {
                self.deliver(now_ms);
                self.read_early(now_ms);
            }
            assert_eq!((self.delivered, self.records.totals.bytes.load(Relaxed)), (RECORDS, 0));
            self
        }
    }

    #[test]
    fn no_record_with_a_mixed_time_waits_for_a_read() {
        let schedule = Schedule::mixed(200, 1, |_| Some(100)).run();
        let passes = schedule.log.reads.get() / 200;
        assert!(schedule.late_reads == 0 && passes <= 10, "{} {passes}", schedule.late_reads);
    }

    #[test]
    fn a_large_batch_of_overdue_records_is_read_once_for_each_filling_of_the_memory() {
        let mut schedule = Schedule::mixed(RECORDS, 1_000, |_| Some(100));
        schedule.deliver(RECORDS * 1_000);
        assert_eq!((schedule.delivered, schedule.late_reads), (RECORDS, 9));
    }

    #[test]
    fn deleted_records_and_those_above_the_limit_stop_nothing() {
        let size_at = |offset: Offset| (offset.0 % 7 > 0).then_some(if offset.0 % 9_001 == 1 { 2 << 20 } else { 100 });
        Schedule::mixed(200, 1, size_at).run();
    }

    #[test]
    fn two_partitions_share_the_memory_evenly() {
        let [mut first, mut second] = [(); 2].map(|()| Schedule::mixed(200, 1, |_| Some(100)));
        second.records.totals = first.records.totals.clone();
        first.read_early(-1);
        for now_ms in (0..5_000).step_by(100) {
            for schedule in [&mut second, &mut first] {
                schedule.records.trim();
                schedule.deliver(now_ms);
                schedule.read_early(now_ms);
            }
        }
        assert_eq!([&first, &second].map(|it| it.records.allowance()), [POOL_BYTES / 8; 2]);
    }
}
