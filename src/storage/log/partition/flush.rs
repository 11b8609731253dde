//! One flush of one log: the log lists the files to sync, they are synced outside its lock, and the durable end rises.

use super::checkpoint::Checkpoint;
use super::durability::UnsyncedNames;
use super::epochs::Epochs;
use super::log::PartitionLog;
use crate::disk::folder::context::Context;
use crate::disk::journal::writer::{Journal, StagedEntry};
use crate::segment::{Segment, file_name, tail};
use highwater_ids::{Offset, TopicPartition};
use highwater_platform::bugs::{self, Bug};
use highwater_platform::disk::{self, File};
use highwater_telemetry::timings;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// The files to sync, and the offset below which everything is durable afterwards.
pub struct FlushTask {
    /// The log end when the flush began.
    pub end: Offset,
    /// The log's generation when the flush began. A flush begun before a truncation never raises the durable end.
    generation: u64,
    /// The active segment, if this flush covers it.
    active: Option<Covered>,
    /// The log's newest bytes, if they go into the journal. No file is synced then.
    staged: Option<StagedEntry>,
    /// `.log` files with bytes that are not durable.
    pub(super) files: Vec<Arc<File>>,
    names: UnsyncedNames,
    context: Arc<Context>,
    /// Number of writes into damaged places before the flush began.
    patches: u64,
    /// Segments sealed since the last flush. Once they are durable, a recovery can start later in the log.
    sealed: Option<Sealed>,
}

/// The active segment as it was when the flush began.
struct Covered {
    segment: Arc<Segment>,
    size: u64,
    /// `None` if the segment is empty.
    file: Option<Arc<File>>,
}

/// Sealed segments that this flush makes durable for good.
struct Sealed {
    log: TopicPartition,
    segments: Vec<Arc<Segment>>,
    /// Their indexes and the producer snapshots.
    beside: Vec<PathBuf>,
    checkpoint: Arc<Checkpoint>,
    recovery_point: Offset,
    epochs: Epochs,
}

impl FlushTask {
    /// Commits the journal, or writes the tail and syncs every file. The flusher calls this outside all locks.
    pub fn sync(&self) -> io::Result<()> {
        if bugs::is(Bug::NoFsync) {
            return Ok(());
        }
        if let Some(staged) = &self.staged {
            return self.sync_names().and_then(|()| staged.commit());
        }
        if let Some(Covered { segment, file: Some(file), .. }) = &self.active {
            segment.write_tail(file)?;
        }
        for file in &self.files {
            timings::SEGMENT_SYNC.time(|| file.sync_data())?;
        }
        self.sync_names()?;
        match &self.sealed {
            Some(sealed) => sealed.raise_recovery_point(&self.context.journal, self.generation),
            None => Ok(()),
        }
    }

    fn sync_names(&self) -> io::Result<()> {
        if let Some(folder) = &self.names.folder {
            unless_gone(disk::sync_dir(folder))?;
        }
        if self.names.is_folder_new { unless_gone(self.context.new_folders.sync()) } else { Ok(()) }
    }
}

impl Sealed {
    fn raise_recovery_point(&self, journal: &Journal, generation: u64) -> io::Result<()> {
        // After this flush, compaction may give the names of these segments to other files.
        journal.release(self.log)?;
        for path in &self.beside {
            // An index without rows has no file.
            unless_gone(File::open(path).and_then(|file| file.sync_data()))?;
        }
        match self.checkpoint.raise(generation, self.recovery_point, &self.epochs) {
            // The records are durable; a recovery only has more to check.
            Err(e) if disk::is_full(&e) => Ok(()),
            other => unless_gone(other),
        }
    }
}

