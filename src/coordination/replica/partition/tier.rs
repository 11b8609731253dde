//! The calls of a tiered partition. `tier/partition.rs` decides, and this file changes the log as it says.

use super::Partition;
use super::state::PartitionState;
use crate::context::NodePeers;
use crate::error::FollowError;
use crate::leader::LeaderState;
use highwater_ids::*;
use highwater_log::error::ReadError;
use highwater_log::partition::compaction::prepend::{Prefix, PrefixWriter};
use highwater_log::partition::tier::DetachedProducers;
use highwater_metadata::image::Image;
use highwater_metadata::image::tiers::{ObjectId, TieredPartition};
use highwater_tier::objects::segment::NewSegment;
use highwater_tier::objects::state::EndState;
use highwater_tier::partition::disks::Disks;
use highwater_tier::partition::steps::{BucketStep, Circumstances, CopyStep, DisksStep, LocalStep};
use highwater_tier::partition::{Leading, LocalCopy, TierState, TierStatus, common_end};
use highwater_tier::write::upload;
use std::io;
use std::ops::Range;
use std::sync::Arc;

/// Keeps a leader from beginning uploads, expiries and compactions, until it is dropped.
pub struct BucketStepsPause {
    _token: Arc<()>,
}

impl Partition {
    /// Runs `look` under the lock. Returns `None` unless the partition is tiered and still hosted here.
    pub(crate) fn with_tier<T>(&self, look: impl FnOnce(&mut TierState, LocalCopy<'_>) -> T) -> Option<T> {
        self.state.lock().tiered().map(|(tier, copy)| look(tier, copy))
    }

    /// Changes the state of a tiered partition, and wakes the task that acts on it. Returns false for any other.
    pub(crate) fn change_tier(&self, change: impl FnOnce(&mut TierState)) -> bool {
        self.update(|state, actions| {
            actions.tier = state.tier.as_deref_mut().map(change).is_some();
            actions.tier
        })
    }

    pub(crate) fn is_tiered(&self) -> bool {
        self.state.lock().tiered().is_some()
    }

    pub(crate) fn next_local_step(&self, now_ms: i64) -> Option<LocalStep> {
        self.with_tier(|tier, copy| tier.next_local_step(copy, self.node.broker, now_ms))?
    }

    pub(crate) fn next_copy_step(&self, now_ms: i64) -> Option<CopyStep> {
        self.with_tier(|tier, copy| tier.next_copy_step(copy, || self.node.trusts_bucket(), now_ms))?
    }

    pub(crate) fn next_bucket_step(&self, circumstances: Circumstances<'_>) -> Option<BucketStep> {
        // A reversal may still cut these records off, and the bucket would bring them back.
        if self.uncopied_tail().is_some() {
            return None;
        }
        self.with_tier(|tier, copy| tier.next_bucket_step(copy, circumstances))?
    }

    pub(crate) fn next_disks_step(&self, now_ms: i64) -> Option<DisksStep> {
        let image = self.node.image.load();
        self.with_tier(|tier, copy| tier.next_disks_step(&Disks::of(self.id, &image, copy)?, now_ms))
            .unwrap_or_else(|| self.missing_head().map(DisksStep::CopyHead))
    }

    /// Returns the facts about other brokers by which a leader changes its ISR.
    pub(super) fn peers<'a>(&'a self, state: &mut PartitionState, image: &'a Image) -> NodePeers<'a> {
        let holds_move = state.tiered().is_some_and(|(tier, copy)| {
            tier.is_losing_replicas() && Disks::of(self.id, image, copy).is_none_or(|disks| tier.holds_move(&disks))
        });
        let log_start = state.log.as_ref().map_or(Offset::ZERO, |log| log.log_start());
        NodePeers { node: &self.node, image, partition: self.id, log_start, holds_move }
    }

    /// Has the leader upload all records below `offset` as soon as they are stable, regardless of the upload interval
    /// and the copy lag.
    pub fn upload_up_to(&self, offset: Offset) {
        self.change_tier(|tier| tier.upload_up_to(offset));
    }

    /// Returns `None` while another caller has paused the steps, and if the partition is not tiered.
    pub fn pause_bucket_steps(&self) -> Option<BucketStepsPause> {
        Some(BucketStepsPause { _token: self.state.lock().tier.as_mut()?.pause()? })
    }

    /// Returns `None` unless the partition is tiered. May read an index from the disk.
    pub fn tier_status(&self) -> Option<TierStatus> {
        let (status, reader, from) =
            self.with_tier(|tier, copy| (tier.status(copy), copy.log.reader(), tier.covered_end()))?;
        Some(TierStatus { pending_bytes: reader.bytes_from(from).unwrap_or(0), ..status })
    }

    /// Returns the error of a leader's last step. Unlike [`Partition::tier_status`], this never reads the disk.
    pub fn tier_failure(&self) -> Option<String> {
        self.with_tier(|tier, copy| tier.status(copy).problem.filter(|_| copy.leader.is_some()))?
    }

    /// Returns the error of tiered storage that keeps this elected replica from leading.
    pub fn tier_outage(&self) -> Option<String> {
        self.with_tier(|tier, copy| {
            let waits = copy.leader.is_none() && copy.elected == Some(self.node.broker);
            tier.problem.as_ref().filter(|_| waits).cloned()
        })?
    }

    /// Whether this replica has found that the bucket lacks some of its records.
    pub fn has_last_copy(&self) -> bool {
        self.state.lock().tier.as_deref().and_then(TierState::unconfirmed_at).is_some()
    }

    /// Returns the offsets whose records this disk has, and which are committed and decided.
    pub fn held_offsets(&self) -> Vec<Range<Offset>> {
        let image = self.node.image.load();
        let held = self.with_tier(|tier, copy| {
            if copy.leader.is_none() && copy.elected == Some(self.node.broker) {
                return tier.held_by_elected(copy, &image, self.id);
            }
            tier.held_offsets(copy, common_end(&image, self.id, copy))
        });
        held.unwrap_or_default()
    }

    /// Builds a segment from the first `bytes_max` of `offsets`. Returns `None` if this disk lacks them.
    /// Reads the disk.
    pub fn build_segment(
        &self,
        id: ObjectId,
        offsets: Range<Offset>,
        bytes_max: u64,
    ) -> Result<Option<NewSegment>, ReadError> {
        let is_held = self.held_offsets().iter().any(|held| held.start <= offsets.start && offsets.end <= held.end);
        let readers = self.with_log(|log| (log.upload_source(), log.aborted()));
        let Some((source, aborted)) = readers.filter(|_| is_held && !offsets.is_empty()) else { return Ok(None) };
        let built = upload::build_again(&source, &aborted, id, offsets.clone(), bytes_max);
        if built.as_ref().is_err_and(ReadError::suggests_damage) {
            self.suspect_range(offsets);
        }
        built.map(Some)
    }

    /// Returns the producers at the tiered end `end`, or `None` if there are none. Reads the disk.
    pub fn producers_at_tiered_end(&self, end: Offset) -> Result<Option<EndState>, ReadError> {
        if !self.state.lock().role.is_leader() {
            return Err(io::Error::other("the replica does not lead yet; run the command again").into());
        }
        let readers = self.with_log(|log| (log.upload_source(), log.aborted(), log.config().clone()));
        let (source, aborted, config) = readers.ok_or_else(|| io::Error::other("the log is closed"))?;
        upload::state_again(&source, &aborted, end, &config)
    }

    /// Takes over the entry that this leader has just committed, so that its next step need not wait for the image.
    pub(crate) fn show_tier(&self, image: &Image) {
        self.update(|state, actions| state.show_tier(image, self.id, actions));
    }

    /// Drops the local records that are deleted, and applies the local retention. Waits for the disk.
    pub(crate) fn trim_to_tier(&self, now_ms: i64) -> io::Result<()> {
        self.with_tier(|tier, _| tier.begin_trim());
        self.raise_local_start(TierState::trim_target)?;
        self.apply_local_retention(now_ms, Offset::ZERO).map(drop)
    }

    /// Drops the records that are due, as far as the bucket was just seen to have them. Waits for the disk.
    pub(crate) fn release(&self, confirmed_end: Offset, now_ms: i64) -> io::Result<()> {
        self.raise_local_start(|tier, copy| tier.superseded_end(copy).min(confirmed_end))?;
        match self.apply_local_retention(now_ms, confirmed_end)? {
            0 => {}
            bytes => logging::debug!(partition = ?self, bytes, "dropped segments that the bucket has"),
        }
        Ok(())
    }

    /// Drops the local records below the offset that `target` returns. Waits for the disk.
    fn raise_local_start(&self, target: impl Fn(&TierState, LocalCopy<'_>) -> Offset) -> io::Result<()> {
        let pending = self.with_tier(|tier, copy| {
            let (log, start) = (copy.log, target(tier, copy));
            (!log.is_offline() && start > log.log_start()).then(|| log.pending_log_start(start))
        });
        let Some(pending) = pending.flatten() else { return Ok(()) };
        // This waits for the disk, so the lock is not held. An error occurs again below.
        let _ = pending.note();
        self.update(|state, actions| {
            let start = state.tiered().map(|(tier, copy)| target(tier, copy));
            let (Some(start), Some(log)) = (start, &mut state.log) else { return Ok(()) };
            log.advance_log_start(start)?;
            (actions.high_watermark, actions.follower_start) = (true, true);
            state.update_gauge_flags(actions);
            io::Result::Ok(())
        })?;
        // The leader's deletion of records waits to hear of the new start.
        let _no_fetcher = self.node.compacted.send(self.id);
        Ok(())
    }

    /// Returns `None` while the log is not ready for older records. Waits for the disk.
    pub(crate) fn begin_prefix(&self, offsets: Range<Offset>) -> io::Result<Option<PrefixWriter>> {
        self.update(|state, actions| {
            let Some(log) = state.log.as_mut().filter(|log| log.log_start() == offsets.end) else { return Ok(None) };
            let writer = log.begin_prefix(offsets.start, state.watermarks.high());
            actions.flush = log.has_unsynced_segments();
            writer
        })
    }

    /// Returns whether the log now begins with `prefix`. Waits for the disk.
    pub(crate) fn prepend(&self, prefix: Prefix) -> io::Result<bool> {
        self.prepend_if(prefix, |state| state.tier.is_some())
    }

    pub(super) fn prepend_if(
        &self,
        prefix: Prefix,
        is_wanted: impl FnOnce(&PartitionState) -> bool,
    ) -> io::Result<bool> {
        let is_done = self.update(|state, actions| {
            let is_wanted = is_wanted(state);
            // Parked fetches of followers are answered with the new start.
            actions.high_watermark = true;
            state.log.as_mut().filter(|_| is_wanted).map_or(Ok(false), |log| log.prepend(prefix))
        })?;
        // The leader waits to hear that this replica is whole.
        let _no_fetcher = self.node.compacted.send(self.id);
        Ok(is_done)
    }

    /// Handles a leader that has the records at this log's end only in the bucket.
    pub(crate) fn on_moved_to_bucket(&self, epoch: LeaderEpoch, start: Offset) -> Result<(), FollowError> {
        if self.state.lock().is_filling(epoch) {
            if self.with_tier(|tier, copy| tier.may_drop_for_fill(copy.log, start)) == Some(false) {
                // The fetch is repeated until the bucket is seen to have the records.
                self.change_tier(|_| {});
                return Err(FollowError::Superseded);
            }
            return self.on_out_of_range(epoch, start);
        }
        self.update(|state, actions| {
            // If the image of this node is behind, the fetch is repeated.
            let tier = state.tier.as_mut().filter(|_| state.role.follows_in(epoch)).ok_or(FollowError::Superseded)?;
            tier.require_restart(start);
            actions.tier = true;
            Ok(())
        })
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
            let (from, to, offset) = (log.log_start(), log.log_end(), entry.covered_end());
            if !tier.confirm_restart(offset, || self.node.may_skip_to_tiered_end()) || !state.role.follows_in(epoch) {
                return Ok(false);
            }
            let restarted = log.restart_with(offset, producers);
            state.watermarks.fit(log);
            restarted?;
            tier.end_restart();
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
}

impl Leading for LeaderState {
    fn epoch(&self) -> LeaderEpoch {
        self.epoch()
    }

    fn knows_high_watermark(&self) -> bool {
        self.knows_high_watermark()
    }

    fn follower_start(&self, broker: BrokerId) -> Option<Offset> {
        self.followers().find(|one| one.broker == broker && one.end.is_some()).map(|one| one.log_start)
    }
}
