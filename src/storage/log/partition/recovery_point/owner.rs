//! Stores and removes the recovery point of a log. Storing one syncs nothing under the log's lock.

use super::file::{RECOVERY_POINT_FILE, RecoveryPoint, SegmentPrefix};
use super::state::RecoveryBacklog;
use crate::disk::folder::context::Context;
use crate::partition::log::PartitionLog;
use crate::partition::view::LogVersion;
use crate::segment::Segment;
use highwater_ids::Offset;
use highwater_platform::clock;
use highwater_platform::disk::{self, File};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A recovery point on its way to the disk. A log has one at a time.
pub struct PendingRecoveryPoint {
    prefix: SegmentPrefix,
    bytes: Vec<u8>,
    segment: Arc<Segment>,
    context: Arc<Context>,
    version: LogVersion,
    log_start: Offset,
    forgotten_producers: usize,
    /// A descriptor of its own, because a sync through the log's would hide a failed write-back from the log's flush.
    file: File,
    indexes: Vec<Arc<File>>,
}

impl PendingRecoveryPoint {
    /// Syncs the segment and its indexes, and writes the point under a temporary name. Waits for the disk.
    pub fn write(&self) -> io::Result<()> {
        offline_if_failed(&self.context, self.try_write())
    }

    fn try_write(&self) -> io::Result<()> {
        self.segment.write_tail(&self.file)?;
        for file in self.indexes.iter().map(|index| &**index).chain([&self.file]) {
            // A failed sync is final, even for want of space.
            file.sync_data().map_err(io::Error::other)?;
        }
        let name = format!("{RECOVERY_POINT_FILE}{}", disk::TEMPORARY_SUFFIX);
        let staged = File::open_or_create(&self.segment.log.folder().join(name))?;
        staged.clear()?;
        staged.write_at(&self.bytes, 0)?;
        staged.sync_data()
    }

    /// Makes the name of the published point durable. Until then a power cut brings back the point before it.
    pub fn sync_name(&self) -> io::Result<()> {
        offline_if_failed(&self.context, disk::sync_dir(self.segment.log.folder()))
    }
}

impl PartitionLog {
    pub fn recovery_backlog(&mut self, now: Instant) -> RecoveryBacklog {
        let expiration = Duration::from_millis(self.config.producer_id_expiration_ms.unsigned_abs());
        self.recovery_point.backlog(self.active_prefix(), self.producers.len(), expiration, now)
    }

    /// Notes the state at the log's end. The caller must have the log flushed next. Only a release that removes the
    /// point before a cut may open the directory afterwards.
    pub fn begin_recovery_point(&mut self) -> io::Result<Option<PendingRecoveryPoint>> {
        let segment = self.active().clone();
        if self.is_offline() || segment.size() == 0 || !self.integrity.is_whole() {
            return Ok(None);
        }
        let file = File::open(&segment.log.path())?;
        let indexes = offline_if_failed(&self.context, segment.write_indexes())?;
        let prefix = self.active_prefix();
        let bytes = RecoveryPoint::encode(prefix, &self.epochs, &self.producers);
        self.context.free_space.ask(bytes.len() as u64)?;
        self.recovery_point.flush_wanted_to = prefix.end;
        Ok(Some(PendingRecoveryPoint {
            prefix,
            bytes,
            segment,
            context: self.context.clone(),
            version: self.version(),
            log_start: self.log_start(),
            forgotten_producers: self.recovery_point.forgotten_producers,
            file,
            indexes,
        }))
    }

    /// Whether the point still describes this log, and a flush has covered it. Only that flush is sure to have learnt
    /// of a failed write-back.
    pub fn confirms(&self, point: &PendingRecoveryPoint) -> bool {
        !self.is_offline()
            && Arc::ptr_eq(self.active(), &point.segment)
            && self.version() == point.version
            && self.log_start() >= point.log_start
            && self.durable_end() >= point.prefix.end
            && !self.has_unsynced_segments()
            && self.integrity.is_whole()
    }

    /// Gives a written point its name, or removes it if the log has changed meanwhile.
    pub fn publish_recovery_point(&mut self, point: &PendingRecoveryPoint) -> io::Result<()> {
        if !self.confirms(point) {
            return disk::remove_file(&self.folder.join(format!("{RECOVERY_POINT_FILE}{}", disk::TEMPORARY_SUFFIX)));
        }
        offline_if_failed(&self.context, disk::publish_staged(&self.folder.join(RECOVERY_POINT_FILE)))?;
        self.recovery_point.note_stored(point.prefix, point.forgotten_producers, clock::now());
        Ok(())
    }

    /// Removes the stored point, durably.
    pub(in crate::partition) fn remove_recovery_point(&mut self) -> io::Result<()> {
        if self.recovery_point.stored.is_some() {
            RecoveryPoint::remove(&self.folder, &self.context.files)?;
            self.recovery_point.note_removed();
        }
        Ok(())
    }

    /// Removes the point of a segment that is sealed and synced. This needs no sync: a swap of that segment, or a cut
    /// into it, first changes other names, and those reach the disk later.
    pub(in crate::partition) fn remove_sealed_recovery_point(&mut self) -> io::Result<()> {
        let first_unsynced = self.durability.sealed().next().unwrap_or(self.active()).base;
        if self.recovery_point.stored.is_some_and(|stored| stored.base < first_unsynced) {
            disk::remove_file(&self.folder.join(RECOVERY_POINT_FILE))?;
            self.recovery_point.stored = None;
        }
        Ok(())
    }

    fn active_prefix(&self) -> SegmentPrefix {
        let active = self.active();
        SegmentPrefix {
            base: active.base,
            end: self.log_end(),
            bytes: active.size(),
            index_lengths: active.index_lengths(),
        }
    }
}

/// Takes the log directory offline after a failed write or sync. The log may have been deleted or moved meanwhile.
fn offline_if_failed<T>(context: &Context, result: io::Result<T>) -> io::Result<T> {
    let is_harmless = |error: &io::Error| {
        disk::is_transient(error) || disk::is_open_failure(error) || error.kind() == io::ErrorKind::NotFound
    };
    if result.as_ref().is_err_and(is_harmless) { result } else { context.offline_if_sync_failed(result) }
}
