//! This replica's copy of the uploaded records: when it leaves the disk, when it comes back, and its use for a
//! repair of the bucket.

use super::Partition;
use super::state::tier::Restart;
use super::state::{PartitionState, Role};
use crate::tiering::steps::CopyStep;
use crate::tiering::upload;
use highwater_ids::*;
use highwater_log::error::ReadError;
use highwater_log::partition::compaction::prepend::{Prefix, PrefixWriter};
use highwater_metadata::image::tiers::ObjectId;
use highwater_tier::segment::NewSegment;
use highwater_tier::state::EndState;
use std::io;
use std::ops::Range;
use std::sync::Arc;

/// Keeps a leader from beginning uploads, expiries and compactions, until it is dropped.
pub struct BucketStepsPause {
    _token: Arc<()>,
}

impl Partition {
    /// Returns the next step that needs both the bucket and the disk.
    pub(crate) fn next_copy_step(&self, now_ms: i64) -> Option<CopyStep> {
        let state = &mut *self.state.lock();
        let step = self.plan_copy_step(state, now_ms);
        if let Some(tier) = state.tier.as_mut().filter(|_| step.is_none()) {
            (tier.copy_problem, tier.unconfirmed_at) = (None, None);
        }
        step
    }

    fn plan_copy_step(&self, state: &PartitionState, now_ms: i64) -> Option<CopyStep> {
        let (tier, log) = (state.tier.as_ref()?, state.log.as_ref().filter(|log| !log.is_offline())?);
        let (entry, log_start) = (tier.readable(log)?, log.log_start());
        if tier.tiering.downloads {
            let is_due = entry.start < log_start && !tier.is_ahead_of(log) && self.holds_the_buckets_history(state);
            return is_due.then_some(CopyStep::Download { entry, log_start, bytes: log.config().segment_bytes });
        }
        let expired_end = tier.expired_local_end.min(self.droppable_end(state, now_ms));
        // A known fault is looked at until it is repaired, even if its records are no longer due.
        let fault_end = tier.unconfirmed_at.map_or(Offset::ZERO, |offset| entry.end().min(offset + 1));
        let offsets = log_start.max(entry.start)..expired_end.max(self.superseded_end(state)).max(fault_end);
        (!offsets.is_empty() && self.node.trusts_bucket()).then(|| CopyStep::Release {
            entry,
            offsets,
            // One download of the records is enough to keep their last good copy on a disk.
            is_deep: matches!(state.role, Role::Leader(_)) || tier.unconfirmed_at.is_some(),
            unconfirmed_at: tier.unconfirmed_at,
        })
    }

    /// Returns the offset up to which local retention may remove the segments that the bucket is seen to have.
    pub(super) fn droppable_end(&self, state: &PartitionState, now_ms: i64) -> Offset {
        let Some(tier) = &state.tier else { return Offset::ZERO };
        tier.droppable_end(!tier.tiering.downloads && !tier.waits_for_follower(now_ms)).min(state.high_watermark)
    }

    /// Returns the offset below which the bucket's records take the place of the disk's. They were compacted there, or
    /// they are damaged here and no other replica can repair them.
    fn superseded_end(&self, state: &PartitionState) -> Offset {
        let (Some(tier), Some(log)) = (&state.tier, &state.log) else { return Offset::ZERO };
        let damage = log.damage().filter(|damage| !damage.is_cut() && state.integrity.alone);
        let damaged_end = damage.map(|damage| damage.to.min(tier.droppable_end(true)));
        let damaged_end = damaged_end.filter(|end| damage.is_some_and(|damage| *end > damage.from));
        let end = tier.obsolete_end().max(damaged_end.unwrap_or_default()).min(state.high_watermark);
        if tier.tiering.downloads { Offset::ZERO } else { end }
    }

    /// Drops the records that are due, as far as the bucket was just seen to have them. Waits for the disk.
    pub(crate) fn release(&self, confirmed_end: Offset, now_ms: i64) -> io::Result<()> {
        self.raise_local_start(|state| Some(self.superseded_end(state).min(confirmed_end)))?;
        match self.apply_local_retention(now_ms, confirmed_end)? {
            0 => {}
            bytes => logging::debug!(partition = ?self, bytes, "dropped segments that the bucket has"),
        }
        Ok(())
    }

    /// Notes the first offset that the bucket was found to lack, or that it lacks none.
    pub(crate) fn note_unconfirmed(&self, offset: Option<Offset>) {
        self.state.lock().tier.iter_mut().for_each(|tier| tier.unconfirmed_at = offset);
    }

