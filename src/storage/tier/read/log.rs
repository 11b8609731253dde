//! Reads batches from the segments in the bucket.
//!
//! ```text
//! manifest ─→ page ─→ trailer: the block of the offset ─→ pieces ─→ a copy of the batches ─→ fit: the fetch's limits
//! ```
//!
//! A reader holds one piece at a time and copies from it, so a slow client keeps nothing of the cache.

use crate::error::{FormatError, TierError};
use crate::objects::manifest::SegmentRef;
use crate::objects::name::ObjectKind;
use crate::objects::segment::BLOCK_BYTES;
use crate::transfers::{CachedObjects, OpenSegment, Urgency};
use bytes::Bytes;
use futures::future::join_all;
use highwater_ids::*;
use highwater_log::partition::reader::{Chunk, Remaining};
use highwater_log::partition::transactions::types::AbortedTransaction;
use highwater_metadata::image::tiers::TierSummary;
use highwater_records::batch::{self, BatchAt};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

/// The most bytes of one read, because it may run on a thread that serves all clients. A larger batch is read whole.
pub(crate) const READ_BYTES_MAX: usize = 2 << 20;
/// The pieces that are downloaded ahead of a sequential reader.
const PIECES_AHEAD: usize = 4;

/// The part of one partition that is read from the bucket, at one revision.
#[derive(Clone)]
pub struct TieredLog {
    pub objects: CachedObjects,
    pub stored: TierSummary,
    /// From the log start to the local start. The segments may hold more at both ends.
    pub offsets: Range<Offset>,
}

/// Whole batches of one segment.
#[derive(Clone, Debug, Default)]
pub struct TieredBatches {
    pub(crate) bytes: Bytes,
    /// The size of the allocation of which `bytes` is a part.
    pub(crate) buffer_bytes: usize,
    /// The aborted transactions that reach into the batches.
    pub(crate) aborted: Vec<AbortedTransaction>,
}

/// The limits of one fetch.
#[derive(Clone, Copy, Debug)]
pub struct ReadLimits {
    pub max_bytes: usize,
    pub at_least_one: bool,
    /// No batch may reach beyond this offset.
    pub upper: Offset,
    pub read_committed: bool,
}

impl TieredLog {
    pub(crate) fn with(&self, urgency: Urgency) -> TieredLog {
        TieredLog { objects: self.objects.with(urgency), ..self.clone() }
    }

    /// Reads about `max_bytes`, and at least one batch, from the first batch with records that ends above `from`. If
    /// compaction has left no such batch, returns the empty one at the tiered end, which moves the consumer there.
    pub async fn read(&self, from: Offset, max_bytes: usize) -> Result<TieredBatches, TierError> {
        self.read_within(from, max_bytes, usize::MAX).await
    }

    /// As [`TieredLog::read`], but fails with [`TierError::NeedsMemory`] before it copies more than `leased_bytes`.
    pub(crate) async fn read_within(
        &self,
        from: Offset,
        max_bytes: usize,
        leased_bytes: usize,
    ) -> Result<TieredBatches, TierError> {
        let read = self.read_listed(from, max_bytes, leased_bytes).await;
        if read.as_ref().is_err_and(TierError::is_missing) && self.objects.transfers.bucket.is_read_only() {
            // The bucket's owner may have replaced the object, so the next attempt looks for a later manifest.
            self.objects.forget(self.stored.manifest);
        }
        read
    }

    async fn read_listed(
        &self,
        mut from: Offset,
        max_bytes: usize,
        leased_bytes: usize,
    ) -> Result<TieredBatches, TierError> {
        let mut last_empty = Bytes::new();
        while let Some(segment) = self.segment_from(from, i64::MIN).await? {
            let open = self.objects.open(segment).await?;
            let (trailer, block) = (&open.trailer, open.trailer.block_of(from));
            let wanted = BLOCK_BYTES + max_bytes.min(READ_BYTES_MAX) as u64;
            // Only the first block may cross into another piece. The fetch may not take all of the copy, and the next
            // one must not need a piece that this one has passed.
            let piece_end = trailer.position_of(block + 1).next_multiple_of(self.objects.transfers.piece_bytes);
            let end = (trailer.position_of(block) + wanted).min(piece_end).min(segment.bytes);
            // The copy ends with a block, so that it holds only whole batches.
            let last = trailer.blocks.partition_point(|one| one.position <= end).max(block + 2) - 1;
            let range = trailer.position_of(block)..if end == segment.bytes { end } else { trailer.position_of(last) };
            let buffer_bytes = (range.end - range.start) as usize;
            if buffer_bytes > leased_bytes {
                return Err(TierError::NeedsMemory(buffer_bytes));
            }
            let bytes = self.copy(segment, &open, range.clone()).await?;
            let mut found = self.batches_in(&segment, &bytes)?;
            found.retain(|batch| batch.header.end_offset() > from && batch.header.base_offset < self.stored.end);
            let Some(&last) = found.last() else {
                from = segment.end;
                continue;
            };
            let offsets = from..last.header.end_offset();
            found.retain(|batch| !batch.header.is_empty());
            if found.is_empty() {
                (from, last_empty) = (offsets.end, Bytes::copy_from_slice(last.of(&bytes)));
                continue;
            }
            // A small piece serves one read, so its reader would never find the next one in the cache.
            let has_used_piece = !self.objects.transfers.has_whole_chunks() && self.objects.urgency == Urgency::Needed;
            if self.objects.urgency == Urgency::CachedOnly || range.end == segment.bytes || has_used_piece {
                self.read_ahead(segment, range.end);
            }
            let aborted = trailer.aborted().filter(|row| row.marker_offset >= from && row.first_offset < offsets.end);
            return Ok(TieredBatches { bytes: join(&bytes, &found), buffer_bytes, aborted: aborted.collect() });
        }
        Ok(TieredBatches { buffer_bytes: last_empty.len(), bytes: last_empty, aborted: Vec::new() })
    }

