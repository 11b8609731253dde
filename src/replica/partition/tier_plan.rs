//! Decides what a tiered partition does next. These calls may read indexes from the disk.

use super::Partition;
use super::state::tier::{Restart, TierState};
use super::state::{PartitionState, Role};
use super::tier::trim_target;
use crate::tiering::steps::{BucketStep, BucketWork, Expiry, LocalStep, Upload};
use highwater_config::tier::TierConfig;
use highwater_ids::*;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_tier::compaction::may_be_due;

/// The circumstances of one decision.
#[derive(Clone, Copy)]
pub(crate) struct Circumstances<'a> {
    pub config: &'a TierConfig,
    pub now_ms: i64,
    pub may_compact: bool,
    /// The last step was an upload. Other work comes first then, so that a busy partition gets it too.
    pub has_just_uploaded: bool,
}

impl Partition {
    /// Whether the partition is tiered and still hosted here.
    pub(crate) fn is_tiered(&self) -> bool {
        let state = self.state.lock();
        state.tier.is_some() && state.log.is_some()
    }

    /// Returns the next step that writes no object.
    pub(crate) fn next_local_step(&self, now_ms: i64) -> Option<LocalStep> {
        let state = &mut *self.state.lock();
        let trim_target = trim_target(state)?;
        let (tier, log) = (state.tier.as_mut()?, state.log.as_ref().filter(|log| !log.is_offline())?);
        let epoch = state.leader_epoch;
        if tier.is_trim_due || trim_target > log.log_start() {
            return Some(LocalStep::Trim);
        }
        let Role::Leader(leader) = &state.role else {
            let (entry, is_elected) = (tier.entry?, state.leader == Some(self.node.broker));
            let is_due = match tier.restart {
                Restart::Shortcut => true,
                Restart::Needed(start) => entry.covered_end() >= start,
                Restart::No | Restart::Declined => false,
            };
            return is_due.then_some(LocalStep::Restart { epoch, entry, is_elected });
        };
        let Some(entry) = tier.entry else {
            return Some(LocalStep::RaiseStart { epoch, start: tier.wanted_start.max(log.log_start()) });
        };
        if tier.is_retention_due && leader.knows_high_watermark() {
            let expired_end = expired_end(tier, &entry, log, now_ms, state.high_watermark);
            tier.is_retention_due = expired_end > entry.start;
            tier.wanted_start = tier.wanted_start.max(expired_end);
        }
        // The log has begun again above the bucket, so the list must too.
        if log.log_start() > entry.covered_end() {
            tier.wanted_start = tier.wanted_start.max(log.log_start());
        }
        if tier.wanted_start > entry.start {
            return Some(LocalStep::RaiseStart { epoch, start: tier.wanted_start });
        }
        let oldest_open = log.open_transactions().next()?;
        let state = entry.stored?.state.filter(|_| tier.has_lost_marker(log, oldest_open.id))?;
        Some(LocalStep::EndTransactions { epoch, state })
    }

    /// Returns the next change of the partition's objects, if this replica leads.
    pub(crate) fn next_bucket_step(&self, circumstances: Circumstances<'_>) -> Option<BucketStep> {
        let state = &mut *self.state.lock();
        let epoch = state.leading(LeaderEpoch::NONE).ok()?.1.epoch();
        let entry = state.tier.as_ref().filter(|tier| tier.pause.strong_count() == 0)?.entry?;
        let upkeep = upkeep(state, &entry, circumstances);
        let work = match upkeep {
            Some(work) if circumstances.has_just_uploaded => work,
            _ => upload(state, &entry, circumstances).map(|upload| BucketWork::Upload(Box::new(upload))).or(upkeep)?,
        };
        Some(BucketStep { epoch, entry, config: state.tier.as_ref()?.whole.clone(), work })
    }
}

fn expiry(tier: &TierState, entry: &TieredPartition, log: &PartitionLog, now_ms: i64) -> Expiry {
    let limit = |value: i64| if tier.whole.delete && !tier.follows_source { value } else { -1 };
    Expiry {
        now_ms,
        retention_ms: limit(tier.whole.retention_ms),
        retention_bytes: limit(tier.whole.retention_bytes),
        // Too few bytes only delay the retention.
        pending_bytes: log.reader().bytes_from(entry.covered_end()).unwrap_or(0),
    }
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

fn upkeep(state: &PartitionState, entry: &TieredPartition, circumstances: Circumstances<'_>) -> Option<BucketWork> {
    let (tier, log, stored) = (state.tier.as_ref()?, state.log.as_ref()?, entry.stored?);
    if stored.oldest?.end <= entry.start {
        return Some(BucketWork::Expire(expiry(tier, entry, log, circumstances.now_ms)));
    }
    // A pass may take long, and no upload runs beside it.
    let may_compact = circumstances.may_compact && tier.whole.compact && tier.urgent_end <= entry.covered_end();
    let may_compact = may_compact && !tier.waits_for_follower(circumstances.now_ms);
    (may_compact && may_be_due(&stored, &tier.whole, circumstances.now_ms)).then_some(BucketWork::Compact)
}

fn upload(state: &mut PartitionState, entry: &TieredPartition, circumstances: Circumstances<'_>) -> Option<Upload> {
    let Circumstances { config, now_ms, .. } = circumstances;
    let (log, from) = (state.log.as_ref()?, entry.covered_end());
    let stable = state.read_end(log, from, log.last_stable(state.high_watermark)).ok()?;
    let tier = state.tier.as_mut()?;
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
