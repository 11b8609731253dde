//! The changes of a tiered partition's own state: its entry, its log start, and the restart of its log.

use super::Partition;
use super::state::tier::{Restart, TierState};
use super::state::{PartitionState, Role};
use crate::context::ReplicaContext;
use crate::error::FollowError;
use crate::status::TierStatus;
use highwater_ids::*;
use highwater_log::partition::tiering::DetachedProducers;
use highwater_metadata::image::Image;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_metadata::image::topics::Partition as PartitionImage;
use std::io;

impl Partition {
    /// Has the leader upload all records below `offset` as soon as they are stable, regardless of the upload interval
    /// and the copy lag.
    pub fn upload_up_to(&self, offset: Offset) {
        self.change_tier(|tier| tier.urgent_end = tier.urgent_end.max(offset));
    }

    /// Has the leader commit a higher log start, after which the replicas drop their records. Returns false if the
    /// partition is not tiered.
    pub fn raise_tiered_start(&self, offset: Offset) -> bool {
        self.change_tier(|tier| tier.wanted_start = tier.wanted_start.max(offset))
    }

    /// Returns `None` unless the partition is tiered. May read an index from the disk.
    pub fn tier_status(&self) -> Option<TierStatus> {
        let (status, reader, covered_end) = {
            let state = self.state.lock();
            let (tier, log) = (state.tier.as_ref()?, state.log.as_ref()?);
            let entry = tier.entry.unwrap_or_default();
            // A follower that failed to take the shortcut fetches from its leader instead.
            let is_retried = matches!(state.role, Role::Leader(_)) || matches!(tier.restart, Restart::Needed(_));
            let status = TierStatus {
                start: tier.log_start(log),
                local_start: tier.local_start(log),
                tiered_end: entry.end(),
                local_bytes: log.size_bytes(),
                remote_bytes: entry.bytes(),
                pending_bytes: 0,
                pending_since_ms: tier.pending_since_ms,
                is_copy_disabled: tier.tiering.is_copy_disabled,
                problem: tier.problem.clone().filter(|_| is_retried).or_else(|| tier.copy_problem.clone()),
                log_start: log.log_start(),
                downloads: tier.tiering.downloads,
            };
            (status, log.reader(), entry.covered_end())
        };
        Some(TierStatus { pending_bytes: reader.bytes_from(covered_end).unwrap_or(0), ..status })
    }

    /// Returns the error of a leader's last step. Unlike [`Partition::tier_status`], this never reads the disk.
    pub fn tier_failure(&self) -> Option<String> {
        let state = self.state.lock();
        let tier = state.tier.as_ref().filter(|_| matches!(state.role, Role::Leader(_)))?;
        tier.problem.clone().or_else(|| tier.copy_problem.clone())
    }

    /// Takes over the entry that this leader has just committed, so that its next step need not wait for the image.
    pub(crate) fn show_tier(&self, image: &Image) {
        self.update(|state, actions| state.show_tier(image, self.id, actions));
    }

    /// Notes that all records were uploaded that were stable when the upload began.
    pub(crate) fn note_caught_up(&self) {
        self.change_tier(|tier| tier.pending_since_ms = None);
    }

    pub(crate) fn note_tier_problem(&self, problem: Option<String>) {
        if let Some(tier) = &mut self.state.lock().tier {
            tier.problem = problem;
        }
    }

    /// Has the records that an upload could not read checked for damage.
    pub(crate) fn suspect_range(&self, offsets: std::ops::Range<Offset>) {
        self.update(|_, actions| actions.suspect = Some(offsets));
    }

    /// Drops the local records that are deleted, and applies the local retention. Waits for the disk.
    pub(crate) fn trim_to_tier(&self, now_ms: i64) -> io::Result<()> {
        self.state.lock().tier.iter_mut().for_each(|tier| tier.is_trim_due = false);
        self.raise_local_start(trim_target)?;
        self.apply_local_retention(now_ms, Offset::ZERO).map(drop)
    }

    /// Drops the local records below the offset that `target` returns. Waits for the disk.
    pub(super) fn raise_local_start(&self, target: impl Fn(&PartitionState) -> Option<Offset>) -> io::Result<()> {
        let pending = {
            let state = self.state.lock();
            let log = state.log.as_ref().filter(|log| !log.is_offline());
            log.zip(target(&state))
                .filter(|(log, start)| *start > log.log_start())
                .map(|(log, start)| log.pending_log_start(start))
        };
        if let Some(pending) = pending {
            // This waits for the disk, so the lock is not held. An error occurs again below.
            let _ = pending.note();
            self.update(|state, actions| {
                let (Some(start), Some(log)) = (target(state), state.log.as_mut()) else { return Ok(()) };
                log.advance_log_start(start)?;
                (actions.high_watermark, actions.follower_start) = (true, true);
                state.update_gauge_flags(actions);
                io::Result::Ok(())
            })?;
            // The leader's deletion of records waits to hear of the new start.
            let _no_fetcher = self.node.compacted.send(self.id);
        }
        Ok(())
    }

