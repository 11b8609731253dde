//! The age of the active segment, by this node's clock and by its records' own time. Either rolls it at `segment.ms`.

use crate::config::LogConfig;
use crate::segment::Segment;
use crate::segment::walk::Walk;
use highwater_platform::random;
use highwater_records::batch::BatchHeader;
use std::io;

const MILLION: u64 = 1_000_000;

pub(super) struct SegmentAge {
    /// When the segment got its first batch, in milliseconds by this node's clock.
    first_ms: Option<i64>,
    /// The newest timestamp of the segment's first batch that has one. While `is_first_unread` is set, it is that of
    /// the first such batch appended since the log was opened or cut.
    first_record_ms: Option<i64>,
    /// The segment held batches when the log was opened or cut, and its first batch was not read since. The next pass
    /// of retention reads it, so that no append waits for the disk.
    is_first_unread: bool,
    /// The part of `segment.jitter.ms` by which this segment is rolled early, in millionths.
    jitter_share: u64,
    /// The segment counts as old, whatever its age.
    pub is_ended: bool,
}

/// The age of an empty segment.
impl Default for SegmentAge {
    fn default() -> Self {
        let jitter_share = random::between(0..MILLION);
        SegmentAge { first_ms: None, first_record_ms: None, is_first_unread: false, jitter_share, is_ended: false }
    }
}

impl SegmentAge {
    /// Returns the age of a segment of `size` bytes. `first_ms` is asked only if the segment has batches.
    pub(crate) fn of_existing(size: u64, first_ms: impl FnOnce() -> Option<i64>) -> SegmentAge {
        match size {
            0 => SegmentAge::default(),
            _ => SegmentAge { first_ms: first_ms(), is_first_unread: true, ..SegmentAge::default() },
        }
    }

    pub(crate) fn first_ms(&self) -> Option<i64> {
        self.first_ms
    }

    /// Takes over the time of the first write from the segment that this one is a copy of.
    pub(crate) fn inherit(&mut self, original: &SegmentAge) {
        self.first_ms = original.first_ms;
    }

    pub(crate) fn note_write(&mut self, now_ms: i64) {
        self.first_ms.get_or_insert(now_ms);
    }

    pub(crate) fn note_batch(&mut self, header: &BatchHeader) {
        if header.max_timestamp_ms >= 0 {
            self.first_record_ms.get_or_insert(header.max_timestamp_ms);
        }
    }

    /// Reads the timestamp of the segment's first batch, if the segment was written to since the log was opened.
    pub(crate) fn read_first_batch(&mut self, segment: &Segment) -> io::Result<()> {
        if !self.is_first_unread || self.first_record_ms.is_none() {
            return Ok(());
        }
        let content = segment.content()?;
        // The scrub reports a damaged header.
        if let Ok(Some(step)) = Walk::for_search(&content, 0, segment.size()).step()
            && step.header.max_timestamp_ms >= 0
        {
            self.first_record_ms = Some(step.header.max_timestamp_ms);
        }
        self.is_first_unread = false;
        Ok(())
    }

    /// Whether the segment got its first batch longer ago than `segment.ms`.
    pub(crate) fn is_old(&self, config: &LogConfig, now_ms: i64) -> bool {
        self.is_ended || self.first_ms.is_some_and(|first_ms| self.are_far_apart(config, first_ms, now_ms))
    }

    /// Whether a record of `record_ms` is more than `segment.ms` newer than the segment's first one. Imported history
    /// is cut into segments by this rule, so that it expires piece by piece.
    pub(crate) fn is_old_for(&self, config: &LogConfig, record_ms: i64) -> bool {
        self.first_record_ms.is_some_and(|first_ms| self.are_far_apart(config, first_ms, record_ms))
    }

    /// Returns the index of the first timestamp that is too new for one segment with those before it.
    pub(crate) fn first_too_new(&self, config: &LogConfig, times_ms: impl Iterator<Item = i64>) -> Option<usize> {
        let mut times_ms = times_ms.peekable();
        let leading_ms = times_ms.peek().copied().unwrap_or(-1);
        // The first batch opens a new segment if it is too new for the active one.
        let mut first_ms = self.first_record_ms.filter(|_| !self.is_old_for(config, leading_ms));
        times_ms.position(|ms| ms >= 0 && self.are_far_apart(config, *first_ms.get_or_insert(ms), ms))
    }

    fn are_far_apart(&self, config: &LogConfig, first_ms: i64, later_ms: i64) -> bool {
        self.age_ms_max(config).is_some_and(|age_max| later_ms.saturating_sub(first_ms) > age_max)
    }

    /// Returns the longest time that the segment is written to, if there is a limit. A compacted topic may want its
    /// records compacted sooner than `segment.ms`, and the active segment never is.
    fn age_ms_max(&self, config: &LogConfig) -> Option<i64> {
        let compaction_lag_ms = if config.compact { config.max_compaction_lag_ms } else { i64::MAX };
        let segment_ms = if config.segment_ms >= 0 { config.segment_ms } else { i64::MAX };
        let age_max = Some(segment_ms.min(compaction_lag_ms)).filter(|age_max| *age_max < i64::MAX)?;
        let jitter_max = config.segment_jitter_ms.min(age_max);
        let early = i128::from(jitter_max.max(0)) * i128::from(self.jitter_share) / i128::from(MILLION);
        Some(age_max - i64::try_from(early).unwrap_or(jitter_max))
    }
}
