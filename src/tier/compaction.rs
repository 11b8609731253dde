//! Compacts the segments of a partition in the bucket, by the rules of `log/partition/compaction/`.
//!
//! ```text
//! dirty segments ─→ the newest offset of each key ─→ all segments, group by group ─→ new segments ─→ one revision
//! ```
//!
//! The replacements count together or not at all. So no reader sees a value whose tombstone is gone.

use super::error::TierError;
use super::manifest::SegmentRef;
use super::remote::CachedObjects;
use super::revision::NextRevision;
use super::segment::SegmentBuilder;
use bytes::Bytes;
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
pub struct PassRules {
    pub config: LogConfig,
    pub now_ms: i64,
    /// The memory for keys. The next pass covers the keys that do not fit.
    pub map_bytes_max: usize,
}

/// Whether a pass may be due, by the image alone. [`compact`] also looks at the age of each segment.
pub fn may_be_due(stored: &TierSummary, config: &LogConfig, now_ms: i64) -> bool {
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
pub async fn compact(next: &mut NextRevision, rules: &PassRules) -> Result<bool, TierError> {
    let mut segments = Vec::new();
    for page in &next.manifest.pages {
        segments.extend(&next.objects.page(*page).await?.segments);
    }
    segments.extend(&next.manifest.segments);
    let closed: Vec<ClosedSegment> = segments.iter().map(closed).collect();
    let before = next.manifest.compaction;
    let Some(dirty) = dirty_part(&closed, before, rules) else { return Ok(false) };

    let mut filter = read_keys(&next.objects, &segments[dirty], before.clean_end, rules).await?;
    let clean_end = filter.covered_end();
    let covered = segments.partition_point(|segment| segment.base < clean_end);
    let mut compacted = Vec::new();
    for group in plan::groups(&closed[..covered], next.objects.remote.bucket.config().segment_bytes, &rules.config) {
        let segment;
        (filter, segment) = rewrite(next, filter, &segments[group]).await?;
        compacted.push(segment);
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
        let (batches, aborted) = download(objects, segment).await?;
        keys = on_thread(move || {
            keys.read(&batches, &aborted);
            keys
        })
        .await?;
        if keys.is_full() {
            break;
        }
    }
    Ok(keys.into_filter(rules.now_ms, rules.config.delete_retention_ms))
}

/// Returns one segment with the survivors of a group. A single segment that loses nothing stays as it is.
async fn rewrite(
    next: &NextRevision,
    mut filter: BatchFilter,
    group: &[SegmentRef],
) -> Result<(BatchFilter, SegmentRef), TierError> {
    let (first, end, tiered_end) = (group[0], group[group.len() - 1].end, next.manifest.end);
    let (mut builder, mut is_changed) = (SegmentBuilder::new(first.base, 0), group.len() > 1);
    let mut all_aborted = BTreeMap::new();
    for segment in group {
        let (batches, aborted) = download(&next.objects, segment).await?;
        for row in &aborted {
            all_aborted.entry(row.marker_offset).or_insert(*row);
        }
        (filter, builder, is_changed) = on_thread(move || {
            let changes = filter.filter(&batches, &aborted, tiered_end, |header, batch| builder.add(header, batch));
            (filter, builder, is_changed || changes)
        })
        .await?;
    }
    if !is_changed {
        return Ok((filter, first));
    }
    // Below the covered end no aborted record is left.
    let aborted: Vec<_> = all_aborted.into_values().filter(|row| row.marker_offset >= filter.covered_end()).collect();
    let newest_ms = group.iter().map(|segment| segment.newest_ms).fold(-1, i64::max);
    let segment = builder.finish(next.new_id(), end, &aborted, newest_ms);
    let listed = segment.listed;
    next.objects.put_segment(segment).await?;
    Ok((filter, listed))
}

/// Downloads past the cache, so that a pass does not evict the chunks of consumers.
async fn download(
    objects: &CachedObjects,
    segment: &SegmentRef,
) -> Result<(Bytes, Vec<AbortedTransaction>), TierError> {
    objects.remote.download_limit.take(segment.bytes).await;
    let (trailer, batches) = objects.uncached().whole_segment(segment).await?;
    Ok((batches, trailer.aborted().collect()))
}

async fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, TierError> {
    // The job ends without a result only when the node stops.
    threads::spawn_blocking(work).await.map_err(|_| TierError::TimedOut)
}
