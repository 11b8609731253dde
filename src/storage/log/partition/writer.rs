//! Writes to the end of the active segment: its open file, its reserved blocks, its bytes for the journal, and
//! when it is full.

use super::segment_age::SegmentAge;
use crate::config::LogConfig;
use crate::disk::folder::open_files::{HeldFile, OpenFiles};
use crate::disk::journal::writer::APPEND_BYTES_MAX;
use crate::segment::tail::UnwrittenAppend;
use crate::segment::{SEGMENT_BYTES_MAX, Segment};
use bytes::Bytes;
use highwater_ids::Offset;
use highwater_platform::disk::direct::BLOCK_BYTES;
use highwater_platform::disk::free_space::FreeSpace;
use highwater_platform::disk::{self, File};
use highwater_records::batch::{BatchAt, BatchHeader};
use std::io;
use std::sync::Arc;

/// Disk blocks are reserved ahead of the writes: as many bytes again as the segment has, within these bounds. So an
/// idle partition holds little, and a busy one rarely reserves. With `preallocate=true` a whole segment is reserved.
const RESERVE_BYTES_MIN: u64 = 16 * 1024;
const RESERVE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// The writer of one active segment. A roll or a truncation makes a new one.
///
/// Invariant: it holds the file while bytes that it wrote are not durable, because only this descriptor is sure to
/// report a failed write-back.
#[derive(Default)]
pub(super) struct SegmentWriter {
    pub age: SegmentAge,
    file: Option<HeldFile>,
    /// The segment's indexes can take rows without opening a file.
    has_indexes: bool,
    /// Position in the file up to which disk blocks are reserved.
    reserved: u64,
    /// Position in the file below which all bytes are durable, in the file itself or in the journal.
    durable_bytes: u64,
    /// Bytes appended since the last index row.
    since_index: u64,
}

impl SegmentWriter {
    /// Returns the writer for a segment that exists, and whose file is `length` bytes long.
    pub(crate) fn resume(length: u64, age: SegmentAge) -> SegmentWriter {
        SegmentWriter { age, reserved: length, ..SegmentWriter::default() }
    }

    /// Whether a new segment must begin before `headers`, which take `length` bytes, are written. A segment that is due
    /// grows on unless it `may_roll`.
    pub(crate) fn must_roll(
        &self,
        active: &Segment,
        config: &LogConfig,
        may_roll: impl FnOnce() -> bool,
        length: u64,
        headers: &[BatchHeader],
        now_ms: i64,
    ) -> bool {
        let size = active.size() + length;
        // An empty segment takes any batch, because a new segment would have the same name.
        if active.size() == 0 || headers.is_empty() {
            return false;
        }
        let can_wait = size <= SEGMENT_BYTES_MAX && headers.iter().all(|header| active.can_index(header.last_offset()));
        let is_due = size > segment_bytes(config)
            || active.index_bytes() >= config.segment_index_bytes
            || self.age.is_old(config, now_ms)
            || self.age.is_old_for(config, headers[0].max_timestamp_ms);
        !can_wait || (is_due && may_roll())
    }

    /// Returns how many of a leader's batches belong into one segment by their records' times: at least one. If the
    /// leader's log was compacted, the batches may also lie too far apart for the index of one segment.
    pub(crate) fn count_for_one_segment(&self, config: &LogConfig, log_end: Offset, batches: &[BatchAt]) -> usize {
        let rolls = self.age.first_too_new(config, batches.iter().map(|batch| batch.header.max_timestamp_ms));
        // If a new segment begins with these batches, its base is the log's end.
        let is_far = |batch: &BatchAt| batch.header.last_offset() - log_end > i64::from(i32::MAX);
        let far = batches.iter().position(is_far).unwrap_or(batches.len());
        rolls.unwrap_or(batches.len()).min(far).max(1)
    }

    /// Opens the segment's file unless the writer holds it. Also returns whether the file had to be created.
    pub(crate) fn open(&mut self, segment: &Segment, files: &OpenFiles) -> io::Result<(Arc<File>, bool)> {
        if let Some(file) = &self.file {
            return Ok((file.get(), false));
        }
        if !self.has_indexes {
            // This comes before the write, because an error after it would take the log offline.
            segment.load_indexes()?;
            self.has_indexes = true;
        }
        let is_new = segment.size() == 0 && !disk::exists(&segment.log.path());
        Ok((self.file.insert(files.hold_active(segment.log.get_or_create()?)).get(), is_new))
    }

