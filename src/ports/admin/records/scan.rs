//! Reads a page of one partition's records, forward or backward. It waits for the disk and decompresses, so it needs a
//! thread that may block.

use super::filter::Unsearched;
use super::message;
use super::page::Page;
use super::query::Query;
use highwater_ids::Offset;
use highwater_log::partition::reader::{Chunk, Remaining};
use highwater_platform::clock;
use highwater_proto::admin::Record;
use highwater_records::batch::{self, BatchAt, BatchHeader};
use highwater_records::error::RecordError;
use highwater_records::stream::{self, Memory, RecordPlace, RecordStream};
use highwater_replica::error::PartitionError;
use highwater_text::amounts::thousands;
use prost::Message;
use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};
use std::time::{Duration, Instant};

/// The bytes that one read asks for. A larger batch is still read whole.
pub(crate) const CHUNK_BYTES: usize = 256 << 10;
/// About the most bytes of records that a backward scan holds, before it puts them onto the page in reverse.
const REVERSED_BYTES_MAX: usize = 4 << 20;
/// Reads in a row that may bring nothing because retention or compaction changes the log at that moment.
const RETRIES_MAX: u32 = 100;

pub(crate) struct Scan<'a> {
    pub query: &'a Query,
    pub partition: i32,
    /// From the log start to the last stable offset.
    pub readable: Range<i64>,
    /// Reads the committed batches from the one that holds an offset, with their aborted transactions.
    pub read: &'a dyn Fn(i64) -> Result<Chunk, PartitionError>,
    /// The scan stops at a record that does not come before this time, because other partitions fill the page.
    pub cutoff_ms: Option<i64>,
    /// The scan stops at this time, but not before it has made progress.
    pub until: Instant,
}

/// The time beyond a scan's own in which it may finish a batch. The next call goes on inside a batch that takes longer.
const BATCH_OVERTIME: Duration = Duration::from_millis(500);

/// The scan has stopped at this cursor, before a record that the page has no space for.
type Stop = ControlFlow<i64>;

