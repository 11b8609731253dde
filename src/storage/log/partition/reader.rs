//! Reading a log without its lock: whole batches, copied from the segments that the log's owner has published.

use super::empty_batches;
use super::timestamps;
use super::transactions::types::AbortedTransaction;
use super::view::{Published, View};
use super::whole_batches;
use crate::error::ReadError;
use crate::segment::Segment;
use crate::segment::content::Content;
use crate::segment::walk::{LocatedBatch, Walk};
use bytes::Bytes;
use highwater_ids::*;
use highwater_platform::disk::Reach;
use highwater_records::batch::{BatchHeader, HEADER_BYTES, batches};
use std::io;
use std::ops::Range;
use std::sync::Arc;

/// Memory that one read takes at most, even if a client asks for more. A single larger batch is still read whole.
const READ_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Bytes that a read from the page cache copies at most, because its thread serves all clients. A single larger batch
/// is still copied whole.
const CACHED_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Reading the header of a batch of this size costs far less than copying half of that batch in vain.
const LARGE_BATCH_BYTES: usize = 128 * 1024;

/// The most segments that one read joins.
const JOINED_SEGMENTS_MAX: usize = 32;

/// Whole batches read from the log, ready for the wire.
#[derive(Clone, Debug, Default)]
pub struct Chunk {
    pub bytes: Bytes,
    /// The records in `bytes`, without markers. Only a read for a consumer is sure to count them. Others may leave 0,
    /// and always do if one of the batches is empty.
    pub records: u64,
    pub rest: Remaining,
    /// Below this offset, compaction may have removed records. Elsewhere a batch begins where the one before it ends.
    pub gaps_end: Offset,
    /// The aborted transactions among these batches. Filled in only for read_committed consumers.
    pub aborted: Vec<AbortedTransaction>,
}

/// The batches that a reader may find behind a chunk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Remaining {
    /// No batches that may be read yet.
    #[default]
    Nothing,
    /// Batches that did not fit into the limit.
    AboveLimit,
    /// Batches of the next segments.
    NextSegment,
    /// Batches that only the disk has, and this read was not allowed to wait for it.
    OnDisk,
    /// Batches that are being downloaded from the bucket. Only a tiered partition reports this, never its log.
    InBucket,
}

/// A cheap handle for reading a log. The owner publishes the segments anew when they change, so reads never wait behind
/// appends.
#[derive(Clone)]
pub struct LogReader {
    pub(crate) published: Arc<Published>,
    checks_all: bool,
}

impl LogReader {
    pub(crate) fn new(published: Arc<Published>) -> LogReader {
        LogReader { published, checks_all: false }
    }

    /// Returns a reader that also checks the CRC and the leader epoch of each batch that it takes from a file. Many
    /// consumers check nothing, and those that do cannot have the damage repaired.
    ///
    /// The check costs 10 to 20 % more CPU time in `highwater bench consume` from the page cache. Without it, a share
    /// group would also use up the deliveries of a record that its workers cannot read.
    pub fn checking(self) -> LogReader {
        LogReader { checks_all: true, ..self }
    }

    /// Reads whole batches from the one that contains `from`: at most `max_bytes`, but at least one batch if
    /// `at_least_one`. No batch has a record at or above `upper`. The chunk is empty at the end of the log.
    ///
    /// The read may wait for the disk. It ends with the segment it begins in, so a short answer does not mean the end.
    pub fn read(&self, from: Offset, max_bytes: usize, upper: Offset, at_least_one: bool) -> Result<Chunk, ReadError> {
        self.read_within(Reach::Disk, from, max_bytes, upper, at_least_one)
    }

    /// As [`read`](LogReader::read). Within [`Reach::PageCache`] it never waits for the disk, and returns
    /// [`Remaining::OnDisk`] where it would have to.
    pub fn read_within(
        &self,
        reach: Reach,
        from: Offset,
        max_bytes: usize,
        upper: Offset,
        at_least_one: bool,
    ) -> Result<Chunk, ReadError> {
        let max_bytes = max_bytes.min(READ_BYTES_MAX);
        let read = self.published.read_consistently(|view, log_end| {
            if from < view.log_start || from > log_end {
                return Err(ReadError::OutOfRange { asked: from, start: view.log_start, end: log_end });
            }
            let limits = Limits { max_bytes, upper: upper.min(log_end), at_least_one, checks_all: self.checks_all };
            let recent = (reach == Reach::PageCache).then(|| self.read_recent(view, from, limits)).flatten();
            let chunk = recent.map_or_else(|| read_chunk(view, reach, from..log_end, limits), Ok)?;
            Ok(Chunk { gaps_end: view.gaps_end, ..chunk })
        });
        read.or_else(|error| left_to_the_disk(error, reach))
    }

