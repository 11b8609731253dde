//! Compacts the segments of a partition in the bucket, by the rules of `log/partition/compaction/`.
//!
//! ```text
//! dirty segments ─→ the newest offset of each key ─→ all segments, group by group ─→ new segments ─→ one revision
//! ```
//!
//! The replacements count together or not at all. So no reader sees a value whose tombstone is gone.

use super::revision::NextRevision;
use crate::error::TierError;
use crate::objects::manifest::SegmentRef;
use crate::objects::scan::{SegmentScan, transfer_memory};
use crate::objects::segment::SegmentBuilder;
use crate::transfers::CachedObjects;
use highwater_budget::{Share, pool};
use highwater_ids::Offset;
use highwater_log::config::LogConfig;
use highwater_log::partition::compaction::detached::{BatchFilter, KeyReader};
use highwater_log::partition::compaction::plan::{self, ClosedSegment, Dirtiness};
use highwater_log::partition::transactions::types::AbortedTransaction;
use highwater_metadata::image::tiers::{TierCompaction, TierSummary};
use highwater_platform::threads;
use std::collections::BTreeMap;

/// The settings of one pass.
#[derive(Clone, Debug)]
pub(crate) struct PassRules {
    pub config: LogConfig,
    pub now_ms: i64,
    /// The memory for keys. The next pass covers the keys that do not fit.
    pub map_bytes_max: usize,
}

/// Whether a pass may be due, by the image alone. [`compact`] also looks at the age of each segment.
pub(crate) fn may_be_due(stored: &TierSummary, config: &LogConfig, now_ms: i64) -> bool {
    let TierCompaction { dirty_bytes, dirty_since_ms, tombstones_due_ms, .. } = stored.compaction;
    let is_due = |since_ms: i64| {
        let is_overdue = plan::is_overdue(since_ms, config, now_ms);
        let dirtiness = Dirtiness { clean_bytes: stored.bytes.saturating_sub(dirty_bytes), dirty_bytes, is_overdue };
        let lag_ms = config.min_compaction_lag_ms;
        (lag_ms == 0 || now_ms.saturating_sub(since_ms) >= lag_ms) && dirtiness.is_due(config)
    };
    dirty_since_ms.is_some_and(is_due) || tombstones_due_ms.is_some_and(|due_ms| now_ms >= due_ms)
}

/// Runs one pass, and puts its segments into `next`. Returns false if no pass is due.
pub(crate) async fn compact(next: &mut NextRevision, rules: &PassRules) -> Result<bool, TierError> {
    let mut segments = Vec::new();
    for page in &next.manifest.pages {
        segments.extend(&next.objects.page(*page).await?.segments);
    }
    segments.extend(&next.manifest.segments);
    let closed: Vec<ClosedSegment> = segments.iter().map(closed).collect();
    let before = next.manifest.compaction;
    let Some(dirty) = dirty_part(&closed, before, rules) else { return Ok(false) };

    let _keys_memory = pool(Share::Compaction).charge(rules.map_bytes_max);
    let mut filter = read_keys(&next.objects, &segments[dirty], before.clean_end, rules).await?;
    let clean_end = filter.covered_end();
    let covered = segments.partition_point(|segment| segment.base < clean_end);
    let mut compacted = Vec::new();
    let bytes_max = next.objects.transfers.bucket.segment_bytes();
    for group in plan::groups(&closed[..covered], bytes_max, &rules.config) {
        filter = rewrite(next, filter, &segments[group], bytes_max, &mut compacted).await?;
    }
    compacted.extend(&segments[covered..]);

    let dirty = &compacted[compacted.partition_point(|segment| segment.end <= clean_end)..];
    next.manifest.compaction = TierCompaction {
        clean_end,
        dirty_bytes: dirty.iter().map(|segment| segment.bytes).sum(),
        dirty_since_ms: dirty.first().map(|segment| segment.newest_ms),
        tombstones_due_ms: filter.tombstones_due_ms(),
    };
    (next.manifest.pages, next.manifest.segments) = (Vec::new(), compacted);
    Ok(true)
}

fn closed(segment: &SegmentRef) -> ClosedSegment {
    ClosedSegment { base: segment.base, end: segment.end, bytes: segment.bytes, newest_ms: segment.newest_ms }
}

