//! One pass over a log, without the log's lock. It reads the dirty part for its keys, and then rewrites the segments
//! from the log's start on.
//!
//! The order matters. When a tombstone gets its horizon, or goes, the values that it deletes are gone from all segments
//! before it. So a group is rewritten only after the swap of the one before.
//!
//! A nearly full disk may lack the room to rewrite a segment. The pass goes on behind it, because the space that it
//! frees there lets the next pass do the rest.

use super::aborted::AbortedBatches;
use super::error::CompactionError;
use super::key_map::KeyMap;
use super::output::{Destination, NewSegment, SegmentWriter};
use super::plan::{self, ClosedSegment, Dirtiness};
use super::source::{Pace, visit_batches};
use super::state::{CompactionFile, CompactionState};
use super::survivors::{ANY_SIZE, Fate, Rules, Survivors};
use super::swap::Swap;
use crate::config::LogConfig;
use crate::disk::folder::context::Context;
use crate::error::ReadError;
use crate::partition::transactions::reader::AbortedReader;
use crate::partition::view::{LogVersion, Published, View};
use crate::segment::{SEGMENT_BYTES_MAX, Segment};
use highwater_ids::{Offset, ProducerEpoch, ProducerId};
use highwater_platform::disk;
use highwater_records::batch::BatchHeader;
use highwater_records::scan::{KeyMemory, scan};
use std::borrow::Cow;
use std::collections::{HashMap, HashSet, VecDeque};
use std::io;
use std::ops::{ControlFlow, Range};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

/// The part of a log that may be compacted, as it is at one moment.
pub struct Compactable {
    pub(super) view: Arc<View>,
    /// Number of closed segments that are durable, and below the last stable offset.
    pub(super) closed: usize,
    pub(super) context: Arc<Context>,
    pub(super) folder: Arc<Path>,
    pub(super) config: LogConfig,
    /// Gone once the log is closed.
    pub(super) file: Weak<CompactionFile>,
    /// Shows which segments retention has removed meanwhile.
    pub(super) published: Arc<Published>,
    pub(super) version: LogVersion,
    /// The last offset of each active producer. The batch that has it tells the producer's sequence and epoch.
    pub(super) last_of_producers: HashSet<Offset>,
    /// The first marker in each active producer's epoch, once the pass has met it. No other batch may tell that epoch.
    pub(super) epoch_markers: HashMap<(ProducerId, ProducerEpoch), OnceLock<Offset>>,
    pub(super) aborted: AbortedReader,
}

/// Rewritten segments, ready to take the place of the old ones.
pub struct Rewritten {
    pub(super) old: Vec<Arc<Segment>>,
    pub(super) new: Vec<NewSegment>,
    pub(super) swap: Swap,
    pub(super) version: LogVersion,
    pub(super) gaps_end: Offset,
    /// Tells the pass that the swap took place.
    pub(super) is_swapped: Arc<AtomicBool>,
}

/// A pass that is under way.
pub struct Pass {
    log: Compactable,
    segments: Vec<ClosedSegment>,
    groups: VecDeque<Range<usize>>,
    survivors: Survivors,
    /// The previous group, and whether its swap took place.
    previous: Option<(Range<usize>, Arc<AtomicBool>)>,
}

impl Compactable {
    /// Returns how much of the log waits for compaction. Reads little, and only what is not in memory.
    pub fn dirtiness(&self, now_ms: i64) -> Result<Dirtiness, CompactionError> {
        let file = self.file()?;
        let clean_end = file.state().clean_end;
        let is_overdue = file.repeat_until().is_some_and(|end| end > clean_end);
        let mut dirtiness = Dirtiness { is_overdue, ..Dirtiness::default() };
        for (segment, closed) in self.view.segments.iter().zip(self.old_enough(now_ms)?) {
            if closed.end <= clean_end {
                dirtiness.clean_bytes += closed.bytes;
                continue;
            }
            dirtiness.dirty_bytes += closed.bytes;
            if !dirtiness.is_overdue && self.config.max_compaction_lag_ms < i64::MAX {
                // The scrub reports a damaged header.
                let first = segment.locate(segment.base).ok().flatten();
                let oldest_ms = first.map_or(-1, |batch| batch.header.max_timestamp_ms);
                dirtiness.is_overdue = plan::is_overdue(oldest_ms, &self.config, now_ms);
            }
        }
        Ok(dirtiness)
    }

