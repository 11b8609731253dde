//! Rolling: when the active segment is sealed and a new one begun, and how.

use super::log::PartitionLog;
use super::writer::{SegmentWriter, segment_bytes};
use crate::segment::{SEGMENT_BYTES_MAX, Segment};
use highwater_platform::disk;
use highwater_records::batch::{BatchAt, BatchHeader};
use std::io;
use std::sync::Arc;

/// Disk space that a roll takes for file names and small files.
const ROLL_BYTES: u64 = 16 * 1024;

impl PartitionLog {
    /// Whether a new segment must begin before `headers`, which take `length` bytes, are written.
    pub(super) fn must_roll(&self, length: u64, headers: &[BatchHeader], now_ms: i64) -> bool {
        let active = self.active();
        let size = active.size() + length;
        // An empty segment takes any batch, because a new segment would have the same name.
        if active.size() == 0 || headers.is_empty() {
            return false;
        }
        let can_wait = size <= SEGMENT_BYTES_MAX && headers.iter().all(|header| active.can_index(header.last_offset()));
        let is_due = size > segment_bytes(&self.config)
            || active.index_bytes() >= self.config.segment_index_bytes
            || self.writer.age.is_old(&self.config, now_ms)
            || self.writer.age.is_old_for(&self.config, headers[0].max_timestamp_ms);
        !can_wait || (is_due && self.may_roll())
    }

    /// Whether a segment may be rolled now. Each rolled segment keeps its file open until it is synced, so segments
    /// grow on while many wait for that.
    pub(super) fn may_roll(&self) -> bool {
        self.context.files.may_hold()
    }

    /// Seals the active segment and begins a new one at the log's end. After an error the old segment is still active.
    pub(super) fn roll(&mut self) -> io::Result<()> {
        let old = self.active().clone();
        let new = Segment::empty(&self.context.files, &self.folder, self.log_end());
        let file = match self.seal(&old, &new) {
            // Keep the descriptor that the bytes were written through: a failed write-back is not reported to a later
            // one.
            Ok(file) => self.context.files.hold(self.writer.take_file().unwrap_or(file)),
            Err(error) => {
                // Remove the new segment: the old one grows on, and the new one would begin inside it.
                let _ = disk::remove_file(&new.log.path());
                self.snapshots.remove_at(new.base);
                return Err(error);
            }
        };
        self.durability.note_roll(old, file);
        self.segments.roll(new);
        self.writer = SegmentWriter::default();
        self.publish_view();
        Ok(())
    }

    /// Makes the new segment's file and finishes the old segment. The steps that a full disk may refuse come first.
    /// Returns the old segment's file.
    fn seal(&mut self, old: &Arc<Segment>, new: &Arc<Segment>) -> io::Result<Arc<disk::File>> {
        self.context.free_space.ask(ROLL_BYTES)?;
        new.log.get_or_create()?.set_len(0)?;
        self.snapshots.write(new.base, &self.producers, &self.context.free_space, false)?;
        old.write_indexes()?;
        self.writer.trim(old)
    }

    /// Returns how many of a leader's batches belong into one segment by their records' times: at least one. If the
    /// leader's log was compacted, the batches may also lie too far apart for the index of one segment.
    pub(super) fn count_for_one_segment(&self, batches: &[BatchAt]) -> usize {
        let rolls =
            self.writer.age.first_too_new(&self.config, batches.iter().map(|batch| batch.header.max_timestamp_ms));
        // If a new segment begins with these batches, its base is the log's end.
        let is_far = |batch: &BatchAt| batch.header.last_offset() - self.log_end() > i64::from(i32::MAX);
        let far = batches.iter().position(is_far).unwrap_or(batches.len());
        rolls.unwrap_or(batches.len()).min(far).max(1)
    }
}
