//! Closing a log cleanly, so that the next opening can trust its files.

use super::checkpoint::Content;
use super::log::PartitionLog;
use crate::disk::folder::shared_sync::SMALL_SEGMENT_BYTES;
use highwater_ids::Offset;
use highwater_platform::disk;
use std::io;

impl PartitionLog {
    /// Closes the log cleanly: flushes it, cuts off preallocated space, and writes the producer snapshot and the
    /// recovery point. The log takes no appends afterwards.
    pub fn close(&mut self) -> io::Result<()> {
        if self.is_offline() {
            return Err(io::Error::other("the log is offline after a disk error"));
        }
        let closed = self.flush_and_checkpoint();
        if let Err(error) = &closed {
            self.warn_of_failed_close(error);
        }
        self.mark_closed();
        closed
    }

    fn flush_and_checkpoint(&mut self) -> io::Result<()> {
        self.release_reserved()?;
        while let Some(task) = self.begin_flush() {
            let result = task.sync();
            self.end_flush(&task, &result);
            result?;
        }
        self.writer.take_file();
        let Some(content) = self.checkpoint_for_close() else { return Ok(()) };
        for index in self.active().write_indexes()? {
            index.sync_data()?;
        }
        if content.has_producers {
            self.snapshots.write(self.log_end(), &self.producers, &self.context.free_space, true)?;
            self.remove_snapshots_of_earlier_closes();
        }
        self.checkpoint.replace(self.generation, content, &self.epochs)
    }

    fn warn_of_failed_close(&self, error: &io::Error) {
        logging::warn!(
            folder = %self.folder.display(), %error,
            "the log was not closed cleanly; the next start checks its records"
        );
    }

    /// Cuts off preallocated space.
    fn release_reserved(&mut self) -> io::Result<()> {
        let active = self.segments.active();
        if self.writer.file_bytes(active) > active.size() {
            self.writer.trim(active)?;
        }
        Ok(())
    }

    /// Returns the checkpoint that a clean close must write. An idle partition needs none, because its files are right.
    fn checkpoint_for_close(&self) -> Option<Content> {
        let has_producers = !self.producers.is_empty();
        let has_indexes = self.active().size() == 0 || !self.was_recovered;
        let has_snapshot =
            self.generation == 0 && self.checkpoint.has_producers() && self.snapshots.contains(self.log_end());
        let is_untouched =
            self.checkpoint.recovery_point() == self.log_end() && has_indexes && (has_snapshot || !has_producers);
        let is_unused = self.log_end() == Offset::ZERO && self.segments.bytes() == 0;
        let content = Content { recovery_point: self.log_end(), log_start: self.log_start(), has_producers };
        (!is_untouched && !is_unused).then_some(content)
    }

    /// Removes the snapshots of earlier clean closes. Those at the starts of segments stay, and suffice to rebuild
    /// from.
    fn remove_snapshots_of_earlier_closes(&mut self) {
        self.snapshots.remove(..self.segments.end(), |offset| !self.segments.has_base(offset));
    }
}

/// The steps of a close whose syncs many logs share (`disk/close_many`).
impl PartitionLog {
    /// Whether only the active segment is left to close. The stored epochs then reach up to that segment, so a crash
    /// may keep either of the two renames without the other.
    pub(crate) fn can_share_syncs(&self) -> bool {
        !self.is_offline()
            && !self.has_unsynced_segments()
            && self.integrity.is_whole()
            && self.checkpoint.recovery_point() >= self.active().base
    }

    /// Writes the files of a clean close, without a sync. A log that needs none is closed by this. Returns false after
    /// an error.
    pub(crate) fn prepare_shared_close(&mut self) -> bool {
        self.closing_step(PartitionLog::prepare_close)
    }

    /// Gives the synced checkpoint its name. Returns false after an error.
    pub(crate) fn finish_shared_close(&mut self) -> bool {
        self.closing_step(PartitionLog::finish_close)
    }

    fn closing_step(&mut self, step: fn(&mut PartitionLog) -> io::Result<()>) -> bool {
        let Err(error) = step(self) else { return true };
        self.warn_of_failed_close(&error);
        if !disk::is_open_failure(&error) {
            self.go_offline_unless_transient(&error);
        }
        self.mark_closed();
        false
    }

    fn prepare_close(&mut self) -> io::Result<()> {
        let is_small = self.writer.file_bytes(self.active()) <= SMALL_SEGMENT_BYTES;
        // A recovery point below the end keeps the next start from trusting the files.
        if is_small && self.checkpoint.recovery_point() < self.log_end() {
            self.mark_closed();
            return Ok(());
        }
        self.release_reserved()?;
        let Some(content) = self.checkpoint_for_close() else {
            self.mark_closed();
            return Ok(());
        };
        self.active().write_indexes()?;
        if content.has_producers {
            // A recovery may begin with the snapshot at a segment's start, so a torn one must never replace it.
            let is_at_start = self.log_end() == self.active().base;
            self.snapshots.write(self.log_end(), &self.producers, &self.context.free_space, is_at_start)?;
            self.remove_snapshots_of_earlier_closes();
        }
        self.checkpoint.stage(content, &self.epochs)
    }

    fn finish_close(&mut self) -> io::Result<()> {
        self.checkpoint.publish_staged()?;
        self.mark_closed();
        Ok(())
    }
}