    /// Tells whether a pass over the clean part would remove tombstones now.
    pub fn has_expired_tombstones(&self, now_ms: i64, needed_from: Offset) -> Result<bool, CompactionError> {
        let CompactionState { clean_end, waiting, .. } = self.file()?.state();
        let are_expired =
            waiting.is_some_and(|one| now_ms >= one.horizon_ms && one.first_end <= needed_from.min(clean_end));
        Ok(are_expired && self.old_enough(now_ms)?.last().is_some_and(|last| last.end >= clean_end))
    }

    /// Begins a pass: reads the keys of the dirty part, as many as fit into `map_bytes_max`. The next pass covers the
    /// rest. A pass for expired tombstones leaves the dirty part alone until that is due. Returns `None` if there is
    /// nothing to do.
    ///
    /// `tombstones_needed_from`: below this offset, all replicas have removed what tombstones delete.
    pub fn begin_pass(
        self,
        now_ms: i64,
        map_bytes_max: usize,
        tombstones_needed_from: Offset,
        pace: Pace<'_>,
    ) -> Result<Option<Pass>, CompactionError> {
        let CompactionState { clean_end, gaps_end, .. } = self.file()?.state();
        let mut segments = self.old_enough(now_ms)?;
        let dirty = segments.partition_point(|segment| segment.end <= clean_end);
        let is_for_tombstones = self.has_expired_tombstones(now_ms, tombstones_needed_from)?
            && !self.dirtiness(now_ms)?.is_due(&self.config);
        let (mut covered_end, unread) = match segments[dirty..].last() {
            _ if is_for_tombstones => (clean_end, &[][..]),
            Some(last) => (last.end, &segments[dirty..]),
            None => return Ok(None),
        };
        let offsets = unread.first().map_or(0, |first| covered_end - clean_end.max(first.base));
        let mut newest = KeyMap::new(map_bytes_max, offsets.unsigned_abs());
        for (index, segment) in (dirty..).zip(unread) {
            if self.is_removed(segment.base) {
                continue;
            }
            let aborted = self.aborted_in(segment)?;
            let flow = visit_batches(&self.view, index, &mut self.unless_closed(pace), |header, batch, _| {
                // An aborted transaction replaces no value and deletes none.
                if header.is_control() || aborted.contains(header) {
                    return Ok(ControlFlow::Continue(()));
                }
                Ok(match note_keys(&mut newest, header, batch, clean_end) {
                    None => ControlFlow::Continue(()),
                    Some(full_at) => {
                        covered_end = full_at;
                        ControlFlow::Break(())
                    }
                })
            })?;
            if flow.is_break() {
                break;
            }
        }
        segments.retain(|segment| segment.base < covered_end);
        let groups = plan::groups(&segments, self.segment_bytes_max(), &self.config).into();
        let delete_retention_ms = self.config.delete_retention_ms;
        let compacted_end = clean_end.max(gaps_end);
        let unverified_end = if self.file()?.repeat_until().is_none() { clean_end } else { Offset::ZERO };
        let rules =
            Rules { covered_end, now_ms, delete_retention_ms, tombstones_needed_from, compacted_end, unverified_end };
        let survivors = Survivors::new(newest, rules);
        Ok(Some(Pass { log: self, segments, groups, survivors, previous: None }))
    }

    /// Returns the facts about the closed segments that are old enough to be compacted.
    fn old_enough(&self, now_ms: i64) -> io::Result<Vec<ClosedSegment>> {
        let pairs = self.view.segments.windows(2).take(self.closed);
        let facts = pairs.map(|pair| {
            let newest_ms = match pair[0].newest()? {
                Some((newest_ms, _)) => newest_ms,
                None => disk::modified_ms(&pair[0].log.path())?,
            };
            Ok(ClosedSegment { base: pair[0].base, end: pair[1].base, bytes: pair[0].size(), newest_ms })
        });
        let mut segments = facts.collect::<io::Result<Vec<_>>>()?;
        segments.truncate(plan::count_old_enough(&segments, &self.config, now_ms));
        Ok(segments)
    }

