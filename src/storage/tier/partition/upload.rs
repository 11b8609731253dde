//! Decides when a leader uploads a segment, and when it expires or compacts those in the bucket. These calls may read
//! indexes from the disk.

use super::retention::expiry;
use super::steps::{BucketStep, BucketWork, Circumstances, Upload};
use super::{LocalCopy, TierState};
use crate::write::compaction::may_be_due;
use highwater_ids::*;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::image::tiers::TieredPartition;

impl TierState {
    /// Returns the next change of the partition's objects, if this replica leads.
    pub fn next_bucket_step(&mut self, copy: LocalCopy<'_>, circumstances: Circumstances<'_>) -> Option<BucketStep> {
        let (epoch, entry) = (copy.leader?.epoch(), self.entry.filter(|_| self.pause.strong_count() == 0)?);
        let work = match upkeep(self, &entry, copy.log, circumstances) {
            Some(work) if circumstances.has_just_uploaded => work,
            upkeep => {
                upload(self, copy, circumstances).map(|upload| BucketWork::Upload(Box::new(upload))).or(upkeep)?
            }
        };
        Some(BucketStep { epoch, entry, config: self.whole.clone(), work })
    }

    pub fn upload_up_to(&mut self, end: Offset) {
        self.urgent_end = self.urgent_end.max(end);
    }

    /// Notes that all records were uploaded that were stable when the upload began.
    pub fn note_caught_up(&mut self) {
        self.pending_since_ms = None;
    }
}

fn upload(tier: &mut TierState, copy: LocalCopy<'_>, circumstances: Circumstances<'_>) -> Option<Upload> {
    let (Circumstances { config, now_ms, .. }, log, from) = (circumstances, copy.log, tier.covered_end());
    let stable = log.last_stable(copy.high_watermark);
    let stable = log.damage().map_or(Some(stable), |damage| damage.read_end(from, stable))?;
    if tier.tiering.is_copy_disabled || from < log.log_start() || from >= stable {
        tier.pending_since_ms = None;
        return None;
    }
    let (lag_ms, lag_bytes) = (tier.tiering.copy_lag_ms, tier.tiering.copy_lag_bytes);
    let reader = log.reader();
    let bytes = reader.bytes_from(from).unwrap_or(0).saturating_sub(reader.bytes_from(stable).unwrap_or(0));
    let waited_ms = now_ms.saturating_sub(*tier.pending_since_ms.get_or_insert(now_ms));
    let upper = if tier.urgent_end > from {
        stable
    } else if lag_ms != 0 && lag_bytes != 0 {
        log.lagging_end(lag_ms, lag_bytes, now_ms, stable).ok()?
    } else if bytes >= config.segment_bytes
        || u128::from(waited_ms.unsigned_abs()) >= config.upload_interval.as_millis()
    {
        stable
    } else {
        log.sealed_end(stable)
    };
    (upper > from).then(|| Upload {
        source: log.upload_source(),
        aborted: log.aborted(),
        offsets: from..upper,
        stable_end: stable,
        bytes: bytes.min(config.segment_bytes),
    })
}

fn upkeep(
    tier: &TierState,
    entry: &TieredPartition,
    log: &PartitionLog,
    circumstances: Circumstances<'_>,
) -> Option<BucketWork> {
    let stored = entry.stored?;
    if stored.oldest?.end <= entry.start {
        return Some(BucketWork::Expire(expiry(tier, entry, log, circumstances.now_ms)));
    }
    // A pass may take long, and no upload runs beside it.
    let may_compact = circumstances.may_compact && tier.whole.compact && tier.urgent_end <= entry.covered_end();
    let may_compact = may_compact && tier.ending.is_none() && !tier.waits_for_follower(circumstances.now_ms);
    (may_compact && may_be_due(&stored, &tier.whole, circumstances.now_ms)).then_some(BucketWork::Compact)
}
