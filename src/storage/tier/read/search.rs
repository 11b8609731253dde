//! Finds records in the bucket by their timestamps. The manifest leads to the segment, and its trailer to the block.

use super::log::TieredLog;
use crate::error::{FormatError, TierError};
use crate::objects::manifest::SegmentRef;
use crate::objects::name::ObjectKind;
use crate::transfers::{OpenSegment, Urgency};
use bytes::Bytes;
use highwater_ids::*;
use highwater_log::partition::timestamps::first_record;
use highwater_platform::threads;
use highwater_records::batch::{self, BatchAt, BatchHeader, TimestampType};
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundRecord {
    pub offset: Offset,
    pub timestamp_ms: i64,
    pub epoch: LeaderEpoch,
}

impl TieredLog {
    /// Returns the first record at or after `timestamp_ms`. Records from the local start on need not be searched.
    pub async fn first_at_or_after(&self, timestamp_ms: i64) -> Result<Option<FoundRecord>, TierError> {
        if self.stored.newest_ms < timestamp_ms {
            return Ok(None);
        }
        let _turn = self.objects.transfers.searches.acquire().await;
        let mut from = self.offsets.start;
        while let Some(segment) = self.segment_from(from, timestamp_ms).await?
            && segment.base < self.offsets.end
        {
            let open = self.objects.open(segment).await?;
            for block in open.trailer.block_of(from)..open.trailer.blocks.len() {
                if open.trailer.blocks[block].newest_ms >= timestamp_ms
                    && let Some(found) = self.first_in_block(segment, &open, block, timestamp_ms).await?
                {
                    return Ok(Some(found));
                }
            }
            from = segment.end;
        }
        Ok(None)
    }

    /// Returns the first record with the largest timestamp, if that is at least `at_least_ms`.
    pub async fn newest(&self, at_least_ms: i64) -> Result<Option<FoundRecord>, TierError> {
        let start = self.offsets.start;
        if self.stored.newest_ms < at_least_ms {
            return Ok(None);
        }
        let Some(first) = self.segment_from(start, i64::MIN).await? else { return Ok(None) };
        let mut newest_ms = self.newest_behind(first.end).await?;
        // The first segment may hold deleted records, whose timestamps do not count.
        if first.newest_ms > newest_ms && first.newest_ms >= at_least_ms {
            let _turn = self.objects.transfers.searches.acquire().await;
            let open = self.objects.open(first).await?;
            let block = open.trailer.block_of(start);
            let (_, batches) = self.block(first, &open, block).await?;
            let live = batches.iter().filter(|batch| batch.header.end_offset() > start && !batch.header.is_empty());
            let later = open.trailer.blocks.iter().skip(block + 1).map(|later| later.newest_ms);
            newest_ms = live.map(|batch| batch.header.max_timestamp_ms).chain(later).fold(newest_ms, i64::max);
        }
        if newest_ms < at_least_ms.max(0) { Ok(None) } else { self.first_at_or_after(newest_ms).await }
    }

    /// Returns about when the first record at or after `offset` was written. Markers and aborted records do not count.
    pub async fn time_at(&self, offset: Offset) -> Result<Option<i64>, TierError> {
        let read = self.with(Urgency::Search).read(offset.max(self.offsets.start), 0).await?;
        let is_delivered = |header: &BatchHeader| {
            let mut aborted = read.aborted.iter().filter(|row| row.producer == header.producer_id);
            !header.is_control()
                && !aborted.any(|row| (row.first_offset..row.marker_offset).contains(&header.base_offset))
        };
        let headers = || batch::batches(&read.bytes).map_while(Result::ok).map(|batch| batch.header);
        Ok(headers().find(is_delivered).or(headers().last()).map(|header| {
            let is_first_known = header.timestamp_type() == TimestampType::CreateTime && !header.has_delete_horizon();
            if is_first_known { header.base_timestamp_ms } else { header.max_timestamp_ms }
        }))
    }

    /// Returns the largest timestamp in the segments that begin at or after `base`; −1 if there are none.
    async fn newest_behind(&self, base: Offset) -> Result<i64, TierError> {
        let newest_of = |segments: &[SegmentRef]| {
            segments.iter().filter(|one| one.base >= base).map(|one| one.newest_ms).fold(-1, i64::max)
        };
        let manifest = self.objects.manifest_for_reads(self.stored).await?;
        let mut newest_ms = newest_of(&manifest.segments);
        for page in manifest.pages.iter().filter(|page| page.end > base) {
            let of_page =
                if page.base >= base { page.newest_ms } else { newest_of(&self.objects.page(*page).await?.segments) };
            newest_ms = newest_ms.max(of_page);
        }
        Ok(newest_ms)
    }

    async fn first_in_block(
        &self,
        segment: SegmentRef,
        open: &Arc<OpenSegment>,
        block: usize,
        timestamp_ms: i64,
    ) -> Result<Option<FoundRecord>, TierError> {
        let ((bytes, batches), start) = (self.block(segment, open, block).await?, self.offsets.start);
        // The batches may have to be decompressed.
        let search = threads::spawn_blocking(move || {
            for batch in batches.iter().filter(|batch| batch.header.max_timestamp_ms >= timestamp_ms) {
                let found = first_record(&batch.header, batch.of(&bytes), timestamp_ms, start);
                if let Some((offset, timestamp_ms)) = found.map_err(FormatError::new)? {
                    return Ok(Some(FoundRecord { offset, timestamp_ms, epoch: batch.header.leader_epoch }));
                }
            }
            Ok(None)
        });
        let found = search.await.map_err(|_| TierError::TimedOut)?;
        found.map_err(|reason| self.objects.uncached().damaged(segment.id, ObjectKind::Segment, reason))
    }

    async fn block(
        &self,
        segment: SegmentRef,
        open: &Arc<OpenSegment>,
        block: usize,
    ) -> Result<(Bytes, Vec<BatchAt>), TierError> {
        let range = open.trailer.position_of(block)..open.trailer.position_of(block + 1);
        let bytes = self.with(Urgency::Search).copy(segment, open, range).await?;
        let batches = self.batches_in(&segment, &bytes)?;
        Ok((bytes, batches))
    }
}