    /// As [`read_within`](LogReader::read_within), but without the batches that compaction has emptied. The chunk has
    /// one of them only if no record follows below `upper`: it then lets a consumer's position reach the end.
    pub fn read_for_consumer(
        &self,
        reach: Reach,
        mut from: Offset,
        max_bytes: usize,
        upper: Offset,
        at_least_one: bool,
    ) -> Result<Chunk, ReadError> {
        loop {
            let chunk = self.read_within(reach, from, max_bytes, upper, at_least_one)?;
            if chunk.records > 0 {
                return Ok(chunk);
            }
            let (bytes, records) = empty_batches::strip(&chunk.bytes);
            if !bytes.is_empty() || chunk.bytes.is_empty() {
                return Ok(Chunk { bytes, records, ..chunk });
            }
            let skip = |view: &View, log_end| empty_batches::skip(view, reach, from, upper.min(log_end));
            match self.published.read_consistently(skip) {
                Ok(next) if next > from => from = next,
                Ok(_) => return Ok(chunk),
                Err(error) => return left_to_the_disk(error, reach),
            }
        }
    }

    /// Extends a chunk by the segments behind it, as long as they fit into `max_bytes` whole. A short retention rolls
    /// segments of a few records. A follower that got one of them with each fetch might never catch up.
    pub fn join_next_segments(&self, reach: Reach, mut chunk: Chunk, max_bytes: usize, upper: Offset) -> Chunk {
        if chunk.rest != Remaining::NextSegment {
            return chunk;
        }
        let mut room = max_bytes.min(CACHED_BYTES_MAX).saturating_sub(chunk.bytes.len());
        let mut parts = vec![chunk.bytes.clone()];
        while chunk.rest == Remaining::NextSegment && parts.len() < JOINED_SEGMENTS_MAX {
            let Some(last) = batches(&chunk.bytes).map_while(Result::ok).last() else { break };
            // The next fetch meets an error again, and reports it.
            let Ok(next) = self.read_within(reach, last.header.end_offset(), room, upper, false) else { break };
            let is_whole = matches!(next.rest, Remaining::NextSegment | Remaining::Nothing);
            if !is_whole || !BatchHeader::parse(&next.bytes).is_ok_and(|it| it.base_offset >= last.header.end_offset())
            {
                break;
            }
            room = room.saturating_sub(next.bytes.len());
            parts.push(next.bytes.clone());
            chunk = next;
        }
        if parts.len() > 1 { Chunk { bytes: parts.concat().into(), records: 0, ..chunk } } else { chunk }
    }

    /// Reads from the newest batches in memory, if all that the limits allow are there.
    fn read_recent(&self, view: &View, from: Offset, limits: Limits) -> Option<Chunk> {
        let version = self.published.version_of(view.segments.last()?);
        let bytes_max = limits.max_bytes.min(CACHED_BYTES_MAX);
        let (bytes, end) = self.published.recent.read(version, from..limits.upper, bytes_max)?;
        let rest = if end < limits.upper { Remaining::AboveLimit } else { Remaining::Nothing };
        Some(Chunk { bytes, rest, ..Chunk::default() })
    }

    /// Returns the offset and timestamp of the first record below `upper` that is at or after `timestamp_ms`.
    pub fn offset_for_time(&self, timestamp_ms: i64, upper: Offset) -> Result<Option<(Offset, i64)>, ReadError> {
        self.published
            .read_consistently(|view, log_end| timestamps::first_at_or_after(view, timestamp_ms, upper.min(log_end)))
    }

