//! Decides which records of a tiered partition have expired.

use super::TierState;
use crate::objects::manifest::SegmentRef;
use highwater_ids::*;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::image::tiers::{TierSummary, TieredPartition};

/// The limits beyond which a topic's records are deleted. A negative one is no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    pub ms: i64,
    pub bytes: i64,
}

impl Retention {
    /// Tells whether a leader deletes a segment that has this largest timestamp, and `bytes_behind` after it.
    pub fn has_passed(self, newest_ms: i64, bytes_behind: u64, now_ms: i64) -> bool {
        let is_old = self.ms >= 0 && now_ms.saturating_sub(newest_ms) > self.ms;
        is_old || u64::try_from(self.bytes).is_ok_and(|max| bytes_behind >= max)
    }

    /// Returns the oldest `segments` that end below `start` or have expired. `bytes` counts them and all later records.
    pub fn expired(self, segments: &[SegmentRef], start: Offset, mut bytes: u64, now_ms: i64) -> &[SegmentRef] {
        let is_expired = |segment: &&SegmentRef| {
            bytes = bytes.saturating_sub(segment.bytes);
            segment.end <= start || self.has_passed(segment.newest_ms, bytes, now_ms)
        };
        &segments[..segments.iter().take_while(is_expired).count()]
    }

    /// Returns the bytes that the summary alone shows to be expired: all, those of the oldest segment, or none.
    pub fn certainly_expired_bytes(self, stored: TierSummary, now_ms: i64) -> u64 {
        let Some(oldest) = stored.oldest else { return 0 };
        if self.has_passed(stored.newest_ms, 0, now_ms) {
            stored.bytes
        } else if self.has_passed(oldest.newest_ms, stored.bytes.saturating_sub(oldest.bytes), now_ms) {
            // Expired records may follow a segment that compaction has emptied.
            oldest.bytes.max(1)
        } else {
            0
        }
    }
}

/// The retention of a partition at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Expiry {
    pub now_ms: i64,
    pub retention: Retention,
    /// The bytes above the tiered end.
    pub pending_bytes: u64,
}

impl Expiry {
    /// Whether a segment goes that has this largest timestamp, and behind which the bucket has `bytes_behind`.
    pub(crate) fn has_expired(&self, newest_ms: i64, bytes_behind: u64) -> bool {
        self.retention.has_passed(newest_ms, bytes_behind + self.pending_bytes, self.now_ms)
    }
}

pub(super) fn expiry(tier: &TierState, entry: &TieredPartition, log: &PartitionLog, now_ms: i64) -> Expiry {
    let limit = |value: i64| if tier.whole.delete && !tier.follows_source { value } else { -1 };
    let retention = Retention { ms: limit(tier.whole.retention_ms), bytes: limit(tier.whole.retention_bytes) };
    // Too few bytes only delay the retention, but too many would delete records that it protects.
    let pending_bytes =
        if retention.bytes < 0 { 0 } else { log.reader().least_bytes_from(entry.covered_end()).unwrap_or(0) };
    Expiry { now_ms, retention, pending_bytes }
}

/// Returns an offset up to which the topic's retention has passed. It needs no object, so retention frees the disks
/// while the bucket fails. The step `Expire` goes on from there.
pub(super) fn expired_end(
    tier: &TierState,
    entry: &TieredPartition,
    log: &PartitionLog,
    now_ms: i64,
    upper: Offset,
) -> Offset {
    let expiry = expiry(tier, entry, log, now_ms);
    let end = match entry.stored.filter(|_| entry.has_records()) {
        Some(stored) if expiry.has_expired(stored.newest_ms, 0) => stored.end,
        Some(stored) => stored
            .oldest
            .filter(|oldest| expiry.has_expired(oldest.newest_ms, stored.bytes.saturating_sub(oldest.bytes)))
            .map_or(entry.start, |oldest| oldest.end),
        // The local retention reports a failing disk.
        None => log.expired_end(expiry.retention.ms, expiry.retention.bytes, now_ms, upper).unwrap_or(entry.start),
    };
    end.min(upper)
}
