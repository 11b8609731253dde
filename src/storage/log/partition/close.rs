//! Closing a log cleanly, so that the next opening can trust its files, and handing it over to its copy.

use super::checkpoint::Content;
use super::log::PartitionLog;
use super::view::LogVersion;
use crate::disk::folder::shared_sync::SMALL_SEGMENT_BYTES;
use highwater_ids::Offset;
use highwater_platform::disk;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The segments of a log at one moment.
pub struct Layout {
    pub(crate) folder: Arc<Path>,
    pub(crate) version: LogVersion,
    /// The id and the written size of each segment, by base offset.
    pub(crate) segments: BTreeMap<Offset, (u64, u64)>,
    pub(crate) log_end: Offset,
}

impl PartitionLog {
    /// Closes the log cleanly: flushes it, cuts off preallocated space, and writes the producer snapshot and the
    /// recovery point. The log takes no appends afterwards.
    pub fn close(&mut self) -> io::Result<()> {
        self.check_writable()?;
        let closed = self.flush_and_checkpoint().inspect_err(|error| self.warn_of_failed_close(error));
        self.mark_closed();
        closed
    }

    fn flush_and_checkpoint(&mut self) -> io::Result<()> {
        self.discarded.finish(&self.context.remover)?;
        self.empty_tail()?;
        self.release_reserved()?;
        self.flush_now()?;
        self.writer.take_file();
        let Some(content) = self.checkpoint_for_close() else { return Ok(()) };
        for index in self.active().write_indexes()? {
            index.sync_data()?;
        }
        if content.has_producers {
            self.write_last_snapshot(true)?;
        }
        self.checkpoint.replace(self.generation(), content, &self.epochs)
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
            self.generation() == 0 && self.checkpoint.has_producers() && self.snapshots.contains(self.log_end());
        let is_untouched =
            self.checkpoint.recovery_point() == self.log_end() && has_indexes && (has_snapshot || !has_producers);
        let is_unused = self.log_end() == Offset::ZERO && self.segments.bytes() == 0;
        let content = Content { recovery_point: self.log_end(), log_start: self.log_start(), has_producers };
        (!is_untouched && !is_unused).then_some(content)
    }

    /// Writes the snapshot at the log's end, and removes those of earlier clean closes. Those at the starts of segments
    /// stay, and suffice to rebuild from.
    fn write_last_snapshot(&mut self, durable: bool) -> io::Result<()> {
        self.snapshots.write(self.log_end(), &self.producers, &self.context.free_space, durable)?;
        self.snapshots.remove(..self.segments.end(), |offset| !self.segments.has_base(offset));
        Ok(())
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
        self.active().empty_tail()?;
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
            self.write_last_snapshot(self.log_end() == self.active().base)?;
        }
        self.checkpoint.stage(content, &self.epochs)
    }

    fn finish_close(&mut self) -> io::Result<()> {
        self.checkpoint.publish_staged()?;
        self.mark_closed();
        Ok(())
    }
}

/// The log's part of a move to another log directory: it shows its layout to the copy, and hands its state over.
impl PartitionLog {
    /// Adds the bytes that a full disk has kept out of the active segment to the copy in `directory`, durably.
    pub(crate) fn copy_tail_into(&self, directory: &Path) -> io::Result<()> {
        let active = self.active();
        let (position, parts) = active.tail.read(0..active.size());
        if parts.is_empty() {
            return Ok(());
        }
        let file = disk::File::open_or_create(&directory.join(active.log.name()))?;
        file.write_at(&parts.concat(), position)?;
        file.sync_data().and_then(|()| disk::sync_dir(directory))
    }

    pub fn layout(&self) -> Layout {
        Layout {
            folder: self.folder.clone(),
            version: self.version(),
            segments: self
                .segments
                .iter()
                .map(|segment| (segment.base, (segment.id, segment.written_size())))
                .collect(),
            log_end: self.log_end(),
        }
    }

    /// Makes this copy look like `original`, whose end it has. Readers keep their handles.
    pub(crate) fn continue_from(&mut self, original: &PartitionLog) {
        self.segments.raise_start(original.log_start());
        self.epochs = original.epochs.clone();
        self.published = original.published.clone();
    }

    /// Replaces this log by its copy, and hands over the state that no file holds.
    pub(crate) fn hand_over_to(&mut self, mut copy: PartitionLog) {
        copy.may_use_reserve = self.may_use_reserve;
        copy.writer.age.inherit(&self.writer.age);
        copy.producers = std::mem::take(&mut self.producers);
        copy.integrity.inherit(&mut self.integrity);
        *self = copy;
    }
}