    /// Returns the first segment that ends above `offset` and has a timestamp of at least `timestamp_ms`.
    pub(crate) async fn segment_from(
        &self,
        offset: Offset,
        timestamp_ms: i64,
    ) -> Result<Option<SegmentRef>, TierError> {
        let first_of = |segments: &[SegmentRef]| {
            let rest = &segments[segments.partition_point(|segment| segment.end <= offset)..];
            rest.iter().find(|segment| segment.newest_ms >= timestamp_ms).copied()
        };
        let manifest = self.objects.manifest_for_reads(self.stored).await?;
        for page in &manifest.pages[manifest.pages.partition_point(|page| page.end <= offset)..] {
            if page.newest_ms >= timestamp_ms
                && let Some(segment) = first_of(&self.objects.page(*page).await?.segments)
            {
                return Ok(Some(segment));
            }
        }
        Ok(first_of(&manifest.segments))
    }

    /// Copies a range of a segment's bytes.
    pub(super) async fn copy(
        &self,
        segment: SegmentRef,
        open: &Arc<OpenSegment>,
        range: Range<u64>,
    ) -> Result<Bytes, TierError> {
        let mut bytes = Vec::new();
        let mut position = range.start;
        while position < range.end {
            let number = position / self.objects.transfers.piece_bytes;
            let piece = self.objects.piece(segment, open, number).await?;
            let whole = self.objects.transfers.piece_range(&segment, number);
            let end = range.end.min(whole.end);
            bytes.reserve_exact((range.end - position) as usize);
            bytes.extend_from_slice(&piece[(position - whole.start) as usize..(end - whole.start) as usize]);
            // The reader's turn ends here even if it misses the next piece, and must download this one again. Otherwise
            // the piece would take room while its reader waits behind all others.
            if end == whole.end || self.objects.urgency == Urgency::Search {
                self.objects.release(&segment, number);
            }
            position = end;
        }
        Ok(bytes.into())
    }

    pub(super) fn batches_in(&self, segment: &SegmentRef, bytes: &[u8]) -> Result<Vec<BatchAt>, TierError> {
        batch::batches(bytes)
            .collect::<Result<_, _>>()
            .map_err(|error| self.objects.uncached().damaged(segment.id, ObjectKind::Segment, FormatError::new(error)))
    }

    /// Downloads the pieces behind a position in the background, as far as there is spare memory. A reader that meets
    /// a failure later tries again and reports it.
    fn read_ahead(&self, mut segment: SegmentRef, position: u64) {
        let (log, piece_bytes) = (self.with(Urgency::ReadAhead), self.objects.transfers.piece_bytes);
        self.objects.transfers.bucket.client().spawn(async move {
            let (mut wanted, mut number) = (Vec::new(), position.div_ceil(piece_bytes));
            while wanted.len() < PIECES_AHEAD {
                if number * piece_bytes < segment.bytes.max(1) {
                    wanted.push((segment, number));
                    number += 1;
                    continue;
                }
                match log.segment_from(segment.end, i64::MIN).await {
                    Ok(Some(next)) if next.base < log.offsets.end => (segment, number) = (next, 0),
                    _ => break,
                }
            }
            let objects = &log.objects;
            let load = |(segment, number)| async move {
                objects.piece(segment, &objects.open(segment).await?, number).await.map(drop)
            };
            join_all(wanted.into_iter().map(load)).await;
        });
    }
}

/// Returns these batches of `bytes` as one piece. Copies only if other batches lie between them.
fn join(bytes: &Bytes, batches: &[BatchAt]) -> Bytes {
    let (Some(first), Some(last)) = (batches.first(), batches.last()) else { return Bytes::new() };
    let range = first.position..last.position + last.size;
    if batches.iter().map(|batch| batch.size).sum::<usize>() == range.len() {
        return bytes.slice(range);
    }
    batches.iter().map(|batch| batch.of(bytes)).collect::<Vec<_>>().concat().into()
}

impl TieredBatches {
    /// Returns the batches that the limits allow.
    ///
    /// As for a local read, only transactions with a batch in the result are listed. Compaction may have removed the
    /// marker of another one, and a consumer would then skip the producer's later transactions.
    pub fn fit(&self, limits: ReadLimits) -> Chunk {
        let (mut length, mut records, mut rest) = (0, 0, Remaining::AboveLimit);
        let mut transactional = BTreeSet::new();
        for BatchAt { header, size, .. } in batch::batches(&self.bytes).map_while(Result::ok) {
            if header.end_offset() > limits.upper {
                rest = Remaining::Nothing;
                break;
            }
            if length + size > limits.max_bytes && !(length == 0 && limits.at_least_one) {
                break;
            }
            length += size;
            records += if header.is_control() { 0 } else { u64::try_from(header.record_count).unwrap_or(0) };
            if limits.read_committed && header.is_transactional() {
                transactional.insert((header.producer_id, header.base_offset));
            }
        }
        let has_batch = |row: &&AbortedTransaction| {
            let next = transactional.range((row.producer, row.first_offset)..).next();
            next.is_some_and(|next| *next <= (row.producer, row.marker_offset))
        };
        let aborted = self.aborted.iter().filter(has_batch).copied().collect();
        // A response counts only its own bytes, so it must not keep a much larger buffer alive.
        let is_most = length >= self.buffer_bytes - self.buffer_bytes / 8;
        let bytes = if is_most { self.bytes.slice(..length) } else { Bytes::copy_from_slice(&self.bytes[..length]) };
        Chunk { bytes, records, rest, aborted, ..Chunk::default() }
    }
}
