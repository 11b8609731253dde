//! Reads records of a partition that this broker leads, and checks their CRCs. It waits for the disk or the bucket, and
//! decompresses, so it needs a thread that may block.

use bytes::Bytes;
use highwater_ids::{LeaderEpoch, Offset, ProducerId};
use highwater_log::partition::reader::{Chunk, Remaining};
use highwater_platform::log_limit::LogLimit;
use highwater_records::batch::{self, BatchAt, BatchHeader};
use highwater_records::error::RecordError;
use highwater_records::record::Record;
use highwater_records::scan::{KeyMemory, RecordHead, scan};
use highwater_records::stream::{self, Memory};
use highwater_replica::error::PartitionError;
use highwater_replica::partition::Partition;
use highwater_replica::request::ReadRequest;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::LazyLock;

/// The bytes of a read for a single record. A larger batch is still read whole.
pub const LOOKUP_BYTES: usize = 32 << 10;

static MALFORMED_LOG: LazyLock<LogLimit> = LazyLock::new(LogLimit::default);

/// The reason why a record cannot be read now.
#[derive(Debug)]
pub enum LookupError {
    Partition(PartitionError),
    /// Holds a [`RecordError::TooLargeForNode`]. The record is intact, and a leader with more memory can read it.
    TooLarge(RecordError),
}

impl From<PartitionError> for LookupError {
    fn from(error: PartitionError) -> LookupError {
        LookupError::Partition(error)
    }
}

impl From<LookupError> for PartitionError {
    fn from(error: LookupError) -> PartitionError {
        match error {
            LookupError::Partition(error) => error,
            LookupError::TooLarge(error) => PartitionError::Storage(error.to_string()),
        }
    }
}

/// Intact batches, which are all that the log has from the offset of the read up to `end`.
#[derive(Default)]
pub struct Piece {
    pub bytes: Bytes,
    /// Without those of aborted transactions, if the read asked for that.
    pub batches: Vec<BatchAt>,
    pub end: Offset,
}

impl Piece {
    /// Reads at `offset`, and gets beyond it. Deleted offsets, and those that compaction has emptied, have no batches.
    pub fn read(
        source: &Partition,
        offset: Offset,
        max_bytes: usize,
        read_committed: bool,
    ) -> Result<Piece, PartitionError> {
        let request = ReadRequest { read_committed, ..ReadRequest::at(offset, max_bytes, LeaderEpoch::NONE) };
        let outcome = match source.read(&request) {
            // Beyond the end, an unclean election has cut the log.
            Err(PartitionError::OutOfRange { start, .. }) => {
                return Ok(Piece { end: start.max(offset + 1), ..Piece::default() });
            }
            outcome => outcome?,
        };
        let mut batches = intact_batches(source, &outcome.chunk, offset)?;
        let end = match batches.last() {
            Some(last) => last.header.end_offset(),
            None if outcome.chunk.rest != Remaining::Nothing => offset,
            None if read_committed => outcome.last_stable,
            None => outcome.high_watermark,
        };
        if end <= offset {
            // The high watermark of a new leader may still be below the record.
            return Err(PartitionError::OffsetNotAvailable);
        }
        let aborted = Aborted::of(&outcome.chunk);
        batches.retain(|found| !aborted.contains(&found.header));
        Ok(Piece { bytes: outcome.chunk.bytes, batches, end })
    }