    fn aborted_in(&self, segment: &ClosedSegment) -> Result<AbortedBatches, CompactionError> {
        let found = self.aborted.overlapping(segment.base..segment.end).map_err(|error| match error {
            ReadError::Damaged(reason) => CompactionError::Disk(io::Error::other(reason)),
            error => error.into(),
        })?;
        Ok(AbortedBatches::new(found.iter().map(|one| (one.producer, one.first_offset..one.marker_offset)).collect()))
    }

    /// Whether retention has removed the segment with this base offset.
    fn is_removed(&self, base: Offset) -> bool {
        self.published.view().segments[0].base > base
    }

    /// Lets go of segments that were replaced, so that the disk can free their blocks.
    fn release(&mut self, group: Range<usize>) {
        let mut view = View::clone(&self.view);
        let behind = view.segments[group.end].clone();
        view.segments[group].fill(behind);
        self.view = Arc::new(view);
    }

    /// Whether the disk has room for new segments of this size, once the replaced ones are gone.
    fn has_room_for(&self, bytes: u64) -> bool {
        let fits = || bytes <= self.context.free_space.room_for_large_writes();
        fits() || {
            self.context.remover.wait();
            fits()
        }
    }

    fn segment_bytes_max(&self) -> u64 {
        self.config.segment_bytes.clamp(1, SEGMENT_BYTES_MAX)
    }

    fn file(&self) -> Result<Arc<CompactionFile>, CompactionError> {
        self.file.upgrade().ok_or(CompactionError::Outdated)
    }

    /// Ends the pass when the log is closed, too.
    fn unless_closed<'a>(&'a self, pace: Pace<'a>) -> impl FnMut(u64) -> bool + 'a {
        move |bytes| self.file.strong_count() > 0 && pace(bytes)
    }

    /// Whether a batch stays even if none of its records does. `end` is where the new segments end.
    fn must_stay(&self, header: &BatchHeader, end: Offset) -> bool {
        let is_last_of_producer = header.has_producer() && self.last_of_producers.contains(&header.last_offset());
        let begins_epoch = self.view.epochs.starts_in(header.base_offset..header.end_offset());
        self.is_epoch_marker(header) || header.end_offset() == end || is_last_of_producer || begins_epoch
    }

    fn is_epoch_marker(&self, header: &BatchHeader) -> bool {
        let is_first = |first: &OnceLock<Offset>| *first.get_or_init(|| header.base_offset) == header.base_offset;
        header.is_control()
            && self.epoch_markers.get(&(header.producer_id, header.producer_epoch)).is_some_and(is_first)
    }

    /// Takes the log's folder offline after a failed write or sync, unless the error passes. The new files are not part
    /// of the log yet, so a sync that fails for want of space loses nothing.
    fn written<T>(&self, result: io::Result<T>) -> Result<T, CompactionError> {
        result.map_err(|error| {
            if self.file.strong_count() == 0 || error.kind() == io::ErrorKind::NotFound {
                // The folder of a closed or moved log may be gone already.
                return CompactionError::Outdated;
            }
            if !disk::is_transient(&error) && !disk::is_open_failure(&error) {
                logging::error!(
                    folder = %self.folder.display(), %error,
                    "a disk error during compaction is final: the data folder goes offline; replace the disk and \
                     restart the node"
                );
                self.context.go_offline();
            }
            CompactionError::Disk(error)
        })
    }
}

/// Notes the keys of a batch's records from `from` on. If the map is full, returns the first offset without room.
pub(super) fn note_keys(newest: &mut KeyMap, header: &BatchHeader, batch: &[u8], from: Offset) -> Option<Offset> {
    if header.end_offset() <= from {
        return None;
    }
    // A batch that cannot be read whole stays as it is, and replaces nothing.
    scan(batch, ANY_SIZE, KeyMemory::Awaited, |_| {}).ok()?;
    let mut full_at = None;
    let noted = scan(batch, ANY_SIZE, KeyMemory::Awaited, |record| {
        if full_at.is_none() && record.offset >= from && record.key.is_some_and(|key| !newest.note(key, record.offset))
        {
            full_at = Some(record.offset);
        }
    });
    noted.ok().and(full_at)
}