    /// Writes behind the segment's batches, which end at `position`. After an error the caller must cut the file there.
    pub(crate) fn write(
        &mut self,
        file: &File,
        position: u64,
        bytes: &[u8],
        config: &LogConfig,
        space: &FreeSpace,
    ) -> io::Result<()> {
        let reserved = self.reserve(file, position + bytes.len() as u64, config, space);
        reserved.and_then(|()| file.write_at(bytes, position)).inspect_err(|_| self.reserved = position)
    }

    /// As [`SegmentWriter::write`], but the bytes go to the segment's tail. Their blocks are reserved now, so that a full
    /// disk refuses the append and not the later write.
    pub(crate) fn write_later(
        &mut self,
        file: &File,
        segment: &Segment,
        append: UnwrittenAppend,
        config: &LogConfig,
        space: &FreeSpace,
    ) -> io::Result<()> {
        let end = append.position + append.bytes.len() as u64;
        // A direct write fills its last block.
        let end = if append.is_direct { end.next_multiple_of(BLOCK_BYTES as u64) } else { end };
        self.reserve(file, end, config, space).inspect_err(|_| self.reserved = append.position)?;
        segment.tail.push(append);
        Ok(())
    }

    /// Adds a batch that was written at `position` to the segment's indexes, in memory only.
    pub(crate) fn index(
        &mut self,
        segment: &Segment,
        header: &BatchHeader,
        position: u64,
        interval: u32,
    ) -> io::Result<()> {
        segment.note(header, position, &mut self.since_index, interval)?;
        self.age.note_batch(header);
        Ok(())
    }

    /// Reserves disk blocks for the file up to `end`, and some ahead. On a nearly full disk it reserves only up to
    /// `end`.
    fn reserve(&mut self, file: &File, end: u64, config: &LogConfig, space: &FreeSpace) -> io::Result<()> {
        let reserved = self.reserved;
        if end <= reserved {
            return Ok(());
        }
        let ahead = match config.preallocate {
            true => segment_bytes(config),
            false => reserved.clamp(RESERVE_BYTES_MIN, RESERVE_BYTES_MAX),
        };
        let wanted = (reserved + ahead).min(segment_bytes(config)).max(end);
        let reserving = space.ask_above_reserve(wanted - reserved);
        self.reserved = match reserving.and_then(|()| file.preallocate(reserved, wanted - reserved)) {
            Ok(()) => wanted,
            Err(error) if disk::is_full(&error) => {
                space.ask(end - reserved)?;
                file.preallocate(reserved, end - reserved)?;
                end
            }
            Err(error) => return Err(error),
        };
        Ok(())
    }

    /// Returns the length of the segment's file, with the reserved blocks.
    pub(crate) fn file_bytes(&self, segment: &Segment) -> u64 {
        self.reserved.max(segment.size())
    }

    /// Cuts the segment's file behind its batches, and returns it.
    pub(crate) fn trim(&mut self, segment: &Segment) -> io::Result<Arc<File>> {
        segment.empty_tail()?;
        let file = segment.log.get()?;
        file.set_len(segment.size())?;
        self.reserved = segment.size();
        Ok(file)
    }

    pub(crate) fn file(&self) -> Option<Arc<File>> {
        self.file.as_ref().map(HeldFile::get)
    }

    /// Gives up the file. The caller must keep it until its bytes are durable.
    pub(crate) fn take_file(&mut self) -> Option<Arc<File>> {
        self.file.take().map(|held| held.get())
    }

    /// Notes that the segment's first `bytes` are durable.
    pub(crate) fn note_durable(&mut self, bytes: u64) {
        self.durable_bytes = bytes;
    }

    pub(crate) fn unflushed_bytes(&self, segment: &Segment) -> u64 {
        segment.size().saturating_sub(self.durable_bytes)
    }

    /// Returns the segment's bytes that are not durable and their position, if they are few enough for the journal.
    pub(crate) fn bytes_for_journal(&self, segment: &Segment) -> Option<(u64, Bytes)> {
        let (position, length) = (self.durable_bytes, self.unflushed_bytes(segment));
        if self.file.is_none() || !(1..=APPEND_BYTES_MAX).contains(&length) {
            return None;
        }
        // These bytes were appended a moment ago, so the tail or the page cache has them.
        let bytes = segment.content().ok()?.read(length as usize, length as usize, position).ok()?;
        (bytes.len() as u64 == length).then_some((position, bytes))
    }
}

/// Returns the size at which a segment is rolled.
pub(super) fn segment_bytes(config: &LogConfig) -> u64 {
    config.segment_bytes.clamp(1, SEGMENT_BYTES_MAX)
}
