//! A segment in the bucket: record batches as the log holds them, and a trailer.
//!
//! ```text
//! batch │ batch │ … │ batch │ trailer: offsets, a checksum for each chunk, an index, aborted transactions
//! ```

use super::frame;
use super::manifest::SegmentRef;
use super::name::ObjectKind;
use crate::error::FormatError;
use bytes::Bytes;
use highwater_ids::*;
use highwater_log::partition::transactions::types::AbortedTransaction;
use highwater_metadata::image::tiers::ObjectId;
use highwater_records::batch::{self, BatchHeader};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// A segment has a checksum for each chunk of this size. A batch may lie in several chunks.
pub(crate) const CHUNK_BYTES: u64 = 4 << 20;

/// The index has a row for each block of whole batches. A block has at least this size, unless it is the last.
pub(crate) const BLOCK_BYTES: u64 = 64 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trailer {
    pub base: Offset,
    pub end: Offset,
    /// The bytes of batches.
    pub bytes: u64,
    /// The CRC-32C of each chunk. A batch's own CRC does not cover its offset, length and leader epoch.
    pub checksums: Vec<u32>,
    pub blocks: Vec<Block>,
    /// Each aborted transaction that reaches into the segment, wherever its marker lies.
    pub aborted: Vec<AbortedRow>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Block {
    /// The offset behind the block's last batch.
    pub end: Offset,
    pub position: u64,
    pub newest_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbortedRow {
    producer: ProducerId,
    first_offset: Offset,
    marker_offset: Offset,
}

impl Trailer {
    pub fn decode(bytes: &[u8]) -> Result<Trailer, FormatError> {
        let trailer: Trailer = frame::decode(ObjectKind::Segment, bytes)?;
        let blocks = &trailer.blocks;
        let is_valid = trailer.checksums.len() as u64 == trailer.bytes.div_ceil(CHUNK_BYTES)
            && blocks.first().map_or(trailer.bytes, |first| first.position) == 0
            && blocks.last().is_none_or(|last| last.position < trailer.bytes && last.end <= trailer.end)
            && blocks.is_sorted_by(|one, next| one.position < next.position && one.end < next.end);
        if is_valid { Ok(trailer) } else { Err(FormatError::new("its index does not fit its size")) }
    }

    /// Finds the trailer in the last bytes of an object, which begin at `position`.
    pub(crate) fn find(tail: &[u8], position: u64) -> Option<Trailer> {
        // A trailer holds its own position, behind the frame's head and two offsets. Records may hold the magic too.
        let is_start = |at: &usize| {
            let own = (position + *at as u64).to_be_bytes();
            tail[*at..].starts_with(frame::MAGIC) && tail.get(at + 22..at + 30) == Some(&own[..])
        };
        (0..tail.len()).rev().find(is_start).and_then(|at| Trailer::decode(&tail[at..]).ok())
    }

    /// Decodes the trailer of this segment.
    pub(crate) fn of(segment: &SegmentRef, bytes: &[u8]) -> Result<Trailer, FormatError> {
        let trailer = Trailer::decode(bytes)?;
        let is_listed = (trailer.base, trailer.end, trailer.bytes) == (segment.base, segment.end, segment.bytes);
        if is_listed { Ok(trailer) } else { Err(FormatError::new("it is not the segment that the manifest lists")) }
    }

    /// Returns the number of the block with the first batch that ends above `offset`. It is the number of blocks if
    /// there is no such batch.
    pub fn block_of(&self, offset: Offset) -> usize {
        self.blocks.partition_point(|block| block.end <= offset)
    }

    /// Returns the position at which a block begins, or the end of the batches if there is no such block.
    pub fn position_of(&self, block: usize) -> u64 {
        self.blocks.get(block).map_or(self.bytes, |block| block.position)
    }

    pub(crate) fn check_chunk(&self, number: u64, bytes: &[u8]) -> Result<(), FormatError> {
        compare_checksum(self.checksums.get(number as usize), frame::checksum(bytes), number * CHUNK_BYTES)
    }

    pub fn aborted(&self) -> impl Iterator<Item = AbortedTransaction> + '_ {
        self.aborted.iter().map(|&AbortedRow { producer, first_offset, marker_offset }| AbortedTransaction {
            producer,
            first_offset,
            marker_offset,
        })
    }

    /// Checks a whole object, and returns its trailer and its batches.
    pub fn split(segment: &SegmentRef, object: &Bytes) -> Result<(Trailer, Bytes), FormatError> {
        if object.len() as u64 != segment.object_bytes() {
            return Err(FormatError::new("its size is wrong"));
        }
        let batches = object.slice(..segment.bytes as usize);
        let trailer = Trailer::of(segment, &object[batches.len()..])?;
        (0..).zip(batches.chunks(CHUNK_BYTES as usize)).try_for_each(|(at, chunk)| trailer.check_chunk(at, chunk))?;
        Ok((trailer, batches))
    }
}

pub(crate) fn compare_checksum(expected: Option<&u32>, found: u32, position: u64) -> Result<(), FormatError> {
    if expected == Some(&found) {
        return Ok(());
    }
    Err(FormatError(format!("the checksum of its bytes from {position} on does not match")))
}

/// Returns the positions of a chunk within a segment.
pub(crate) fn chunk_range(segment: &SegmentRef, number: u64) -> Range<u64> {
    number * CHUNK_BYTES..((number + 1) * CHUNK_BYTES).min(segment.bytes)
}

/// Checks that `bytes` are whole batches with good CRCs, whose offsets rise above `next`. Moves `next` behind them, and
/// passes each batch to `visit`.
pub fn check_batches(
    bytes: &[u8],
    next: &mut Offset,
    mut visit: impl FnMut(&BatchHeader, &[u8]),
) -> Result<(), FormatError> {
    for found in batch::batches(bytes) {
        let found = found.map_err(|error| FormatError(format!("the batch behind offset {next}: {error}")))?;
        let header = &found.header;
        if header.base_offset < *next
            || header.last_offset_delta < 0
            || batch::compute_crc(found.of(bytes)) != header.crc
        {
            return Err(FormatError(format!("the batch behind offset {next} is damaged")));
        }
        *next = header.end_offset();
        visit(header, found.of(bytes));
    }
    Ok(())
}

/// Collects the batches of a new segment.
pub struct SegmentBuilder {
    base: Offset,
    batches: Vec<u8>,
    blocks: Vec<Block>,
}

/// A segment that is ready for its upload.
pub struct NewSegment {
    pub listed: SegmentRef,
    /// The batches and the trailer.
    pub parts: Vec<Bytes>,
}

impl SegmentBuilder {
    pub fn new(base: Offset, expected_bytes: usize) -> SegmentBuilder {
        SegmentBuilder { base, batches: Vec::with_capacity(expected_bytes), blocks: Vec::new() }
    }

    pub fn bytes(&self) -> u64 {
        self.batches.len() as u64
    }

    /// Returns the offsets from the segment's base to the end of its last batch.
    pub(crate) fn offsets(&self) -> Range<Offset> {
        self.base..self.blocks.last().map_or(self.base, |last| last.end)
    }

    pub fn add(&mut self, header: &BatchHeader, batch: &[u8]) {
        let (position, end) = (self.bytes(), header.end_offset());
        let newest_ms = if header.record_count > 0 { header.max_timestamp_ms } else { -1 };
        match self.blocks.last_mut().filter(|last| position - last.position < BLOCK_BYTES) {
            Some(last) => (last.end, last.newest_ms) = (end, last.newest_ms.max(newest_ms)),
            None => self.blocks.push(Block { end, position, newest_ms }),
        }
        self.batches.extend_from_slice(batch);
    }

    /// Completes a segment that ends at `end`. If no record has a timestamp, its age counts from `now_ms`.
    pub fn finish(self, id: ObjectId, end: Offset, aborted: &[AbortedTransaction], now_ms: i64) -> NewSegment {
        let (base, bytes) = (self.base, self.bytes());
        let newest_ms = self.blocks.iter().map(|block| block.newest_ms).max().filter(|ms| *ms >= 0).unwrap_or(now_ms);
        let aborted = aborted.iter().map(|&AbortedTransaction { producer, first_offset, marker_offset }| AbortedRow {
            producer,
            first_offset,
            marker_offset,
        });
        let checksums = self.batches.chunks(CHUNK_BYTES as usize).map(frame::checksum).collect();
        let trailer = Trailer { base, end, bytes, checksums, blocks: self.blocks, aborted: aborted.collect() };
        let trailer = frame::encode(ObjectKind::Segment, &trailer);
        let listed = SegmentRef { id, base, end, bytes, trailer_bytes: trailer.len() as u64, newest_ms };
        NewSegment { listed, parts: vec![self.batches.into(), trailer] }
    }
}
