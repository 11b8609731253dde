//! Removing the end of a log, because a follower has diverged, or all of it.

use super::checkpoint::Content;
use super::discarded::DiscardedFiles;
use super::log::PartitionLog;
use super::producer_snapshot::{rebuild_producers, take_in};
use super::producers::Producers;
use super::recovery_point::file::RecoveryPoint;
use super::segment_age::SegmentAge;
use super::segment_list::SegmentList;
use super::tier::DetachedProducers;
use super::writer::SegmentWriter;
use crate::disk::folder::remover;
use crate::error::{ReadError, TruncateError};
use crate::segment::Segment;
use crate::segment::walk::Walk;
use highwater_ids::*;
use highwater_platform::{clock, disk, threads};
use std::io;
use std::path::Path;

/// The most segments whose files are renamed one by one while the log is locked.
const RENAMED_SEGMENTS_MAX: usize = 64;

/// A planned cut, with everything that had to be read for it. So damage in those bytes shows before anything is
/// changed.
pub(super) struct TruncationPlan {
    /// Number of segments that stay. The last of them is cut.
    kept: usize,
    /// Where that segment is cut. A batch of offset `end` began there.
    position: u64,
    end: Offset,
    /// The largest timestamp left in that segment.
    newest: Option<(i64, Offset)>,
    producers: Producers,
}

impl PartitionLog {
    /// Cuts the log at `offset`: rolls back epochs and producer state, lowers the durable end, and bumps the
    /// generation. The records cut off are durably gone from the disk when this returns.
    ///
    /// A batch is never cut in two. If `offset` lies inside one, the log ends where that batch began, so the caller
    /// must go on from `log_end()`. If `offset` lies below the first segment, the log begins anew at `offset`.
    ///
    /// A compacted part is not cut either. Records below `offset` may have been removed because of newer ones above it,
    /// so the log begins anew at its log start.
    pub fn truncate_to(&mut self, offset: Offset) -> Result<(), TruncateError> {
        self.check_writable()?;
        if offset >= self.log_end() {
            return Ok(());
        }
        threads::blocking(|| self.truncate(offset))
    }

    /// Returns `offset`, or a higher one if a cut there would remove many segments. The caller then cuts in steps, and
    /// releases the log's lock in between.
    pub fn next_cut_towards(&self, offset: Offset) -> Offset {
        let first_removed = self.segments.len().checked_sub(RENAMED_SEGMENTS_MAX);
        first_removed.map_or(offset, |index| self.segments[index].base.max(offset))
    }

    /// Like [`truncate_to`](PartitionLog::truncate_to), for records of a mirror that were never committed. Its gaps come
    /// from the source, which still has the newer records that caused them. So the log keeps all below `offset`.
    pub fn truncate_mirrored(&mut self, offset: Offset) -> Result<(), TruncateError> {
        if offset < self.compaction().clean_end || offset < self.segments[0].base || offset >= self.log_end() {
            return self.truncate_to(offset);
        }
        self.check_writable()?;
        threads::blocking(|| {
            let plan = self
                .end_of_batches_below(offset)
                .and_then(|(kept, position, end)| self.plan_truncation_at(kept, position, end));
            self.carry_out(plan, offset)
        })
    }

    /// Returns the place behind the last batch that ends at or below `offset`, as the arguments of a plan. A log must not
    /// end in a gap, because a recovery would miss the records there.
    fn end_of_batches_below(&self, offset: Offset) -> Result<(usize, u64, Offset), ReadError> {
        let kept = self.segments.count_below(offset) + 1;
        let segment = &self.segments[kept - 1];
        let (mut position, mut end) = (0, segment.base);
        if offset > segment.base
            && let Some(step) = segment.locate(Offset(offset.0 - 1))?.filter(|step| step.header.end_offset() == offset)
        {
            return Ok((kept, step.end(), offset));
        }
        if segment.size() > 0 {
            let content = segment.content()?;
            let mut walk = Walk::for_pass(&content, 0, segment.size());
            while let Some(step) = walk.step()?.filter(|step| step.header.end_offset() <= offset) {
                (position, end) = (step.end(), step.header.end_offset());
            }
        }
        Ok((kept, position, end))
    }

    fn truncate(&mut self, offset: Offset) -> Result<(), TruncateError> {
        if offset < self.segments[0].base {
            return Ok(self.restart_at(offset)?);
        }
        if offset < self.segments.gaps_end() {
            return Ok(self.restart_at(self.log_start())?);
        }
        match self.plan_truncation(offset) {
            Ok(cut) if cut.end < self.segments.gaps_end() => Ok(self.restart_at(self.log_start())?),
            plan => self.carry_out(plan, offset),
        }
    }

