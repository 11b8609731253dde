//! Uploads one segment, and the producers at its end. A segment may end at any batch, so replicas may roll apart.
//!
//! The first upload of a topic reads the producers from its records, and so misses batches that compaction has removed.
//! A replica that begins at the tiered end refuses their retries with OUT_OF_ORDER_SEQUENCE_NUMBER.

use super::revision::NextRevision;
use crate::objects::scan::transfer_memory;
use crate::objects::segment::{NewSegment, SegmentBuilder};
use crate::objects::state::{EndState, OpenTransaction};
use crate::partition::steps::{StepError, Upload};
use crate::transfers::CachedObjects;
use futures::FutureExt;
use futures::future::{OptionFuture, join3};
use highwater_ids::*;
use highwater_log::config::LogConfig;
use highwater_log::error::ReadError;
use highwater_log::partition::tier::{DetachedProducers, UploadSource};
use highwater_log::partition::transactions::reader::AbortedReader;
use highwater_log::partition::transactions::types::AbortedTransaction;
use highwater_metadata::image::tiers::{ObjectId, TierSummary, TieredPartition};
use highwater_platform::{clock, threads};
use std::ops::Range;
use std::sync::Arc;

/// The bytes of one read from the log.
const READ_BYTES: u64 = 1 << 20;
/// The memory for the producers of an upload, as a multiple of their snapshot: decoded, encoded and framed.
const STATE_COPIES: u64 = 6;

/// The objects of an upload.
struct Built {
    segment: NewSegment,
    last_epoch: LeaderEpoch,
    state: Option<EndState>,
}

/// Writes the objects of the next revision. Nothing refers to them before the commit, so they are written at once.
pub async fn write(
    objects: CachedObjects,
    entry: &TieredPartition,
    config: LogConfig,
    upload: Upload,
) -> Result<TierSummary, StepError> {
    let mut next = NextRevision::after(objects.clone(), entry).await?;
    let before = state_before(&next, entry).await?;
    let (id, bytes_max) = (next.new_id(), objects.transfers.bucket.segment_bytes());
    let (bytes, state_bytes) = (upload.bytes.min(bytes_max), before.as_ref().map_or(0, |state| state.producers.len()));
    let _memory = transfer_memory(bytes + 2 * READ_BYTES.min(bytes) + STATE_COPIES * state_bytes as u64).await;
    let building = threads::spawn_blocking(move || build(&upload, before.as_deref(), id, bytes_max, &config));
    let Built { segment, last_epoch, state } = building.await??;

    let state = state.map(|state| (next.new_id(), state));
    next.append(segment.listed);
    (next.manifest.last_epoch, next.manifest.state) = (last_epoch, state.as_ref().map(|(id, _)| *id));
    let put_state = OptionFuture::from(state.map(|(id, state)| objects.put_state(id, state))).map(Option::transpose);
    // A cancelled write could land after the attempt's objects were deleted, so a failure waits for the other writes.
    let (put_segment, put_state, summary) = join3(objects.put_segment(segment), put_state, next.finish()).await;
    Ok(put_segment.and(put_state).and(summary)?)
}

/// Returns the producers at the tiered end, or `None` if they must be read from the log. Carrying them from upload to
/// upload saves a walk through the local segment each time.
async fn state_before(next: &NextRevision, entry: &TieredPartition) -> Result<Option<Arc<EndState>>, StepError> {
    if !entry.has_records() {
        return Ok(None);
    }
    let Some(id) = next.manifest.state else { return Ok(Some(Arc::default())) };
    match next.objects.state(id).await {
        Err(error) if error.damaged_object().is_some() => {
            next.objects.transfers.note_damage(&error);
            Ok(None)
        }
        loaded => Ok(Some(loaded?)),
    }
}

fn build(
    upload: &Upload,
    before: Option<&EndState>,
    id: ObjectId,
    bytes_max: u64,
    config: &LogConfig,
) -> Result<Built, StepError> {
    let (from, now_ms) = (upload.offsets.start, clock::wall_ms());
    let mut producers = before.and_then(|state| match &state.producers[..] {
        [] => Some(DetachedProducers::default()),
        snapshot => DetachedProducers::decode(snapshot).ok(),
    });
    let mut builder = SegmentBuilder::new(from, (upload.bytes.min(bytes_max) + READ_BYTES.min(upload.bytes)) as usize);
    let (mut end, mut last_epoch) = (from, LeaderEpoch::NONE);
    while end < upload.offsets.end && builder.bytes() < bytes_max {
        let bytes = (bytes_max - builder.bytes()).min(READ_BYTES) as usize;
        let next = upload.source.read(end, bytes, upload.offsets.end, |header, batch| {
            let producers = match &mut producers {
                Some(producers) => producers,
                // A log may start inside a batch, which is then uploaded whole.
                None => producers.insert(upload.source.producers_at(header.base_offset.min(from), now_ms)?),
            };
            producers.take_in(header, batch, now_ms);
            builder.add(header, batch);
            last_epoch = header.leader_epoch;
            Ok(())
        })?;
        if next == end {
            // The last stable offset lies behind a gap, or inside a batch.
            break;
        }
        end = next;
    }
    if end == from {
        return Err(StepError::Outdated);
    }

    let aborted = upload.aborted.overlapping(from..end)?;
    let state = end_state(producers.unwrap_or_default(), end, before, &aborted, config);
    Ok(Built { segment: builder.finish(id, end, &aborted, now_ms), last_epoch, state })
}

fn end_state(
    producers: DetachedProducers,
    end: Offset,
    before: Option<&EndState>,
    aborted: &[AbortedTransaction],
    config: &LogConfig,
) -> Option<EndState> {
    let open = producers.open_transactions().map(|(first_offset, producer)| {
        let is_same = |open: &&OpenTransaction| (open.producer, open.first_offset) == (producer, first_offset);
        let known = before.and_then(|state| state.open.iter().find(is_same)).map(|open| open.is_aborted);
        let is_aborted = || aborted.iter().any(|row| row.producer == producer && row.marker_offset >= end);
        OpenTransaction { producer, first_offset, is_aborted: known.unwrap_or_else(is_aborted) }
    });
    let open = open.collect();
    producers.into_snapshot(config, clock::wall_ms()).map(|producers| EndState { end, open, producers })
}

/// Builds a segment from the first `bytes_max` of offsets that were uploaded before.
pub fn build_again(
    source: &UploadSource,
    aborted: &AbortedReader,
    id: ObjectId,
    offsets: Range<Offset>,
    bytes_max: u64,
) -> Result<NewSegment, ReadError> {
    let (mut builder, mut end) = (SegmentBuilder::new(offsets.start, 0), offsets.start);
    while end < offsets.end && builder.bytes() < bytes_max {
        let bytes = (bytes_max - builder.bytes()).min(READ_BYTES) as usize;
        let next = source.read(end, bytes, offsets.end, |header, batch| {
            builder.add(header, batch);
            Ok(())
        })?;
        // A log that was compacted before its tiering may have a gap up to the end.
        end = if next > end { next } else { offsets.end };
    }
    Ok(builder.finish(id, end, &aborted.overlapping(offsets.start..end)?, clock::wall_ms()))
}

/// Reads the producers at the tiered end from the log, in place of a lost state object.
pub fn state_again(
    source: &UploadSource,
    aborted: &AbortedReader,
    end: Offset,
    config: &LogConfig,
) -> Result<Option<EndState>, ReadError> {
    let producers = source.producers_at(end, clock::wall_ms())?;
    Ok(end_state(producers, end, None, &aborted.overlapping(end + -1..end)?, config))
}
