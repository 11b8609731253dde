//! Checkpoints: a new lap begins in the other file, the segments of the last lap are synced, and its file is free again.
//!
//! Commits wait for the disk behind each of these syncs. So a checkpoint goes in steps, no faster than it must.

use super::Journal;
use crate::disk::journal::file::{FILE_BYTES_MAX, JournalFile, file_bytes_min, path_of};
use crate::disk::journal::spare::{Checkpoint, SYNC_INTERVAL, Spare};
use highwater_budget::{Share, pool};
use highwater_platform::{clock, disk, random};
use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A file that fills up grows to this many bytes for each segment in it. Each sync of a checkpoint is then short, and
/// still worth its cost.
const BYTES_PER_SEGMENT: u64 = 512 << 10;

impl Journal {
    /// Makes a whole checkpoint without pauses. Returns false if the disk has no room for the journal.
    #[cfg(test)]
    pub(crate) fn checkpoint(&self) -> io::Result<bool> {
        let has_begun = self.begin_checkpoint()?;
        self.finish_checkpoint(&mut self.spare.lock())?;
        Ok(has_begun)
    }

    /// Whether the active file is missing or nearly full.
    pub(crate) fn wants_checkpoint(&self) -> bool {
        self.staging.lock().wants_checkpoint
    }

    pub(crate) fn has_entries(&self) -> bool {
        !self.staging.lock().segments.is_empty()
    }

    /// Begins a new lap in the other file. Returns false if the disk has no room for the journal.
    pub(crate) fn begin_checkpoint(&self) -> io::Result<bool> {
        let mut spare = self.spare.lock();
        self.finish_checkpoint(&mut spare)?;
        let (lap, is_full) = {
            let active = self.active.lock();
            (active.lap + 1, active.file.as_ref().is_some_and(JournalFile::is_nearly_full))
        };
        // The file grows before its lap. A short lap would leave little time to sync many segments.
        let wanted = if is_full { self.staging.lock().segments.len() as u64 * BYTES_PER_SEGMENT } else { 0 };
        // A replay holds both files in memory, and a copy of their entries.
        let file_bytes = wanted.min(pool(Share::LogCache).capacity() as u64).clamp(file_bytes_min(), FILE_BYTES_MAX);
        let next = match std::mem::take(&mut *spare) {
            Spare::Empty(file) if file.free_bytes() >= file_bytes / 2 => Some(file),
            Spare::Empty(_) => self.unless_failed(|| self.prepare(lap, file_bytes))?,
            // The disk may have had no room for a larger file.
            _ => self.unless_failed(|| self.prepare(lap, file_bytes_min()))?,
        };
        let Some(next) = next else { return Ok(false) };

        let (mut active, mut staging) = (self.active.lock(), self.staging.lock());
        let (unsynced, free_bytes) = (staging.segments.all(), next.free_bytes());
        staging.fit_into(free_bytes);
        staging.wants_checkpoint = false;
        (active.lap, active.file) = (lap, Some(next));
        *spare = Spare::InCheckpoint(Checkpoint {
            segment_count: unsynced.len(),
            unsynced,
            began: clock::now(),
            free_bytes,
            committed: self.committed.load(Ordering::Acquire),
            next_lap: lap + 1,
            file_bytes,
        });
        Ok(true)
    }

    /// Syncs the segments that are due. Returns the pause before the next call, or `None` if no checkpoint is left.
    pub(crate) fn continue_checkpoint(&self) -> io::Result<Option<Duration>> {
        let mut spare = self.spare.lock();
        let Spare::InCheckpoint(checkpoint) = &mut *spare else { return Ok(None) };
        let free_bytes = self.staging.lock().free_bytes;
        let backlog_max = checkpoint.backlog_max(clock::now().saturating_duration_since(checkpoint.began), free_bytes);
        if backlog_max == 0 || self.wants_checkpoint() {
            return self.finish_checkpoint(&mut spare).map(|()| None);
        }
        self.sync_segments(checkpoint.unsynced.get(backlog_max..).unwrap_or_default())?;
        checkpoint.unsynced.truncate(backlog_max);
        // The pause is random, because the journals of all replicas fill up at the same moment.
        Ok(Some(SYNC_INTERVAL.mul_f64(random::between(0..1_000) as f64 / 1_000.0)))
    }

    /// Syncs the remaining segments of a checkpoint, if one is under way, and empties the file of the last lap.
    fn finish_checkpoint(&self, spare: &mut Spare) -> io::Result<()> {
        let Spare::InCheckpoint(checkpoint) = spare else { return Ok(()) };
        self.sync_segments(&checkpoint.unsynced)?;
        let emptied = self.unless_failed(|| self.prepare(checkpoint.next_lap, checkpoint.file_bytes))?;
        self.staging.lock().segments.forget_through(checkpoint.committed);
        *spare = emptied.map_or(Spare::Missing, Spare::Empty);
        Ok(())
    }

    /// Empties or makes the file of `lap`. If that is not possible for now, the file is removed.
    fn prepare(&self, lap: u64, bytes: u64) -> io::Result<Option<JournalFile>> {
        let file = match JournalFile::begin_lap(&self.path, lap, bytes, &self.free_space) {
            Err(error) if disk::is_transient(&error) => disk::remove_file(&path_of(&self.path, lap)).map(|()| None),
            made => made.map(Some),
        }?;
        self.folder.sync_all()?;
        Ok(file)
    }

    /// Syncs all segments and removes the journal's files, which needs no free space. Staged entries count as
    /// committed afterwards.
    pub(crate) fn remove_files(&self) -> io::Result<()> {
        let mut spare = self.spare.lock();
        self.finish_checkpoint(&mut spare)?;
        let mut active = self.active.lock();
        let (newest, segments) = {
            let mut staging = self.staging.lock();
            staging.fit_into(0);
            (staging.newest, staging.segments.all())
        };
        self.sync_segments(&segments)?;
        self.staging.lock().entries.clear();
        *spare = Spare::Missing;
        let had_files = active.file.take().is_some();
        self.unless_failed(|| {
            if had_files {
                // The order does not matter, because the spare file has no entries.
                (0..2).try_for_each(|lap| disk::remove_file(&path_of(&self.path, lap)))?;
                self.folder.sync_all()?;
            }
            Ok(())
        })?;
        self.committed.store(newest, Ordering::Release);
        self.staging.lock().segments.forget_through(newest);
        Ok(())
    }
}