impl Pass {
    /// Rewrites the next segments that have records to remove. The caller swaps them in with
    /// [`swap_compacted`](crate::partition::log::PartitionLog::swap_compacted) before it asks for more.
    ///
    /// Returns `None` once the pass is finished. The log remembers then that the part is clean.
    pub fn rewrite_next(&mut self, pace: Pace<'_>) -> Result<Option<Rewritten>, CompactionError> {
        if let Some((group, is_swapped)) = self.previous.take() {
            if !is_swapped.load(Ordering::Acquire) {
                return Err(CompactionError::Outdated);
            }
            self.log.release(group);
        }
        while let Some(mut group) = self.groups.pop_front() {
            while !group.is_empty() && self.log.is_removed(self.segments[group.start].base) {
                group.start += 1;
            }
            if group.is_empty() {
                continue;
            }
            let has_room = self.log.has_room_for(self.segments[group.clone()].iter().map(|one| one.bytes).sum());
            if group.len() > 1 && !has_room {
                group.rev().for_each(|index| self.groups.push_front(index..index + 1));
            } else if group.len() > 1 || self.changes(group.start, pace)? {
                if has_room || self.survivors_fit(group.start, pace)? {
                    return self.rewrite(group, pace).map(Some);
                }
                self.survivors.skip_segment();
            }
        }
        if self.survivors.has_skipped() {
            return Err(CompactionError::NoRoom);
        }
        let covered_end = self.survivors.covered_end();
        if let Some(offset) = self.survivors.oversized_batch {
            logging::info!(
                folder = %self.log.folder.display(), %offset,
                "an earlier release may have skipped the large batch at this offset, so compaction begins again there"
            );
            let repeated = self.log.file()?.repeat(self.log.version.generation, offset..covered_end);
            return if self.log.written(repeated)? { Ok(None) } else { Err(CompactionError::Outdated) };
        }
        if let Some(offset) = self.survivors.unreadable_batch {
            logging::warn!(
                folder = %self.log.folder.display(), %offset,
                "the records of the batch at this offset cannot be read, so compaction keeps it and all later tombstones"
            );
        }
        // A deletion below this offset has taken effect now, or this log did not have the record either.
        let done = CompactionState { clean_end: covered_end, deletions_end: covered_end, ..CompactionState::default() };
        self.raise(CompactionState { waiting: self.survivors.waiting, ..done })?;
        self.log.file()?.note_verified();
        Ok(None)
    }

    /// Whether the pass would remove anything from this segment.
    fn changes(&mut self, index: usize, pace: Pace<'_>) -> Result<bool, CompactionError> {
        let (log, survivors, end) = (&self.log, &mut self.survivors, self.segments[index].end);
        let (aborted, awaiting_marker) = (log.aborted_in(&self.segments[index])?, survivors.awaiting_marker.clone());
        let flow = visit_batches(&log.view, index, &mut log.unless_closed(pace), |header, batch, _| {
            Ok(match survivors.judge(header, batch, &aborted, log.must_stay(header, end)) {
                Fate::Stays => ControlFlow::Continue(()),
                Fate::Rewritten(_) | Fate::Removed => ControlFlow::Break(()),
            })
        })?;
        if flow.is_break() {
            // The rewrite judges this segment again from its beginning.
            survivors.awaiting_marker = awaiting_marker;
        }
        Ok(flow.is_break())
    }