    /// Passes the records of all batches but markers to `visit`, until that breaks. It passes over the records below
    /// the offset that `visit` asks for next, which is `from` at first.
    pub fn visit_records(
        &self,
        source: &Partition,
        mut from: Offset,
        mut visit: impl FnMut(&Record<'_>) -> ControlFlow<(), Offset>,
    ) -> Result<ControlFlow<()>, LookupError> {
        for found in self.batches.iter().filter(|found| !found.header.is_control()) {
            let end = found.header.end_offset();
            if end <= from {
                continue;
            }
            let visited = stream::read(found.of(&self.bytes), Memory::Awaited, |records| {
                while from < end && records.seek(from)?.is_some() {
                    let record = records.record()?;
                    let ControlFlow::Continue(next) = visit(&record) else { return Ok(ControlFlow::Break(())) };
                    from = next.max(record.offset + 1);
                }
                Ok(ControlFlow::Continue(()))
            });
            match visited {
                Ok(ControlFlow::Continue(())) => {}
                Ok(stopped) => return Ok(stopped),
                Err(error @ RecordError::TooLargeForNode { .. }) => return Err(LookupError::TooLarge(error)),
                Err(error) => report_malformed(source, &found.header, &error),
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

/// No client can read the records behind a malformed one either, so they count as missing.
fn report_malformed(source: &Partition, header: &BatchHeader, error: &RecordError) {
    if let Some(left_out) = MALFORMED_LOG.admit() {
        logging::error!(
            topic = &*source.topic,
            partition = source.id.partition,
            first_offset = %header.base_offset,
            last_offset = %header.last_offset(),
            %error,
            left_out,
            "passing over the malformed records of a batch; `highwater log dump` shows it"
        );
    }
}

/// Passes the record at each of the ascending `offsets` to `visit`, or `None` if the log has none there. Ends early if
/// `visit` returns false.
pub fn for_each_record(
    source: &Partition,
    offsets: impl IntoIterator<Item = Offset>,
    mut visit: impl FnMut(Offset, Option<&Record<'_>>) -> bool,
) -> Result<(), LookupError> {
    let mut offsets = offsets.into_iter().peekable();
    while let Some(&first) = offsets.peek() {
        let piece = Piece::read(source, first, LOOKUP_BYTES, false)?;
        let visited = piece.visit_records(source, first, |record| {
            while let Some(wanted) = offsets.next_if(|wanted| *wanted <= record.offset) {
                if !visit(wanted, Some(record).filter(|record| record.offset == wanted)) {
                    return ControlFlow::Break(());
                }
            }
            offsets.peek().map_or(ControlFlow::Break(()), |next| ControlFlow::Continue(*next))
        })?;
        if visited.is_break() {
            return Ok(());
        }
        while let Some(missing) = offsets.next_if(|wanted| *wanted < piece.end) {
            if !visit(missing, None) {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Like [`for_each_record`], but without values and headers. So a large value takes no memory.
pub fn for_each_head(
    source: &Partition,
    offsets: impl IntoIterator<Item = Offset>,
    mut visit: impl FnMut(Offset, Option<&RecordHead<'_>>),
) -> Result<(), PartitionError> {
    let mut offsets = offsets.into_iter().peekable();
    while let Some(&first) = offsets.peek() {
        let piece = Piece::read(source, first, LOOKUP_BYTES, false)?;
        for found in piece.batches.iter().filter(|found| !found.header.is_control()) {
            if offsets.peek().is_some_and(|wanted| *wanted < found.header.end_offset()) {
                let scanned = scan(found.of(&piece.bytes), usize::MAX, KeyMemory::Awaited, |record| {
                    while let Some(wanted) = offsets.next_if(|wanted| *wanted <= record.offset) {
                        visit(wanted, Some(record).filter(|record| record.offset == wanted));
                    }
                });
                if let Err(error) = scanned {
                    report_malformed(source, &found.header, &error);
                }
            }
        }
        while let Some(missing) = offsets.next_if(|wanted| *wanted < piece.end) {
            visit(missing, None);
        }
    }
    Ok(())
}

/// Returns the timestamp of the record at this offset, if it can be read.
pub fn timestamp_at(source: &Partition, offset: Offset) -> Option<i64> {
    let mut found = None;
    let read = for_each_head(source, [offset], |_, record| found = record.map(|record| record.timestamp_ms));
    read.ok().and(found).filter(|ms| *ms >= 0)
}

/// Returns the batches of a chunk that was read at `offset`, up to the first damaged one. If that is the first of all,
/// the replica is asked to repair it. A copy would give its bytes a valid CRC.
pub fn intact_batches(source: &Partition, chunk: &Chunk, offset: Offset) -> Result<Vec<BatchAt>, PartitionError> {
    let all = batch::batches(&chunk.bytes).map_while(Result::ok);
    let intact: Vec<BatchAt> = all.take_while(|found| is_intact(found, &chunk.bytes)).collect();
    if intact.is_empty() && !chunk.bytes.is_empty() {
        source.suspect(offset);
        return Err(PartitionError::Damaged { from: offset, to: offset + 1, alone: false });
    }
    Ok(intact)
}

pub fn is_intact(found: &BatchAt, bytes: &[u8]) -> bool {
    found.header.crc == batch::compute_crc(found.of(bytes))
}

/// The aborted transactions among the batches of a chunk: the offset of each one's marker, by its producer and start.
pub struct Aborted(BTreeMap<(ProducerId, Offset), Offset>);

impl Aborted {
    pub fn of(chunk: &Chunk) -> Aborted {
        Aborted(chunk.aborted.iter().map(|row| ((row.producer, row.first_offset), row.marker_offset)).collect())
    }

    pub fn contains(&self, header: &BatchHeader) -> bool {
        let last_begun = || self.0.range(..=(header.producer_id, header.base_offset)).next_back();
        header.is_transactional()
            && last_begun().is_some_and(|(begun, marker)| begun.0 == header.producer_id && header.base_offset < *marker)
    }
}