    /// Handles a leader that has the records at this log's end only in the bucket.
    pub(crate) fn on_moved_to_bucket(&self, epoch: LeaderEpoch, start: Offset) -> Result<(), FollowError> {
        if self.state.lock().is_filling(epoch) {
            return self.on_out_of_range(epoch, start);
        }
        self.update(|state, actions| match &mut state.tier {
            Some(tier) if state.leader_epoch == epoch && matches!(state.role, Role::Follower) => {
                (tier.restart, actions.tier) = (Restart::Needed(start), true);
                Ok(())
            }
            // The image of this node is behind, so the fetch is repeated.
            _ => Err(FollowError::Superseded),
        })
    }

    /// Lets an empty follower fetch from the leader, because the bucket has failed it.
    pub(crate) fn decline_shortcut(&self) {
        self.change_tier(|tier| {
            if tier.restart == Restart::Shortcut {
                tier.restart = Restart::Declined;
            }
        });
    }

    /// Empties the log, and lets it begin behind `entry` with the producers there. Does nothing if the reason has
    /// passed since `epoch`. Returns whether the log has begun again.
    pub(crate) fn restart_from_bucket(
        &self,
        epoch: LeaderEpoch,
        entry: &TieredPartition,
        producers: DetachedProducers,
    ) -> io::Result<bool> {
        self.while_truncating(|state, actions| {
            let (Some(tier), Some(log)) = (&mut state.tier, &mut state.log) else { return Ok(false) };
            let offset = entry.covered_end();
            if tier.restart == Restart::Shortcut && !self.node.may_skip_to_tiered_end() {
                tier.restart = Restart::Declined;
            }
            let is_wanted = matches!(tier.restart, Restart::Shortcut | Restart::Needed(_))
                && tier.entry.is_some_and(|now| now.covered_end() >= offset);
            if !is_wanted || state.leader_epoch != epoch || !matches!(state.role, Role::Follower) {
                return Ok(false);
            }
            let (from, to) = (log.log_start(), log.log_end());
            let restarted = log.restart_with(offset, producers);
            state.high_watermark = state.high_watermark.max(log.log_start()).min(log.log_end());
            restarted?;
            tier.restart = Restart::Declined;
            state.update_gauge_flags(actions);
            if to > offset {
                logging::warn!(
                    partition = ?self, %from, %to, %offset,
                    "this log differs from the bucket, so its records are dropped, and it begins at the tiered end"
                );
            } else {
                logging::info!(partition = ?self, %to, %offset, "this log begins at the tiered end");
            }
            Ok(true)
        })
    }

    /// Changes the state of a tiered partition, and wakes the task that acts on it. Returns false for any other.
    fn change_tier(&self, change: impl FnOnce(&mut TierState)) -> bool {
        self.update(|state, actions| {
            actions.tier = state.tier.as_deref_mut().map(change).is_some();
            actions.tier
        })
    }
}

/// Returns the offset below which the disk's records are deleted.
pub(super) fn trim_target(state: &PartitionState) -> Option<Offset> {
    Some(state.tier.as_ref()?.deleted_end().min(state.high_watermark))
}

/// Returns whether a replica that was elected must first begin again at the tiered end, and notes that. The bucket
/// wins, because consumers may have read it, and other replicas have dropped their copies.
pub(super) fn must_restart_to_lead(state: &mut PartitionState, view: &PartitionImage) -> bool {
    let (Some(tier), Some(log)) = (&mut state.tier, &state.log) else { return false };
    let must_restart = tier.is_ahead_of(log) || tier.differs_from(log, true, view.unclean_epoch);
    tier.restart = if must_restart { Restart::Needed(Offset::ZERO) } else { Restart::No };
    must_restart
}

/// Returns whether a follower must begin again at the tiered end before it fetches, and notes that. Only the fetcher
/// asks, so no response for the old log is on its way during the restart.
pub(super) fn must_restart_to_follow(state: &mut PartitionState, node: &ReplicaContext) -> bool {
    let (Some(tier), Some(log)) = (&mut state.tier, &state.log) else { return false };
    let has_records = tier.entry.is_some_and(|entry| entry.has_records());
    let is_empty = log.log_start() == log.log_end();
    tier.restart = match tier.restart {
        // Retention has removed the records from the bucket too, so the leader's next response is another.
        Restart::Needed(start) if !has_records && tier.obsolete_end() >= start => Restart::No,
        Restart::Needed(start) => Restart::Needed(start),
        _ if tier.differs_from(log, state.in_sync, state.unclean_epoch) => Restart::Needed(Offset::ZERO),
        Restart::Declined => Restart::Declined,
        _ if tier.tiering.downloads => Restart::No,
        _ if has_records && is_empty && tier.is_ahead_of(log) && node.may_skip_to_tiered_end() => Restart::Shortcut,
        _ => Restart::No,
    };
    matches!(tier.restart, Restart::Shortcut | Restart::Needed(_))
}