    /// Returns when the first record at or after `from` and below `upper` was written, as its batch's header says. The
    /// time is exact for the first record of a batch and under LogAppendTime. For other records it is the time of the
    /// batch's first record, which is no later. Markers are skipped, and so are batches for which `is_aborted` is true.
    pub fn time_at(
        &self,
        from: Offset,
        upper: Offset,
        is_aborted: impl Fn(&BatchHeader) -> Result<bool, ReadError>,
    ) -> Result<Option<i64>, ReadError> {
        self.published.read_consistently(|view, log_end| {
            timestamps::of_first_from(view, from.max(view.log_start), upper.min(log_end), &is_aborted)
        })
    }

    /// The record with the largest timestamp below `upper` (ListOffsets −3).
    pub fn max_timestamp(&self, upper: Offset) -> Result<Option<(Offset, i64)>, ReadError> {
        self.published.read_consistently(|view, log_end| timestamps::newest(view, upper.min(log_end)))
    }

    /// Returns the largest timestamp in the newest segment that has records. Only the first call for a segment may read
    /// from the disk.
    pub fn recent_timestamp_ms(&self) -> Result<Option<i64>, ReadError> {
        self.published.read_consistently(|view, _| {
            let Some(segment) = view.segments.iter().rfind(|segment| segment.size() > 0) else { return Ok(None) };
            Ok(segment.newest()?.map(|(timestamp_ms, _)| timestamp_ms))
        })
    }

    /// Reads the newest timestamp of each sealed segment that is not in memory yet, and the active segment's first
    /// header. Retention then finds them in memory. If one cannot be read now, retention reads it itself.
    pub fn load_segment_times(&self) {
        let view = self.published.view();
        if let Some((active, sealed)) = view.segments.split_last() {
            drop(active.locate(active.base));
            sealed.iter().for_each(|segment| drop(segment.newest()));
        }
    }

    /// Returns the bytes of batches from `from` to the log's end. The index tells them, so the answer is at most a few
    /// KiB too large and never too small. A log that begins after `from` counts whole.
    pub fn bytes_from(&self, from: Offset) -> Result<u64, ReadError> {
        self.bytes_behind(from, |segment| Ok(segment.position_before(from)?))
    }

    /// As [`bytes_from`](LogReader::bytes_from), but never too large. It is exact if the page cache has the batches near
    /// `from`. Otherwise it leaves out their segment, so it never waits for the disk.
    pub fn least_bytes_from(&self, from: Offset) -> Result<u64, ReadError> {
        self.bytes_behind(from, |segment| match segment.locate_within(Reach::PageCache, from) {
            Err(ReadError::Disk(error)) if error.kind() == io::ErrorKind::WouldBlock => Ok(segment.size()),
            found => Ok(found?.map_or(segment.size(), |found| found.position)),
        })
    }

    /// `position_in` finds `from` in a segment that begins before it.
    fn bytes_behind(
        &self,
        from: Offset,
        position_in: impl Fn(&Segment) -> Result<u64, ReadError>,
    ) -> Result<u64, ReadError> {
        self.published.read_consistently(|view, log_end| {
            if from >= log_end {
                return Ok(0);
            }
            let mut bytes = 0;
            for segment in view.segments_from(from) {
                let before = if segment.base < from { position_in(segment)? } else { 0 };
                bytes += segment.size().saturating_sub(before);
            }
            Ok(bytes)
        })
    }

    /// Log start and log end as published now.
    #[cfg(test)]
    pub(crate) fn range(&self) -> (Offset, Offset) {
        self.published.range()
    }
}

/// Turns the error of a read that would have had to wait for the disk into a chunk that says so.
fn left_to_the_disk(error: ReadError, reach: Reach) -> Result<Chunk, ReadError> {
    match error {
        ReadError::Disk(error) if reach == Reach::PageCache && error.kind() == io::ErrorKind::WouldBlock => {
            Ok(Chunk { rest: Remaining::OnDisk, ..Chunk::default() })
        }
        error => Err(error),
    }
}

/// The limits of one read.
#[derive(Clone, Copy)]
struct Limits {
    max_bytes: usize,
    /// The read returns no batch that reaches beyond this offset.
    upper: Offset,
    /// The first batch is returned whole, even if it is larger than `max_bytes`.
    at_least_one: bool,
    checks_all: bool,
}