    fn carry_out(&mut self, plan: Result<TruncationPlan, ReadError>, offset: Offset) -> Result<(), TruncateError> {
        match plan {
            Ok(cut) => Ok(self.apply_truncation(cut).map_err(|error| self.offline_after(error))?),
            // Nothing was changed yet.
            Err(ReadError::Disk(error)) => {
                self.go_offline_unless_transient(&error);
                Err(error.into())
            }
            Err(error) => {
                let damaged_from = self.first_lost_header(offset)?;
                Err(TruncateError::Damaged { damaged_from, reason: error.to_string() })
            }
        }
    }

    fn plan_truncation(&self, offset: Offset) -> Result<TruncationPlan, ReadError> {
        let kept = self.segments.count_below(offset) + 1;
        let active = &self.segments[kept - 1];
        let (position, end) = match active.locate(offset)? {
            Some(step) => (step.position, step.header.base_offset),
            // No batch of this segment reaches the offset, so the whole segment stays.
            None => (active.size(), offset),
        };
        self.plan_truncation_at(kept, position, end)
    }

    /// Plans a cut that keeps the first `kept` segments and cuts the last of them at `position`, where a batch of
    /// offset `end` began.
    pub(super) fn plan_truncation_at(
        &self,
        kept: usize,
        position: u64,
        end: Offset,
    ) -> Result<TruncationPlan, ReadError> {
        let newest = self.segments[kept - 1].newest_below(position, end)?;
        // Start from the last snapshot at or below the cut, and take in the batches after it.
        let is_usable = self.recovery_point.survives_cut(self.segments[kept - 1].base, end);
        let (from, mut producers) = match is_usable.then(|| RecoveryPoint::load(&self.folder).ok()?).flatten() {
            Some(point) => (point.prefix.end, point.producers),
            None => self.snapshots.load(end, self.compaction().removed_tombstones_end),
        };
        // Neither the snapshot nor the batches may bring back a producer that has expired.
        let prune = |rebuilt: &mut Producers, id| rebuilt.age_as_in(&self.producers, id);
        Vec::from_iter(producers.iter().map(|(id, _)| id)).into_iter().for_each(|id| prune(&mut producers, id));
        rebuild_producers(&mut producers, &self.segments[..kept], Some(position), from, end, clock::wall_ms(), prune)?;
        Ok(TruncationPlan { kept, position, end, newest, producers })
    }

    /// Returns the offset from which headers cannot be followed any more, among those that a cut at `offset` reads.
    /// Returns `offset` if all of them can.
    fn first_lost_header(&self, offset: Offset) -> io::Result<Offset> {
        let (from, mut producers) = self.snapshots.load(offset, self.compaction().removed_tombstones_end);
        for segment in self.segments.reaching(from).iter().take_while(|s| s.base <= offset && s.size() > 0) {
            let (content, mut next) = (segment.content()?, segment.base);
            let mut walk = Walk::for_pass(&content, 0, segment.size());
            loop {
                let step = walk.step().and_then(|step| match step {
                    Some(step) if (from..offset).contains(&step.header.base_offset) => {
                        take_in(&mut producers, &walk, &step, 0).map(|()| Some(step))
                    }
                    other => Ok(other),
                });
                match step {
                    Ok(Some(step)) => next = step.header.end_offset(),
                    Ok(None) => break,
                    Err(ReadError::Disk(error)) => return Err(error),
                    Err(_) => return Ok(next),
                }
            }
        }
        Ok(offset)
    }

    /// Carries out a planned cut. Nothing may have been appended or cut since it was planned. After an error, memory
    /// and disk may differ.
    pub(super) fn apply_truncation(&mut self, cut: TruncationPlan) -> io::Result<()> {
        let TruncationPlan { kept, position, end, newest, producers } = cut;
        let files = self.context.files.clone();
        files.outlast(|| self.active().empty_tail())?;
        self.context.journal.release(self.id)?;
        self.context.high_watermarks.lower(self.id, end)?;
        let active = self.segments[kept - 1].clone();
        if !self.recovery_point.survives_cut(active.base, end) {
            self.remove_recovery_point()?;
        }
        // Keep the descriptor that the remaining bytes were written through: it alone is sure to be told of a failed
        // write-back.
        let was_active = kept == self.segments.len();
        let written = self.durability.file_of(&active).or_else(|| self.writer.take_file().filter(|_| was_active));

        // First publish the new end to readers and flushes, because none of their results may outlive the cut.
        let removed = self.segments.cut(kept, position, end, &self.published);
        self.durability.cut(end);
        self.epochs.truncate_end(end);
        self.begin_generation();

        // Then correct the files that a recovery would believe, before the bytes that they describe are gone.
        self.checkpoint.cut(self.generation(), end, active.base, self.log_start(), &self.epochs)?;
        self.snapshots.remove(end + 1.., |_| true);

        // Remove the last segments first, so that a crash on the way leaves a log without a gap.
        for segment in removed.iter().rev() {
            segment.remove(&self.folder, &self.context.remover)?;
        }
        self.context.remover.close_later(Box::new(removed));
        active.truncate(position, end, newest, &files)?;
        if let Some(file) = written {
            file.sync_data()?;
        }
        files.outlast(|| disk::sync_dir(&self.folder))?;
        self.durability.retain_sealed(|base| base < active.base);
        let age = SegmentAge::of_existing(position, || self.writer.age.first_ms().or(Some(clock::wall_ms())));
        self.writer = SegmentWriter::resume(position, age);
        self.durability.note_folder_synced();
        self.drop_damage_outside();
        self.producers.replace(producers, &self.folder);
        self.find_producers_start();
        // Last, because the cut may have freed the space that this needs. An opening corrects the file, too.
        files.outlast(|| self.compaction.cut(self.generation(), end))
    }

