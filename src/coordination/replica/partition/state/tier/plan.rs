//! Decides what a tiered partition does next. These calls may read indexes from the disk.

use super::{LocalCopy, Restart, TierState};
use crate::tiering::steps::{BucketStep, BucketWork, Circumstances, Expiry, LocalStep, Upload};
use highwater_ids::*;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_tier::compaction::may_be_due;

impl TierState {
    /// Has the leader commit a higher log start, after which the replicas drop their records.
    pub(crate) fn raise_start(&mut self, start: Offset) {
        self.wanted_start = self.wanted_start.max(start);
    }

    /// Has the leader apply the topic's retention to the bucket.
    pub(crate) fn ask_for_retention(&mut self) {
        self.is_retention_due = true;
    }

    pub(crate) fn upload_up_to(&mut self, end: Offset) {
        self.urgent_end = self.urgent_end.max(end);
    }

    /// Notes that all records were uploaded that were stable when the upload began.
    pub(crate) fn note_caught_up(&mut self) {
        self.pending_since_ms = None;
    }

    /// Returns the next step that writes no object.
    pub(crate) fn next_local_step(&mut self, copy: LocalCopy<'_>, me: BrokerId, now_ms: i64) -> Option<LocalStep> {
        let (log, epoch) = (Some(copy.log).filter(|log| !log.is_offline())?, copy.role.epoch());
        if self.is_trim_due || self.trim_target(copy) > log.log_start() {
            return Some(LocalStep::Trim);
        }
        let Some(leader) = copy.role.leader() else {
            let (entry, is_elected) = (self.entry?, copy.role.hint().leader == Some(me));
            let is_due = match self.restart {
                Restart::Shortcut => true,
                Restart::Needed(start) => entry.covered_end() >= start,
                Restart::No | Restart::Declined => false,
            };
            return is_due.then_some(LocalStep::Restart { epoch, entry, is_elected });
        };
        let Some(entry) = self.entry else {
            return Some(LocalStep::RaiseStart { epoch, start: self.wanted_start.max(log.log_start()) });
        };
        if self.is_retention_due && leader.knows_high_watermark() {
            let expired_end = expired_end(self, &entry, log, now_ms, copy.high_watermark);
            self.is_retention_due = expired_end > entry.start;
            self.raise_start(expired_end);
        }
        // The log has begun again above the bucket, so the list must too.
        if log.log_start() > entry.covered_end() {
            self.raise_start(log.log_start());
        }
        if self.wanted_start > entry.start {
            return Some(LocalStep::RaiseStart { epoch, start: self.wanted_start });
        }
        let oldest_open = log.open_transactions().next()?;
        let state = entry.stored?.state.filter(|_| self.has_lost_marker(log, oldest_open.id))?;
        Some(LocalStep::EndTransactions { epoch, state })
    }

    /// Returns the next change of the partition's objects, if this replica leads.
    pub(crate) fn next_bucket_step(
        &mut self,
        copy: LocalCopy<'_>,
        circumstances: Circumstances<'_>,
    ) -> Option<BucketStep> {
        let (epoch, entry) = (copy.role.leader()?.epoch(), self.entry.filter(|_| self.pause.strong_count() == 0)?);
        let work = match upkeep(self, &entry, copy.log, circumstances) {
            Some(work) if circumstances.has_just_uploaded => work,
            upkeep => {
                upload(self, copy, circumstances).map(|upload| BucketWork::Upload(Box::new(upload))).or(upkeep)?
            }
        };
        Some(BucketStep { epoch, entry, config: self.whole.clone(), work })
    }
}

fn expiry(tier: &TierState, entry: &TieredPartition, log: &PartitionLog, now_ms: i64) -> Expiry {
    let limit = |value: i64| if tier.whole.delete && !tier.follows_source { value } else { -1 };
    let (retention_ms, retention_bytes) = (limit(tier.whole.retention_ms), limit(tier.whole.retention_bytes));
    // Too few bytes only delay the retention, but too many would delete records that it protects.
    let pending_bytes =
        if retention_bytes < 0 { 0 } else { log.reader().least_bytes_from(entry.covered_end()).unwrap_or(0) };
    Expiry { now_ms, retention_ms, retention_bytes, pending_bytes }
}

/// Returns an offset up to which the topic's retention has passed. It needs no object, so retention frees the disks
/// while the store fails. [`BucketWork::Expire`] goes on from there.
fn expired_end(tier: &TierState, entry: &TieredPartition, log: &PartitionLog, now_ms: i64, upper: Offset) -> Offset {
    let expiry = expiry(tier, entry, log, now_ms);
    let end = match entry.stored.filter(|_| entry.has_records()) {
        Some(stored) if expiry.has_expired(stored.newest_ms, 0) => stored.end,
        Some(stored) => stored
            .oldest
            .filter(|oldest| expiry.has_expired(oldest.newest_ms, stored.bytes.saturating_sub(oldest.bytes)))
            .map_or(entry.start, |oldest| oldest.end),
        // The local retention reports a failing disk.
        None => log.expired_end(expiry.retention_ms, expiry.retention_bytes, now_ms, upper).unwrap_or(entry.start),
    };
    end.min(upper)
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

fn upload(tier: &mut TierState, copy: LocalCopy<'_>, circumstances: Circumstances<'_>) -> Option<Upload> {
    let (Circumstances { config, now_ms, .. }, log, from) = (circumstances, copy.log, tier.covered_end());
    let stable = copy.integrity.read_end(log, from, log.last_stable(copy.high_watermark)).ok()?;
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