    /// Whether the disk has room for the records of this segment that survive. Writes nothing, because a rewrite that
    /// fails would take the last free bytes from others.
    fn survivors_fit(&mut self, index: usize, pace: Pace<'_>) -> Result<bool, CompactionError> {
        let (log, survivors, end) = (&self.log, &mut self.survivors, self.segments[index].end);
        let (aborted, awaiting_marker) = (log.aborted_in(&self.segments[index])?, survivors.awaiting_marker.clone());
        let (room, mut bytes) = (log.context.free_space.room_for_large_writes(), 0);
        let flow = visit_batches(&log.view, index, &mut log.unless_closed(pace), |header, batch, _| {
            bytes += match survivors.judge(header, batch, &aborted, log.must_stay(header, end)) {
                Fate::Stays => batch.len() as u64,
                Fate::Rewritten(rest) => rest.len() as u64,
                Fate::Removed => 0,
            };
            Ok(if bytes <= room { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        survivors.awaiting_marker = awaiting_marker;
        Ok(flow.is_continue())
    }

    fn rewrite(&mut self, group: Range<usize>, pace: Pace<'_>) -> Result<Rewritten, CompactionError> {
        let old = self.log.view.segments[group.clone()].to_vec();
        let (new, swap) = self.write(group.clone(), &old, pace)?;
        // Readers that hold the old segments go on with their files, whoever has the names then.
        old.iter().try_for_each(|segment| segment.keep_open())?;
        let gaps_end = self.survivors.covered_end();
        let removed_tombstones_end = self.survivors.removed_tombstones_end();
        self.raise(CompactionState { gaps_end, removed_tombstones_end, ..CompactionState::default() })?;
        self.log.written(swap.prepare(&self.log.folder))?;
        let is_swapped = Arc::new(AtomicBool::new(false));
        self.previous = Some((group, is_swapped.clone()));
        Ok(Rewritten { old, new, swap, version: self.log.version, gaps_end, is_swapped })
    }

    /// Writes what survives of a group. A batch that was compressed again may be larger than before, so the group may
    /// need more segments than it had.
    fn write(
        &mut self,
        group: Range<usize>,
        old: &[Arc<Segment>],
        pace: Pace<'_>,
    ) -> Result<(Vec<NewSegment>, Swap), CompactionError> {
        let (log, survivors) = (&self.log, &mut self.survivors);
        let end = self.segments[group.end - 1].end;
        let destination = Destination::new(&log.context, &log.folder, &log.config);
        let modified = old.iter().map(|segment| disk::modified_ms(&segment.log.path()));
        let modified_ms = modified.collect::<io::Result<Vec<_>>>()?.into_iter().max().unwrap_or(0);
        let mut writer = log.written(SegmentWriter::begin(&destination, self.segments[group.start].base))?;
        let mut new = Vec::new();
        for index in group {
            let aborted = log.aborted_in(&self.segments[index])?;
            let _whole = visit_batches(&log.view, index, &mut log.unless_closed(pace), |header, batch, pace| {
                let batch = match survivors.judge(header, batch, &aborted, log.must_stay(header, end)) {
                    Fate::Stays => Cow::Borrowed(batch),
                    Fate::Rewritten(bytes) => Cow::Owned(Vec::from(bytes)),
                    Fate::Removed => return Ok(ControlFlow::Continue(())),
                };
                if writer.size() > 0 && writer.size() + batch.len() as u64 > log.segment_bytes_max() {
                    let next = log.written(SegmentWriter::begin(&destination, writer.end()))?;
                    let full = std::mem::replace(&mut writer, next);
                    new.push(log.written(full.finish(modified_ms))?);
                }
                log.written(writer.add(&batch))?;
                if pace(batch.len() as u64) { Ok(ControlFlow::Continue(())) } else { Err(CompactionError::Stopped) }
            })?;
        }
        new.push(log.written(writer.finish(modified_ms))?);
        let bases = new.iter().map(|segment| segment.base).collect();
        let swap = Swap { id: destination.swap_id, new: bases, old: old.iter().map(|segment| segment.base).collect() };
        Ok((new, swap))
    }

    /// Notes the progress beside the log, durably.
    fn raise(&self, to: CompactionState) -> Result<(), CompactionError> {
        let raised = self.log.file()?.raise(self.log.version.generation, to);
        if self.log.written(raised)? { Ok(()) } else { Err(CompactionError::Outdated) }
    }
}