    /// Drops all records and starts the log anew at `offset`. A follower does this when its log ends below the leader's
    /// log start.
    pub fn restart_at(&mut self, offset: Offset) -> io::Result<()> {
        self.check_writable()?;
        threads::blocking(|| self.restart(offset)).map_err(|error| self.offline_after(error))
    }

    fn restart(&mut self, offset: Offset) -> io::Result<()> {
        self.context.journal.release(self.id)?;
        // A crash on the way leaves a log that ends at zero.
        if self.log_end() > Offset::ZERO {
            self.context.high_watermarks.lower(self.id, Offset::ZERO)?;
        }
        self.remove_recovery_point()?;
        let files = self.context.files.clone();
        let is_large = self.segments.len() + self.discarded.count() > RENAMED_SEGMENTS_MAX;
        // A full disk may have no room for another directory.
        let spare = is_large.then(|| remover::deleted_name(&self.folder)).filter(|path| disk::create_dir(path).is_ok());
        if spare.is_none() {
            self.discarded.finish(&self.context.remover)?;
        }
        let fresh = Segment::empty(&files, &self.folder, offset);
        let empty = SegmentList::new(vec![fresh.clone()], offset..offset, Offset::ZERO);
        let removed = std::mem::replace(&mut self.segments, empty);
        self.durability.restart(offset);
        self.epochs = Default::default();
        self.producers.replace(Producers::default(), &self.folder);
        self.find_producers_start();
        self.writer = SegmentWriter::default();
        self.published.publish_end(offset);
        self.begin_generation();

        // A crash after this finds whole segments or none, and a recovery point that makes recovery check all of them.
        let nothing = Content { recovery_point: Offset::ZERO, log_start: Offset::ZERO, has_producers: false };
        self.checkpoint.replace(self.generation(), nothing, &self.epochs)?;
        if let Some(spare) = spare {
            self.replace_directory(&spare)?;
        } else {
            self.snapshots.remove(.., |_| true);
            removed.iter().rev().try_for_each(|segment| segment.remove(&self.folder, &self.context.remover))?;
        }
        self.context.remover.close_later(Box::new(removed));
        files.outlast(|| disk::sync_dir(&self.folder))?;
        files.outlast(|| self.compaction.reset(self.generation()))?;
        match files.outlast(|| fresh.log.get_or_create()).and_then(|file| file.set_len(0)) {
            // The first append makes the file. A crash before that leaves an empty log, which restarts again.
            Err(error) if disk::is_full(&error) => return Ok(()),
            other => other?,
        }
        let content = Content { recovery_point: offset, log_start: offset, has_producers: false };
        self.checkpoint.replace(self.generation(), content, &self.epochs)?;
        self.durability.note_folder_synced();
        self.forget_damage();
        Ok(())
    }

    /// Removes all files at once, by putting an empty directory in the place of the log's. After a crash in between,
    /// the log has no directory, and begins empty too.
    fn replace_directory(&mut self, empty: &Path) -> io::Result<()> {
        self.discarded = DiscardedFiles::new(self.folder.clone());
        self.snapshots.take_below(Offset(i64::MAX));
        let aside = self.context.files.outlast(|| remover::rename_aside(&self.folder))?;
        disk::rename(empty, &self.folder)?;
        self.context.new_folders.note_made();
        self.context.files.outlast(|| self.context.new_folders.sync())?;
        aside.into_iter().for_each(|aside| self.context.remover.remove(aside));
        Ok(())
    }

    /// Whether the log was emptied by [`restart_at`](PartitionLog::restart_at), so that it knows no producers from
    /// before its start.
    pub fn has_lost_producers(&self) -> bool {
        self.size_bytes() == 0 && !self.snapshots.contains(self.log_end())
    }

    /// Drops all records, and begins at `offset` with these producers, durably. After a crash on the way the log is
    /// shorter than `offset`, or [`has_lost_producers`](PartitionLog::has_lost_producers).
    pub fn restart_with(&mut self, offset: Offset, producers: DetachedProducers) -> io::Result<()> {
        self.restart_at(offset)?;
        let written = self.snapshots.write(offset, &producers.0, &self.context.free_space, true);
        written.inspect_err(|error| self.go_offline_unless_transient(error))?;
        self.producers = producers.0;
        self.find_producers_start();
        Ok(())
    }
}