/// Ignores a file or folder that is gone. Retention or a deletion of the partition may remove it during a flush, and
/// then it need not be durable.
fn unless_gone(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

impl PartitionLog {
    /// Starts a flush and returns the files to fdatasync, which the caller does outside any lock. Returns `None` if
    /// everything is durable or the log is offline.
    pub fn begin_flush(&mut self) -> Option<FlushTask> {
        let is_durable =
            self.durable_end() == self.log_end() && !self.has_unsynced_segments() && !self.has_unsynced_patches();
        if self.is_offline() || is_durable {
            return None;
        }
        let task = self.flush_task(true);
        if task.is_ok() {
            self.durability.begin_flush(self.log_end());
        }
        self.unless_failed(task)
    }

    /// As [`PartitionLog::begin_flush`], but through the journal. Returns `None` unless a few bytes at the end of the
    /// active segment are all that needs a flush.
    pub fn begin_journaled_flush(&mut self) -> Option<FlushTask> {
        let needs_more = self.durability.has_new_names() || self.has_unsynced_segments() || self.has_unsynced_patches();
        if self.is_offline() || needs_more {
            return None;
        }
        let active = self.segments.active();
        let (position, bytes) = self.writer.bytes_for_journal(active)?;
        let begins_log = position == 0 && self.durability.unsynced_names(&self.folder).folder.is_some();
        let staged = self.context.journal.stage(self.id, active, position, &bytes, begins_log)?;
        let task = self.begin_flush()?;
        Some(FlushTask { staged: Some(staged), names: task.names.for_journal(), ..task })
    }

    /// As [`PartitionLog::begin_flush`], but only for sealed segments and for damage that was filled in place. This is
    /// for page-cache topics, where nobody waits for flushes: it bounds the segments that a recovery has to check.
    pub fn begin_flush_of_sealed(&mut self) -> Option<FlushTask> {
        if self.is_offline() || (!self.has_unsynced_segments() && !self.has_unsynced_patches()) {
            return None;
        }
        let task = self.flush_task(false);
        self.unless_failed(task)
    }

    /// Returns how many bytes of the active segment are not durable.
    pub fn unflushed_bytes(&self) -> u64 {
        if self.durable_end() < self.log_end() { self.writer.unflushed_bytes(self.active()) } else { 0 }
    }

    /// Makes everything durable that the log holds. Waits for the disk.
    pub fn flush_now(&mut self) -> io::Result<()> {
        while let Some(task) = self.begin_flush() {
            let result = task.sync();
            self.end_flush(&task, &result);
            result?;
        }
        Ok(())
    }

    fn unless_failed(&mut self, task: io::Result<FlushTask>) -> Option<FlushTask> {
        task.inspect_err(|error| self.go_offline_unless_transient(error)).ok()
    }

    fn flush_task(&mut self, with_active: bool) -> io::Result<FlushTask> {
        let patched = self.integrity.patched_files().iter().cloned();
        let mut files: Vec<Arc<File>> = self.durability.sealed_files().chain(patched).collect();
        let (mut end, mut active) = (self.active().base, None);
        if with_active {
            let (segment, size) = (self.active().clone(), self.active().size());
            let file = match self.writer.file() {
                Some(file) => Some(file),
                None => (size > 0).then(|| segment.log.get()).transpose()?,
            };
            files.extend(file.clone());
            (end, active) = (self.log_end(), Some(Covered { segment, size, file }));
        }
        let sealed = self.has_unsynced_segments().then(|| Sealed {
            log: self.id,
            segments: self.durability.sealed().cloned().collect(),
            beside: self.durability.sealed().flat_map(|segment| self.files_beside(segment)).collect(),
            checkpoint: self.checkpoint.clone(),
            recovery_point: self.active().base,
            epochs: self.epochs.clone(),
        });
        let (generation, patches) = (self.generation(), self.integrity.patches());
        let names = self.durability.unsynced_names(&self.folder);
        Ok(FlushTask {
            end,
            generation,
            active,
            staged: None,
            files,
            names,
            context: self.context.clone(),
            patches,
            sealed,
        })
    }

    /// Returns the files that must be durable with a sealed segment: its indexes, and the producer snapshot at its end.
    fn files_beside(&self, segment: &Segment) -> Vec<PathBuf> {
        let mut paths: Vec<PathBuf> =
            ["index", "timeindex"].iter().map(|e| self.folder.join(file_name(segment.base, e))).collect();
        paths.extend(self.snapshots.paths(segment.base + 1..).next());
        paths
    }

    /// Ends a flush: raises the durable end and returns it. If a truncation came between, the generation differs and
    /// the durable end stays.
    ///
    /// An error takes the log offline for ever (replication.md, rule 19). That includes ENOSPC, because a failed
    /// fdatasync may have lost the bytes that it could not write. Two errors that pass are left to the next flush,
    /// because nothing was synced in vain: a file could not be opened, or a tail could not be written.
    pub fn end_flush(&mut self, task: &FlushTask, result: &io::Result<()>) -> Offset {
        self.durability.end_flush();
        if let Err(error) = result {
            if !(disk::is_open_failure(error) && disk::is_transient(error) || tail::is_postponed(error)) {
                self.go_offline(error);
            }
            return self.durable_end();
        }
        if !self.is_offline() {
            let note = self.integrity.note_synced(task.patches);
            self.update_damage_note(note);
        }
        if task.generation == self.generation() && !self.is_offline() {
            let sealed = task.sealed.as_ref().map_or(&[][..], |sealed| &sealed.segments);
            self.durability.note_synced(task.end, sealed, &task.names);
            if let Some(covered) = task.active.as_ref().filter(|it| it.segment.base == self.active().base) {
                self.writer.note_durable(covered.size);
            }
            if self.durable_end() == self.log_end() {
                self.writer.take_file();
            }
        }
        assert!(self.durable_end() <= self.log_end(), "nothing past the log's end is durable");
        self.durable_end()
    }

    /// Whether sealed segments wait for a flush. In page-cache topics nobody else asks for one, so enqueue the log when
    /// this is true.
    pub fn has_unsynced_segments(&self) -> bool {
        self.durability.has_sealed()
    }

    /// As [`PartitionLog::has_unsynced_segments`], for use right after an append that began at `base`. It is true only
    /// if that append rolled a segment, so that later appends do not ask again for a flush that is under way.
    pub fn has_rolled_at(&self, base: Offset) -> bool {
        self.active().base >= base && self.has_unsynced_segments()
    }

    /// Whether the records that no flush has covered yet are too many or too old, or hold up a recovery point or a
    /// scarce descriptor. Only page-cache topics ask, because synced topics flush anyway.
    pub fn exceeds_flush_limits(&self, now_ms: i64) -> bool {
        let is_wanted =
            self.durable_end() < self.recovery_point.flush_wanted_to || self.context.files.holds_too_many_active();
        is_wanted && self.durable_end() < self.log_end()
            || self.durability.exceeds_limits(&self.config, self.log_end(), now_ms)
    }

    /// Whether time alone will make a flush due.
    pub fn waits_for_flush_ms(&self) -> bool {
        self.durable_end() < self.log_end() && self.config.flush_ms < i64::MAX
    }
}