impl Scan<'_> {
    pub(crate) fn page_from(&self, start: i64) -> Page {
        let start = start.min(self.readable.end).max(self.readable.start);
        let (mut page, mut cursor) = (Page::default(), start);
        let scanned = match self.query.forward {
            true => self.forward(&mut page, &mut cursor),
            false => self.backward(&mut page, &mut cursor),
        };
        match scanned {
            Ok(more) => page.more = more,
            Err(error) => page.add_problem(format!("partition {}: {error}", self.partition)),
        }
        for (reason, (count, first)) in std::mem::take(&mut page.unsearched_by_reason) {
            let more = if count > 1 { format!(" and {} more", thousands(count - 1)) } else { String::new() };
            let (partition, reason) = (self.partition, reason.reason());
            page.add_problem(format!("partition {partition}: skipped offset {first}{more}, because {reason}"));
        }
        page.started_at.insert(self.partition, start);
        page.ended_at.insert(self.partition, cursor);
        page
    }

    /// Fills the page and moves the cursor up. Returns whether records remain.
    fn forward(&self, page: &mut Page, cursor: &mut i64) -> Result<bool, PartitionError> {
        let end = self.readable.end;
        while *cursor < end {
            let chunk = match self.read_chunk(*cursor) {
                Err(PartitionError::OutOfRange { start, .. }) if start.0 > *cursor => {
                    *cursor = start.0;
                    continue;
                }
                read => read?,
            };
            let batches = batches_of(&chunk)?;
            if batches.is_empty() {
                *cursor = end;
            }
            for batch in &batches {
                if let Stop::Break(stop) = self.take_batch(page, &chunk, batch, *cursor..end) {
                    *cursor = stop;
                    return Ok(true);
                }
                *cursor = batch.header.end_offset().0.min(end);
                if *cursor == end || clock::now() >= self.until {
                    return Ok(*cursor < end);
                }
            }
        }
        Ok(false)
    }

    /// Fills the page and moves the cursor down. Returns whether records remain.
    ///
    /// A log can only be read forward. So each step guesses how many offsets below the cursor fit into one chunk. The
    /// guess shrinks if the chunk ends short of the cursor, and grows if the chunk had space, as over compacted gaps.
    fn backward(&self, page: &mut Page, cursor: &mut i64) -> Result<bool, PartitionError> {
        let mut log_start = self.readable.start;
        let mut span = i64::try_from(self.query.limit).unwrap_or(1) + 1;
        while *cursor > log_start {
            let from = cursor.saturating_sub(span).max(log_start);
            let chunk = match self.read_chunk(from) {
                Err(PartitionError::OutOfRange { start, .. }) if start.0 > from => {
                    log_start = start.0;
                    continue;
                }
                read => read?,
            };
            let mut batches = batches_of(&chunk)?;
            let chunk_end = batches.last().map_or(*cursor, |last| last.header.end_offset().0);
            if chunk_end < *cursor {
                span = (*cursor - chunk_end).min((*cursor - from) / 2).max(1);
                continue;
            }
            batches.retain(|batch| batch.header.base_offset.0 < *cursor);
            for batch in batches.iter().rev() {
                if let Stop::Break(stop) = self.take_batch(page, &chunk, batch, log_start..*cursor) {
                    *cursor = stop;
                    return Ok(true);
                }
                *cursor = batch.header.base_offset.0.max(log_start);
                if clock::now() >= self.until {
                    return Ok(*cursor > log_start);
                }
            }
            *cursor = from.min(*cursor);
            if batches.iter().map(|batch| batch.size).sum::<usize>() < CHUNK_BYTES / 2 {
                span = span.saturating_mul(2);
            }
        }
        Ok(false)
    }

    /// Reads a chunk, which is empty only at the end of the readable records.
    fn read_chunk(&self, from: i64) -> Result<Chunk, PartitionError> {
        for _ in 0..RETRIES_MAX {
            let chunk = (self.read)(from)?;
            if !chunk.bytes.is_empty() || chunk.rest == Remaining::Nothing {
                return Ok(chunk);
            }
        }
        Err(PartitionError::Storage("it keeps changing; try again".into()))
    }

    /// Adds the batch's matching records within `wanted` to the page.
    fn take_batch(&self, page: &mut Page, chunk: &Chunk, batch: &BatchAt, wanted: Range<i64>) -> Stop {
        let header = &batch.header;
        if header.is_control() || header.is_empty() || is_aborted(chunk, header) {
            return Stop::Continue(());
        }
        self.take_records(page, batch.of(&chunk.bytes), wanted).unwrap_or_else(|error| {
            let (partition, first, last) = (self.partition, header.base_offset, header.last_offset());
            page.add_problem(format!("partition {partition}: skipped the offsets {first} to {last}, because {error}"));
            let count = u64::try_from(header.record_count).unwrap_or(0);
            (page.scanned, page.unsearched) = (page.scanned + count, page.unsearched + count);
            Stop::Continue(())
        })
    }

    fn take_records(&self, page: &mut Page, batch: &[u8], wanted: Range<i64>) -> Result<Stop, RecordError> {
        let header = BatchHeader::parse(batch)?;
        let (stored, computed) = (header.crc, batch::compute_crc(batch));
        if stored != computed {
            return Err(RecordError::BadCrc { stored, computed });
        }
        let wanted = wanted.start.max(header.base_offset.0)..wanted.end.min(header.end_offset().0);
        match self.query.forward {
            true => stream::read(batch, Memory::Awaited, |records| self.take_forward(page, records, wanted)),
            false => self.take_backward(page, batch, wanted),
        }
    }

    fn take_forward(
        &self,
        page: &mut Page,
        records: &mut RecordStream<'_>,
        wanted: Range<i64>,
    ) -> Result<Stop, RecordError> {
        let mut next = wanted.start;
        while let Some(place) = records.seek(Offset(next))?.filter(|place| place.offset.0 < wanted.end) {
            if next > wanted.start && self.is_overdue() {
                return Ok(Stop::Break(place.offset.0));
            }
            if self.matches(page, records, place)? {
                if self.has_no_space(page, place.timestamp_ms) {
                    return Ok(Stop::Break(place.offset.0));
                }
                page.push(message::of(self.partition, &records.record()?, self.query));
            }
            next = place.offset.0 + 1;
        }
        Ok(Stop::Continue(()))
    }

    /// A batch can only be read forward. So the scan takes growing slices from its end, and can stop after each.
    fn take_backward(&self, page: &mut Page, batch: &[u8], wanted: Range<i64>) -> Result<Stop, RecordError> {
        // The first slice is always finished, and a few bytes can decode to megabytes.
        let first_span = if self.query.decodes_all() { 1 } else { i64::try_from(self.query.limit).unwrap_or(0) + 1 };
        let (mut end, mut span) = (wanted.end, first_span);
        while end > wanted.start {
            let (start, may_stop) = (end.saturating_sub(span).max(wanted.start), end < wanted.end);
            let Some(mut found) = self.last_matches(page, batch, start..end, may_stop)? else {
                return Ok(Stop::Break(end));
            };
            while !found.is_empty() {
                for record in self.take_last(batch, &mut found)?.into_iter().rev() {
                    if self.has_no_space(page, record.timestamp_ms) {
                        return Ok(Stop::Break(record.offset + 1));
                    }
                    page.push(record);
                }
            }
            (end, span) = (start, span.saturating_mul(8));
        }
        Ok(Stop::Continue(()))
    }

    /// Returns the last matching records within `offsets`, or `None` if the time is up and the search `may_stop`.
    fn last_matches(
        &self,
        page: &mut Page,
        batch: &[u8],
        offsets: Range<i64>,
        may_stop: bool,
    ) -> Result<Option<VecDeque<RecordPlace>>, RecordError> {
        stream::read(batch, Memory::Awaited, |records| {
            let (mut found, mut next) = (VecDeque::new(), Offset(offsets.start));
            while let Some(place) = records.seek(next)?.filter(|place| place.offset.0 < offsets.end) {
                if may_stop && self.is_overdue() {
                    return Ok(None);
                }
                found.extend(self.matches(page, records, place)?.then_some(place));
                // A batch may hold millions of records. One more than a page of them is enough to find where to stop.
                if found.len() > self.query.limit + 1 {
                    found.pop_front();
                }
                next = place.offset + 1;
            }
            Ok(Some(found))
        })
    }

    /// Removes records from the end of `found`, and returns their messages.
    fn take_last(&self, batch: &[u8], found: &mut VecDeque<RecordPlace>) -> Result<VecDeque<Record>, RecordError> {
        let mut bytes = 0;
        let count = found.iter().rev().take_while(|place| {
            bytes += place.bytes;
            bytes <= REVERSED_BYTES_MAX
        });
        let first = found.len() - count.count().max(1);
        let (mut messages, mut held_bytes) = (VecDeque::new(), 0);
        stream::read(batch, Memory::Awaited, |records| {
            for place in found.range(first..) {
                records.seek(place.offset)?;
                let message = message::of(self.partition, &records.record()?, self.query);
                // Decoded records can be far larger than stored ones.
                while held_bytes > REVERSED_BYTES_MAX {
                    held_bytes -= messages.pop_front().as_ref().map_or(0, Record::encoded_len);
                }
                held_bytes += message.encoded_len();
                messages.push_back(message);
            }
            Ok::<_, RecordError>(())
        })?;
        found.truncate(found.len() - messages.len());
        Ok(messages)
    }

    /// Tells whether the current record matches. One that cannot be searched does not, and the page says so.
    fn matches(
        &self,
        page: &mut Page,
        records: &mut RecordStream<'_>,
        place: RecordPlace,
    ) -> Result<bool, RecordError> {
        page.scanned += 1;
        let matches = match records.record() {
            Ok(record) => self.query.matches(&record, |field| page.note_field(field)),
            Err(RecordError::TooLargeForNode { .. }) => Err(Unsearched::TooLarge),
            Err(error) => return Err(error),
        };
        Ok(matches.inspect_err(|reason| page.add_unsearched(*reason, place.offset.0)).unwrap_or(false))
    }

    fn has_no_space(&self, page: &Page, timestamp_ms: i64) -> bool {
        page.is_full(self.query) || self.cutoff_ms.is_some_and(|time| !self.query.comes_before(timestamp_ms, time))
    }

    fn is_overdue(&self) -> bool {
        clock::now() > self.until + BATCH_OVERTIME
    }
}

fn batches_of(chunk: &Chunk) -> Result<Vec<BatchAt>, PartitionError> {
    batch::batches(&chunk.bytes).collect::<Result<_, _>>().map_err(|error| PartitionError::Storage(error.to_string()))
}

fn is_aborted(chunk: &Chunk, header: &BatchHeader) -> bool {
    header.is_transactional()
        && chunk.aborted.iter().any(|aborted| {
            aborted.producer == header.producer_id
                && (aborted.first_offset..aborted.marker_offset).contains(&header.base_offset)
        })
}

#[cfg(test)]
mod tests;
