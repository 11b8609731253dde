//! Decides when a log is compacted, and which of its segments are rewritten together. Reads and writes nothing.

use crate::config::LogConfig;
use highwater_ids::Offset;
use std::ops::Range;

/// Number of segments that are rewritten together at most. Their files stay open until the swap.
const GROUP_SEGMENTS_MAX: usize = 32;
/// `retention.ms` is divided into this many periods. Segments that expire grow together only within one period.
const PERIODS_PER_RETENTION: i64 = 8;

/// The facts about a closed segment by which compaction decides.
#[derive(Clone, Copy, Debug)]
pub struct ClosedSegment {
    pub base: Offset,
    /// Where the next segment begins.
    pub end: Offset,
    pub bytes: u64,
    /// The segment's largest timestamp. If it has none, the time when its file was last written.
    pub newest_ms: i64,
}

/// How much of a log waits for compaction.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Dirtiness {
    pub clean_bytes: u64,
    /// Bytes that a pass would read first. Segments that are too new, or still written to, do not count.
    pub dirty_bytes: u64,
    /// A dirty record is older than `max.compaction.lag.ms`, or earlier passes must be repeated.
    pub is_overdue: bool,
}

impl Dirtiness {
    /// The dirty share of all bytes that may be compacted, from 0 to 1.
    pub fn ratio(&self) -> f64 {
        match self.clean_bytes + self.dirty_bytes {
            0 => 0.0,
            all => self.dirty_bytes as f64 / all as f64,
        }
    }

    /// Whether the log should be compacted now.
    pub fn is_due(&self, config: &LogConfig) -> bool {
        self.dirty_bytes > 0 && (self.is_overdue || self.ratio() > config.min_cleanable_dirty_ratio)
    }
}

/// Returns how many of the first segments may be compacted by their age. A segment with a record that is younger than
/// `min.compaction.lag.ms` must stay, and all behind it.
pub fn count_old_enough(segments: &[ClosedSegment], config: &LogConfig, now_ms: i64) -> usize {
    let lag_ms = config.min_compaction_lag_ms;
    let is_young = |segment: &ClosedSegment| lag_ms > 0 && now_ms.saturating_sub(segment.newest_ms) < lag_ms;
    segments.iter().position(is_young).unwrap_or(segments.len())
}

/// Whether a record of this time has waited for too long.
pub fn is_overdue(oldest_ms: i64, config: &LogConfig, now_ms: i64) -> bool {
    oldest_ms >= 0 && now_ms.saturating_sub(oldest_ms) > config.max_compaction_lag_ms
}

/// Divides the segments into groups, each of which becomes one segment or a few. So small segments grow together. A
/// group has no more than `bytes_max`, and no more offsets than the index of one segment can tell apart.
///
/// A segment expires with its newest record. Where retention applies, the segments of a group are therefore of one
/// period. The periods are fixed, because otherwise each pass could add newer records to the same old segment.
pub fn groups(segments: &[ClosedSegment], bytes_max: u64, config: &LogConfig) -> Vec<Range<usize>> {
    let period_ms = (config.delete && config.retention_ms >= 0).then_some(config.retention_ms / PERIODS_PER_RETENTION);
    let period = |segment: &ClosedSegment| period_ms.map(|period_ms| segment.newest_ms.div_euclid(period_ms.max(1)));
    let mut groups: Vec<Range<usize>> = Vec::new();
    let mut bytes = 0;
    for (index, segment) in segments.iter().enumerate() {
        match groups.last_mut() {
            Some(group)
                if group.len() < GROUP_SEGMENTS_MAX
                    && period(segment) == period(&segments[group.start])
                    && bytes + segment.bytes <= bytes_max
                    && segment.end - segments[group.start].base <= i64::from(i32::MAX) =>
            {
                group.end = index + 1;
                bytes += segment.bytes;
            }
            _ => {
                groups.push(index..index + 1);
                bytes = segment.bytes;
            }
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::config;

    /// Makes segments from their ends, sizes and newest timestamps.
    fn segments(facts: &[(i64, u64, i64)]) -> Vec<ClosedSegment> {
        let mut base = Offset(0);
        let make = |(end, bytes, newest_ms): &(i64, u64, i64)| {
            let begin = std::mem::replace(&mut base, Offset(*end));
            ClosedSegment { base: begin, end: base, bytes: *bytes, newest_ms: *newest_ms }
        };
        facts.iter().map(make).collect()
    }

    #[test]
    fn a_log_is_due_by_its_dirty_share_or_by_its_age() {
        let half = LogConfig { min_cleanable_dirty_ratio: 0.5, ..config() };
        let dirty = |clean_bytes, dirty_bytes| Dirtiness { clean_bytes, dirty_bytes, is_overdue: false };
        assert!(dirty(0, 1).is_due(&half) && dirty(99, 101).is_due(&half));
        assert!(!dirty(100, 100).is_due(&half) && !dirty(0, 0).is_due(&half));
        let overdue = |clean_bytes, dirty_bytes| Dirtiness { is_overdue: true, ..dirty(clean_bytes, dirty_bytes) };
        assert!(overdue(1_000, 1).is_due(&half) && !overdue(1_000, 0).is_due(&half));
        let config = LogConfig { max_compaction_lag_ms: 1_000, ..config() };
        assert!(is_overdue(499, &config, 1_500) && !is_overdue(500, &config, 1_500) && !is_overdue(-1, &config, 1_500));
    }

    #[test]
    fn young_segments_keep_all_behind_them() {
        let closed = segments(&[(10, 1, 1_000), (20, 1, 5_000), (30, 1, 2_000)]);
        let count =
            |min_compaction_lag_ms| count_old_enough(&closed, &LogConfig { min_compaction_lag_ms, ..config() }, 6_000);
        assert_eq!([0, 1_000, 1_001, 4_000, 5_001].map(count), [3, 3, 1, 1, 0]);
        assert_eq!(count_old_enough(&closed, &config(), 0), 3, "without a lag, clocks do not matter");
    }

    #[test]
    fn small_segments_grow_together() {
        let closed = segments(&[(10, 40, 0), (20, 40, 0), (30, 40, 0), (40, 500, 0), (50, 10, 0), (60, 10, 0)]);
        assert_eq!(groups(&closed, 100, &config()), [0..2, 2..3, 3..4, 4..6]);
        assert!(groups(&[], 100, &config()).is_empty());
        let far = segments(&[(10, 1, 0), (1 << 31, 1, 0), ((1 << 31) + 5, 1, 0)]);
        assert_eq!(groups(&far, 100, &config()), [0..1, 1..3], "positions of offsets must fit into the index");
        let many = segments(&(1..100).map(|end| (end, 1, 0)).collect::<Vec<_>>());
        assert!(groups(&many, 1_000, &config()).iter().all(|group| group.len() <= GROUP_SEGMENTS_MAX));
    }
}