    /// Whether this replica has found that the bucket lacks some of its records.
    pub fn has_last_copy(&self) -> bool {
        self.state.lock().tier.as_ref().is_some_and(|tier| tier.unconfirmed_at.is_some())
    }

    pub(crate) fn note_copy_problem(&self, problem: Option<String>) {
        if let Some(tier) = &mut self.state.lock().tier {
            tier.copy_problem = problem;
        }
    }

    /// Returns `None` while the log is not ready for older records. Waits for the disk.
    pub(crate) fn begin_prefix(&self, offsets: Range<Offset>) -> io::Result<Option<PrefixWriter>> {
        self.update(|state, actions| {
            let Some(log) = state.log.as_mut().filter(|log| log.log_start() == offsets.end) else { return Ok(None) };
            let writer = log.begin_prefix(offsets.start, state.high_watermark);
            actions.flush = log.has_unsynced_segments();
            writer
        })
    }

    /// Returns whether the log now begins with `prefix`. Waits for the disk.
    pub(crate) fn prepend(&self, prefix: Prefix) -> io::Result<bool> {
        self.update(|state, _| match (&state.tier, &mut state.log) {
            (Some(_), Some(log)) => log.prepend(prefix),
            _ => Ok(false),
        })
    }

    /// Returns the offsets whose records this disk has, and which are committed and decided.
    pub fn held_offsets(&self) -> Vec<Range<Offset>> {
        let state = self.state.lock();
        let log = state.log.as_ref().filter(|log| !log.is_offline() && self.holds_the_buckets_history(&state));
        let Some(log) = log else { return Vec::new() };
        let (start, end) = (log.log_start(), log.last_stable(state.high_watermark));
        let (from, to) = log.damage().filter(|damage| !damage.is_cut()).map_or((end, end), |it| (it.from, it.to));
        [start..from.min(end), to.max(start)..end].into_iter().filter(|range| !range.is_empty()).collect()
    }

    /// Returns the lowest offset of the leader's disk that this follower would not copy after its restart, if that is
    /// known. Also tells whether the restart is only a shortcut.
    pub(crate) fn skipped_by_restart(&self) -> (Option<Offset>, bool) {
        match self.state.lock().tier.as_ref().map(|tier| tier.restart) {
            Some(Restart::Shortcut) => (Some(Offset::ZERO), true),
            Some(Restart::Needed(leader_start)) if leader_start > Offset::ZERO => (Some(leader_start), false),
            _ => (None, false),
        }
    }

    /// Whether no unclean election can have given this log's offsets to other records.
    fn holds_the_buckets_history(&self, state: &PartitionState) -> bool {
        let (Some(tier), Some(log)) = (&state.tier, &state.log) else { return false };
        let is_older = |unclean| log.latest_epoch().is_none_or(|(last, _)| last < unclean);
        !tier.differs_from(log, state.in_sync, state.unclean_epoch)
            && (state.in_sync || !state.unclean_epoch.is_some_and(is_older))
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
        let readers = self.state.lock().log.as_ref().map(|log| (log.upload_source(), log.aborted()));
        let Some((source, aborted)) = readers.filter(|_| is_held && !offsets.is_empty()) else { return Ok(None) };
        let built = upload::build_again(&source, &aborted, id, offsets.clone(), bytes_max);
        if built.as_ref().is_err_and(ReadError::suggests_damage) {
            self.suspect_range(offsets);
        }
        built.map(Some)
    }

    /// Returns the producers at the tiered end `end`, or `None` if there are none. Reads the disk.
    pub fn producers_at_tiered_end(&self, end: Offset) -> Result<Option<EndState>, ReadError> {
        let readers =
            self.state.lock().log.as_ref().map(|log| (log.upload_source(), log.aborted(), log.config().clone()));
        let (source, aborted, config) = readers.ok_or_else(|| io::Error::other("the log is closed"))?;
        upload::state_again(&source, &aborted, end, &config)
    }

    /// Returns `None` while another caller has paused the steps, and if the partition is not tiered.
    pub fn pause_bucket_steps(&self) -> Option<BucketStepsPause> {
        let mut state = self.state.lock();
        let tier = state.tier.as_mut().filter(|tier| tier.pause.strong_count() == 0)?;
        let token = Arc::new(());
        tier.pause = Arc::downgrade(&token);
        Some(BucketStepsPause { _token: token })
    }
}