/// Reads from the start of `rest`, which ends with the log. The base offset of a batch lies outside its CRC, and with
/// a wrong one a reader would skip records or wait for ever. So it must fit its place.
fn read_chunk(view: &View, reach: Reach, rest: Range<Offset>, limits: Limits) -> Result<Chunk, ReadError> {
    let from = rest.start;
    if from >= limits.upper {
        return Ok(Chunk::default());
    }
    let missing = |to| Err(ReadError::Damaged(format!("the records from offset {from} to {to} are missing")));
    for segment in view.segments_from(from) {
        // Compaction keeps the last batch of each segment. A reader must not take a lost end for one of its gaps.
        if segment.base > from {
            return missing(segment.base);
        }
        if let Some(first) = segment.locate_within(reach, from)? {
            let (base, end) = (first.header.base_offset, first.header.end_offset());
            if base > from.max(view.gaps_end) || (base < rest.end && rest.end < end) {
                return Err(ReadError::Damaged(format!("offset {from} leads to a batch from {base} to {end}")));
            }
            return read_from(segment, reach, &first, limits, view);
        }
    }
    if from < view.gaps_end { Ok(Chunk::default()) } else { missing(rest.end) }
}

fn read_from(
    segment: &Segment,
    reach: Reach,
    first: &LocatedBatch,
    limits: Limits,
    view: &View,
) -> Result<Chunk, ReadError> {
    let first_bytes = first.header.size();
    if first.header.end_offset() > limits.upper {
        return Ok(Chunk::default());
    }
    if !limits.at_least_one && first_bytes > limits.max_bytes {
        return Ok(Chunk { rest: Remaining::AboveLimit, ..Chunk::default() });
    }
    let there = segment.size().saturating_sub(first.position);
    let max_bytes = if reach == Reach::PageCache { limits.max_bytes.min(CACHED_BYTES_MAX) } else { limits.max_bytes };
    let (content, mut length) =
        (segment.content_within(reach)?, (first_bytes.max(max_bytes) as u64).min(there) as usize);
    // On a disk, the reads of headers would be further waits.
    if reach == Reach::PageCache && first_bytes >= LARGE_BATCH_BYTES {
        let end = first.position + length as u64;
        let usable_end = usable_end(&content, first, end, segment.size(), limits.upper).unwrap_or(end);
        length = (usable_end - first.position) as usize;
    }
    let mut bytes = content.read(first_bytes, length, first.position)?;
    let is_cut = reach == Reach::PageCache && bytes.len() < length;
    if bytes.len() < first_bytes {
        return Err(ReadError::Damaged(format!("{} ends at {} bytes", segment.log.name(), bytes.len())));
    }
    let whole = whole_batches::find(&bytes, limits.upper, view, limits.checks_all)?;
    bytes.truncate(whole.bytes);
    if whole.bytes < length / 4 * 3 && bytes.is_unique() {
        // The reader's lease covers only the batches, so the rest of the buffer goes back.
        bytes = Vec::from(bytes).into_boxed_slice().into();
    }
    let rest = if whole.reached_upper {
        Remaining::Nothing
    } else if whole.bytes as u64 == there {
        Remaining::NextSegment
    } else if is_cut {
        Remaining::OnDisk
    } else {
        Remaining::AboveLimit
    };
    Ok(Chunk { bytes, records: whole.records.unwrap_or(0), rest, ..Chunk::default() })
}

/// Walks over large batches, and returns where a read up to `end` can stop: behind the header of the first batch that
/// it cannot return. That header is needed to check the batch before it. `None` leaves the whole range to the read.
fn usable_end(content: &Content<'_>, first: &LocatedBatch, end: u64, segment_end: u64, upper: Offset) -> Option<u64> {
    let (mut walk, mut position) = (Walk::for_search(content, first.end(), segment_end), first.end());
    while position + (LARGE_BATCH_BYTES / 4) as u64 <= end {
        let next = walk.step().ok()??;
        if next.end() > end || next.header.end_offset() > upper {
            return Some(position + HEADER_BYTES as u64);
        }
        if next.header.size() < LARGE_BATCH_BYTES {
            break;
        }
        position = next.end();
    }
    None
}
