//! The state of one partition's schedule on its leader. Its methods read the log, so they need a thread that may block.

use super::due_records::{DueRecords, entry_of};
use super::index::{Index, block_records, chunk_records};
use super::journal::{self, READ_BYTES, Tail};
use super::output::Output;
use super::types::ScheduleError;
use highwater_budget::{Lease, Share, pool};
use highwater_ids::Offset;
use highwater_metadata::image::Image;
use highwater_metadata::share_state::partition_of;
use highwater_proto::metadata::{ScheduleBlock, ScheduleCheckpoint, ScheduleChunk, Transfer};
use highwater_records::builder::{BatchBuilder, RECORD_START_BYTES_MAX};
use highwater_replica::partition::Partition;
use highwater_transfer::lookup::{Piece, for_each_record};
use highwater_transfer::series::offsets_of;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

/// The memory of a partition without records: its state and its task.
const PARTITION_BYTES: usize = 8 << 10;
/// The most records in one step.
const STEP_RECORDS_MAX: usize = 2_000;
/// A turn reads about this many bytes, for new records or for those that are due soon. Due records wait meanwhile.
const TURN_BYTES_MAX: usize = 4 << 20;
/// A step reads about this many bytes for its own records.
const STEP_READ_BYTES_MAX: usize = 16 << 20;
/// A checkpoint is due after this many bytes of the log, because a new leader reads them again.
const CHECKPOINT_BYTES: usize = 32 << 20;
/// While memory is short, a partition keeps this many blocks, and only this many fresh records for long.
const SPARED_BLOCKS: usize = 4;
const SPARED_RECORDS: usize = 32;

/// Invariant: each committed record below `scanned_end` is in the index, in the step under way, or delivered. Of the
/// later ones, only those in `delivered` are delivered.
pub(crate) struct Scheduler {
    source: Arc<Partition>,
    pub index: Index,
    pub scanned_end: Offset,
    /// Records that a former leader delivered after its last checkpoint, until the scan has passed them.
    delivered: BTreeSet<Offset>,
    /// The log's end at the time of the load.
    loaded_end: Offset,
    /// The log's start as this leader found or set it.
    pub log_start: Offset,
    /// The newest step.
    pub transfer: Option<Transfer>,
    /// The offset of the journal entry that holds it.
    pub last_entry: Option<Offset>,
    pub output: Output,
    /// The bytes that were scanned, and the records that were delivered, since the last checkpoint.
    since_checkpoint: (usize, usize),
    pub records: DueRecords,
    memory: Lease,
    /// The fixed part counts like its replica, because it cannot give way to share groups.
    _fixed_memory: Lease,
}

/// Due records that have left the index.
pub(crate) struct Planned {
    pub offsets: Vec<Offset>,
    pub taken: BTreeMap<i64, u32>,
    pub batch: BatchBuilder,
}

impl Scheduler {
    /// All of `log` must be below the high watermark.
    pub(crate) fn load(
        source: Arc<Partition>,
        log: Range<Offset>,
        records: DueRecords,
        image: &Image,
    ) -> Result<Scheduler, ScheduleError> {
        let Tail { checkpoint, steps, last } = journal::read_tail(&source, log.clone())?;
        let ScheduleCheckpoint { scanned_end, mut transfer, chunks, mut output } = checkpoint.unwrap_or_default();
        let (mut index, scanned_end) = (Index::of(chunks), log.start.max(Offset(scanned_end)));
        let (mut delivered, mut stepped) = (BTreeSet::new(), 0);
        for step in steps.into_iter().rev() {
            index.advance(&step.taken);
            (transfer, output) = (step.transfer, step.output);
            let offsets = transfer.as_ref().map(offsets_of).unwrap_or_default();
            stepped += offsets.len();
            delivered.extend(offsets.into_iter().filter(|offset| *offset >= scanned_end));
        }
        index.follow_start(log.start, &mut |offset| journal::read_block(&source, offset))?;
        let (log_start, since_checkpoint) = (log.start, (0, stepped));
        Ok(Scheduler {
            source,
            index,
            scanned_end,
            delivered,
            loaded_end: log.end,
            log_start,
            output: Output::load(output, transfer.as_ref().and_then(|step| partition_of(&step.target)), image),
            transfer,
            last_entry: last,
            since_checkpoint,
            records,
            memory: pool(Share::Queues).charge(0),
            _fixed_memory: pool(Share::Logs).charge(PARTITION_BYTES),
        })
    }

    /// Returns the step whose records the target may not have yet.
    pub(crate) fn step_under_way(&self) -> Option<&Transfer> {
        self.transfer.as_ref().filter(|step| !step.offsets.is_empty())
    }

    /// Whether the index has all committed records that the log had at the time of the load.
    pub(crate) fn has_scanned_old_records(&self) -> bool {
        self.scanned_end >= self.loaded_end || self.scanned_end >= self.source.status().last_stable
    }

    /// Returns an offset below which all records are delivered.
    pub(crate) fn oldest(&self) -> Option<Offset> {
        self.step_under_way().into_iter().flat_map(offsets_of).chain(self.index.oldest()).min()
    }

