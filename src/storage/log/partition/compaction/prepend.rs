//! Puts records from the bucket in front of a log, and so lowers its start.
//!
//! The new segments are written and swapped in like those of a pass. The log start falls last, so after a crash they
//! lie below it, and retention removes them. Batches of aborted transactions are left out, because the index of aborted
//! transactions only grows at its end.

use super::aborted::AbortedBatches;
use super::output::{Destination, NewSegment, SegmentWriter};
use super::state::{CompactionFile, CompactionState};
use super::swap::Swap;
use crate::error::ReadError;
use crate::partition::epochs::Epochs;
use crate::partition::tier::UploadSource;
use crate::partition::transactions::types::AbortedTransaction;
use crate::segment::Segment;
use highwater_ids::*;
use highwater_platform::clock;
use highwater_records::batch::{self, BatchHeader};
use highwater_records::builder::empty_batch;
use std::io;
use std::sync::{Arc, Weak};

const READ_BYTES: usize = 1 << 20;

/// Writes the segments from a new log start up to the log's first whole segment. It needs no lock.
pub struct PrefixWriter {
    target: Target,
    destination: Destination,
    source: UploadSource,
    compaction: Weak<CompactionFile>,
    segment_bytes: u64,
    /// The base offset and the writer of the newest segment.
    current: Option<(Offset, SegmentWriter)>,
    finished: Vec<NewSegment>,
    epochs: Epochs,
    gaps_end: Offset,
}

/// Segments that are durable but for their names.
pub struct Prefix {
    pub(super) target: Target,
    pub(super) segments: Vec<NewSegment>,
    pub(super) swap: Swap,
    pub(super) epochs: Epochs,
    pub(super) gaps_end: Offset,
}

pub(super) struct Target {
    pub generation: u64,
    pub new_start: Offset,
    pub old_start: Offset,
    /// The segments with bytes below the old start. Those bytes may be damaged, so the segments are replaced.
    pub replaced: Vec<Arc<Segment>>,
    /// The base of the first segment that stays.
    pub end: Offset,
}

impl PrefixWriter {
    pub(super) fn new(
        target: Target,
        destination: Destination,
        source: UploadSource,
        compaction: Weak<CompactionFile>,
        segment_bytes: u64,
    ) -> PrefixWriter {
        let (finished, epochs, gaps_end) = (Vec::new(), Epochs::default(), Offset::ZERO);
        PrefixWriter {
            target,
            destination,
            source,
            compaction,
            segment_bytes,
            current: None,
            finished,
            epochs,
            gaps_end,
        }
    }

    /// Adds whole batches that were checked, in their order. Those that the log has itself are left out.
    pub fn add(&mut self, batches: &[u8], aborted: &[AbortedTransaction]) -> io::Result<()> {
        // A pass may use the disk's reserve, because it frees space. These records only take space.
        self.destination.context.free_space.ask(batches.len() as u64)?;
        let aborted = aborted.iter().map(|one| (one.producer, one.first_offset..one.marker_offset));
        let aborted = AbortedBatches::new(aborted.collect());
        for found in batch::batches(batches).map_while(Result::ok) {
            let header = &found.header;
            let is_wanted = header.end_offset() > self.target.new_start && header.base_offset < self.target.old_start;
            if !is_wanted {
                continue;
            }
            if header.is_control() || !aborted.contains(header) {
                self.write(header, found.of(batches))?;
            } else if self.epochs.latest().is_none_or(|(latest, _)| latest < header.leader_epoch) {
                // Followers compare their logs with this one by the offsets at which the epochs begin.
                let (empty, batch) = empty_batch(header.base_offset.max(self.target.new_start), header.leader_epoch);
                self.write(&empty, &batch)?;
            }
        }
        Ok(())
    }

    /// Adds the records of the replaced segments, and makes all files durable. Compaction may have removed tombstones
    /// from the added batches below `clean_end`. Returns `None` if the log was cut or closed meanwhile.
    pub fn finish(mut self, clean_end: Offset) -> Result<Option<Prefix>, ReadError> {
        let Target { generation, new_start, old_start, end, .. } = self.target;
        let (source, mut from) = (self.source.clone(), old_start);
        while from < end {
            let next = source.read(from, READ_BYTES, end, |header, batch| Ok(self.write(header, batch)?))?;
            from = if next > from { next } else { end };
        }
        if self.current.as_ref().is_none_or(|(_, writer)| writer.end() < end) {
            // A segment must end where the next one begins.
            let epoch = self.epochs.latest().map_or(LeaderEpoch(0), |(epoch, _)| epoch);
            let (header, batch) = empty_batch(end + -1, epoch);
            self.write(&header, &batch)?;
        }
        if let Some((_, writer)) = self.current.take() {
            self.finished.push(writer.finish(clock::wall_ms())?);
        }
        let state = CompactionState {
            gaps_end: self.gaps_end,
            deletions_end: clean_end,
            removed_tombstones_end: clean_end.min(old_start),
            ..CompactionState::default()
        };
        let Some(file) = self.compaction.upgrade() else { return Ok(None) };
        // No pass of this log has seen the new records.
        if !file.raise(generation, state)? || !file.repeat(generation, new_start..new_start)? {
            return Ok(None);
        }
        let new: Vec<Offset> = self.finished.iter().map(|segment| segment.base).collect();
        // A swap needs an old segment. One that has the name of a new segment is left alone.
        let old = self.target.replaced.iter().map(|segment| segment.base).chain(new.first().copied()).collect();
        let swap = Swap { id: self.destination.swap_id, new, old };
        swap.prepare(&self.destination.folder)?;
        let PrefixWriter { target, finished: segments, epochs, gaps_end, .. } = self;
        Ok(Some(Prefix { target, segments, swap, epochs, gaps_end }))
    }

    /// Writes a batch, unless it is there already. Both the bucket and the log may have the batch at the old start.
    fn write(&mut self, header: &BatchHeader, batch: &[u8]) -> io::Result<()> {
        let first_base = header.base_offset.min(self.target.new_start);
        let end = self.current.as_ref().map_or(first_base, |(_, writer)| writer.end());
        if header.base_offset < end {
            return Ok(());
        }
        let is_too_far = |base: Offset| header.last_offset() - base > i64::from(i32::MAX);
        let (base, mut writer) = match self.current.take() {
            Some((base, writer)) if writer.size() + batch.len() as u64 <= self.segment_bytes && !is_too_far(base) => {
                (base, writer)
            }
            full => {
                if let Some((_, writer)) = full {
                    self.finished.push(writer.finish(clock::wall_ms())?);
                }
                (end, SegmentWriter::begin(&self.destination, end)?)
            }
        };
        if is_too_far(base) {
            // The index of one segment cannot span the gap, so an empty batch ends this segment inside it.
            let epoch = self.epochs.latest().map_or(header.leader_epoch, |(epoch, _)| epoch);
            let offset = (base + i64::from(i32::MAX)).min(header.base_offset + -1);
            writer.add(&empty_batch(offset, epoch).1)?;
            (self.current, self.gaps_end) = (Some((base, writer)), offset);
            return self.write(header, batch);
        }
        writer.add(batch)?;
        self.current = Some((base, writer));
        self.epochs.assign(header.leader_epoch, header.base_offset);
        if header.base_offset > end {
            self.gaps_end = header.base_offset;
        }
        Ok(())
    }
}