/// Returns the segments whose keys a pass reads, if one is due. A pass for expired tombstones reads none.
fn dirty_part(segments: &[ClosedSegment], state: TierCompaction, rules: &PassRules) -> Option<std::ops::Range<usize>> {
    let (config, now_ms) = (&rules.config, rules.now_ms);
    let first = segments.partition_point(|segment| segment.end <= state.clean_end);
    let dirty = first..first + plan::count_old_enough(&segments[first..], config, now_ms);
    let bytes = |segments: &[ClosedSegment]| segments.iter().map(|segment| segment.bytes).sum();
    let dirtiness = Dirtiness {
        clean_bytes: bytes(&segments[..first]),
        dirty_bytes: bytes(&segments[dirty.clone()]),
        is_overdue: segments.get(first).is_some_and(|oldest| plan::is_overdue(oldest.newest_ms, config, now_ms)),
    };
    if dirtiness.is_due(config) {
        return Some(dirty);
    }
    state.tombstones_due_ms.is_some_and(|due_ms| now_ms >= due_ms).then_some(first..first)
}

async fn read_keys(
    objects: &CachedObjects,
    dirty: &[SegmentRef],
    clean_end: Offset,
    rules: &PassRules,
) -> Result<BatchFilter, TierError> {
    let end = dirty.last().map_or(clean_end, |last| last.end);
    let count = dirty.first().map_or(0, |first| end - first.base);
    let mut keys = KeyReader::new(rules.map_bytes_max, count.unsigned_abs(), clean_end..end);
    for segment in dirty {
        objects.transfers.download_limit.take(segment.bytes).await;
        let _memory = transfer_memory(SegmentScan::memory_bytes(segment)).await;
        let mut scan = SegmentScan::open(objects.uncached(), *segment).await?;
        while !keys.is_full()
            && let Some(batches) = scan.next_batches().await?
        {
            let aborted: Vec<_> = scan.trailer.aborted().collect();
            keys = on_thread(move || {
                keys.read(&batches, &aborted);
                keys
            })
            .await?;
        }
        if keys.is_full() {
            break;
        }
    }
    Ok(keys.into_filter(rules.now_ms, rules.config.delete_retention_ms))
}

/// Adds one segment with the survivors of a group to `compacted`. A single segment that loses nothing stays as it is.
/// A segment that is too large for this node's memory becomes several.
async fn rewrite(
    next: &NextRevision,
    mut filter: BatchFilter,
    group: &[SegmentRef],
    bytes_max: u64,
    compacted: &mut Vec<SegmentRef>,
) -> Result<BatchFilter, TierError> {
    let (first, end, tiered_end) = (group[0], group[group.len() - 1].end, next.manifest.end);
    let bytes: u64 = group.iter().map(|segment| segment.bytes).sum();
    let scan_bytes = group.iter().map(SegmentScan::memory_bytes).fold(0, u64::max);
    let built_bytes = if bytes > bytes_max + scan_bytes { bytes_max.max(scan_bytes) } else { bytes };
    next.objects.transfers.download_limit.take(bytes).await;
    let _memory = transfer_memory(scan_bytes + built_bytes).await;
    let (mut builder, mut is_changed) = (SegmentBuilder::new(first.base, built_bytes as usize), group.len() > 1);
    let newest_ms = group.iter().map(|segment| segment.newest_ms).fold(-1, i64::max);
    let mut all_aborted = BTreeMap::new();
    for segment in group {
        let mut scan = SegmentScan::open(next.objects.uncached(), *segment).await?;
        // Below the covered end no aborted record is left.
        for row in scan.trailer.aborted().filter(|row| row.marker_offset >= filter.covered_end()) {
            all_aborted.entry(row.marker_offset).or_insert(row);
        }
        while let Some(batches) = scan.next_batches().await? {
            let built = builder.offsets();
            let is_full = built_bytes < bytes && builder.bytes() + batches.len() as u64 > built_bytes;
            if is_full && !built.is_empty() && built.end < end {
                compacted.push(put(next, builder, built.end, &all_aborted, newest_ms).await?);
                (builder, is_changed) = (SegmentBuilder::new(built.end, built_bytes as usize), true);
            }
            let aborted: Vec<_> = scan.trailer.aborted().collect();
            (filter, builder, is_changed) = on_thread(move || {
                let changes = filter.filter(&batches, &aborted, tiered_end, |header, batch| builder.add(header, batch));
                (filter, builder, is_changed || changes)
            })
            .await?;
        }
    }
    compacted.push(if is_changed { put(next, builder, end, &all_aborted, newest_ms).await? } else { first });
    Ok(filter)
}

async fn put(
    next: &NextRevision,
    builder: SegmentBuilder,
    end: Offset,
    aborted: &BTreeMap<Offset, AbortedTransaction>,
    newest_ms: i64,
) -> Result<SegmentRef, TierError> {
    let aborted: Vec<_> = aborted.values().copied().collect();
    let segment = builder.finish(next.new_id(), end, &aborted, newest_ms);
    let listed = segment.listed;
    next.objects.put_segment(segment).await?;
    Ok(listed)
}

async fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, TierError> {
    // The job ends without a result only when the node stops.
    threads::spawn_blocking(work).await.map_err(|_| TierError::TimedOut)
}