    /// Adds the next committed records to the index.
    pub(crate) fn scan(&mut self, last_stable: Offset) -> Result<(), ScheduleError> {
        let (mut bytes, fresh_max) = (0, self.fresh_max());
        while self.scanned_end < last_stable && bytes < TURN_BYTES_MAX {
            let piece = Piece::read(&self.source, self.scanned_end, READ_BYTES, true)?;
            bytes += piece.bytes.len();
            self.since_checkpoint.0 += piece.bytes.len();
            let visited = piece.visit_records(&self.source, self.scanned_end, |record| {
                if self.index.fresh_count() >= fresh_max && self.delivered.is_empty() {
                    return ControlFlow::Break(());
                }
                if !self.delivered.remove(&record.offset) {
                    let entry = entry_of(record);
                    self.index.add(entry);
                    self.records.offer(entry, record.content());
                }
                self.scanned_end = record.offset + 1;
                ControlFlow::Continue(self.scanned_end)
            })?;
            if visited.is_break() {
                return Ok(());
            }
            self.scanned_end = piece.end;
            self.delivered = self.delivered.split_off(&piece.end);
        }
        Ok(())
    }

    /// Takes the next due records out of the index, as many as fit into one batch. The caller must store their step, or
    /// else drop this scheduler.
    pub(crate) fn plan(&mut self, now_ms: i64, bytes_max: usize) -> Result<Option<Planned>, ScheduleError> {
        // After an outage, a record that is not scanned yet may have been due before those in the index.
        if !self.has_scanned_old_records() {
            return Ok(None);
        }
        let mut picks = self.index.due(now_ms, STEP_RECORDS_MAX, &mut |at| journal::read_block(&self.source, at))?;
        let (mut batch, mut count) = (BatchBuilder::new(), 0);
        self.records.read_bytes = 0;
        while let Some((entry, _)) = picks.get(count).filter(|_| self.records.read_bytes < STEP_READ_BYTES_MAX) {
            let content = self.records.content((&*self.source, &self.index), *entry, now_ms)?;
            // A purge may have ended inside the record's batch.
            if let Some(content) = content.filter(|_| entry.offset >= self.log_start) {
                if !batch.is_empty() && batch.size() + RECORD_START_BYTES_MAX + content.len() > bytes_max {
                    break;
                }
                batch.append_content(now_ms, content);
            }
            count += 1;
        }
        picks.truncate(count);
        let Some((last, _)) = picks.last() else { return Ok(None) };
        self.records.forget_through(*last);
        self.records.trim();
        self.since_checkpoint.1 += count;
        let offsets = picks.iter().map(|(entry, _)| entry.offset).collect();
        Ok(Some(Planned { offsets, taken: self.index.remove(&picks), batch }))
    }

    /// Whether records that are due soon should be read now.
    pub(crate) fn wants_early_read(&self, now_ms: i64) -> bool {
        self.has_scanned_old_records() && self.records.wants_early_read(&self.index, now_ms)
    }

    pub(crate) fn read_early(&mut self, now_ms: i64) {
        self.records.read_early((&*self.source, &self.index), now_ms, TURN_BYTES_MAX);
        self.records.trim();
    }

    /// Makes the batch of a stored step again.
    pub(crate) fn batch_again(&self, offsets: &[Offset], now_ms: i64) -> Result<BatchBuilder, ScheduleError> {
        let mut contents = BTreeMap::new();
        for_each_record(&self.source, BTreeSet::from_iter(offsets.iter().copied()), |offset, record| {
            contents.extend(record.map(|record| (offset, record.content().to_vec())));
            true
        })?;
        let mut batch = BatchBuilder::new();
        offsets
            .iter()
            .filter_map(|offset| contents.get(offset))
            .for_each(|content| batch.append_content(now_ms, content));
        Ok(batch)
    }

    /// Schedules give way before the share groups in their pool (`share/memory.rs`), because the log can hold an index.
    fn is_memory_short(&self) -> bool {
        self.memory.pool().used() > self.memory.pool().limit() / 4
    }

    /// Brings the lease up to date, and frees blocks if memory is short.
    pub(crate) fn count_memory(&mut self) {
        if self.is_memory_short() {
            let pool = self.memory.pool();
            self.index.unload_blocks(if pool.used() < pool.limit() / 2 { SPARED_BLOCKS } else { 0 });
        }
        let delivered_bytes = 2 * self.delivered.len() * size_of::<Offset>();
        self.memory.resize(self.index.memory_bytes() + delivered_bytes);
    }

    /// Returns the number of fresh records at which a checkpoint moves them to the log.
    fn fresh_max(&self) -> usize {
        if self.is_memory_short() { block_records() } else { chunk_records() }
    }

    /// `tidies` is true every few seconds.
    pub(crate) fn needs_checkpoint(&self, tidies: bool) -> bool {
        let must_yield = tidies && self.is_memory_short();
        let fresh_max = if must_yield { SPARED_RECORDS } else { self.fresh_max() };
        let (bytes, stepped) = self.since_checkpoint;
        let is_long = bytes >= CHECKPOINT_BYTES || stepped >= chunk_records() || self.index.fresh_count() >= fresh_max;
        self.delivered.is_empty() && (is_long || self.index.has_purged(self.log_start))
    }

    /// Begins a checkpoint, and returns its new chunk. The caller must finish it, or else drop this scheduler.
    pub(crate) fn seal(&mut self) -> Result<(ScheduleChunk, Vec<ScheduleBlock>), ScheduleError> {
        self.since_checkpoint = (0, 0);
        self.index.seal(self.log_start, &mut |offset| journal::read_block(&self.source, offset))
    }

    pub(crate) fn checkpoint(&self, image: &Image) -> ScheduleCheckpoint {
        ScheduleCheckpoint {
            scanned_end: self.scanned_end.0,
            transfer: self.transfer.clone(),
            chunks: self.index.chunks(),
            output: self.output.stored(image),
        }
    }
}
