//! This replica's copy of the uploaded records: when it leaves the disk, when it comes back, and when the whole log
//! begins again at the tiered end.

use super::steps::CopyStep;
use super::{LocalCopy, Restart, TierState};
use highwater_ids::*;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::history::Position;
use highwater_metadata::image::Image;
use highwater_metadata::image::tier_notes::Ending;
use highwater_metadata::image::tiers::TieredPartition;
use std::io;
use std::ops::Range;

impl TierState {
    /// Returns the next step that needs both the bucket and the disk.
    pub fn next_copy_step(
        &mut self,
        copy: LocalCopy<'_>,
        trusts_bucket: impl Fn() -> bool,
        now_ms: i64,
    ) -> Option<CopyStep> {
        let step = self.plan_copy_step(copy, trusts_bucket, now_ms);
        if step.is_none() {
            (self.copy_problem, self.unconfirmed_at) = (None, None);
        }
        step
    }

    fn plan_copy_step(&self, copy: LocalCopy<'_>, trusts_bucket: impl Fn() -> bool, now_ms: i64) -> Option<CopyStep> {
        let log = Some(copy.log).filter(|log| !log.is_offline())?;
        let (entry, log_start) = (self.readable(log)?, log.log_start());
        let unseen = self.unseen_for_fill.clone().unwrap_or_default();
        let offsets = log_start.max(entry.start)..unseen.end.min(entry.end());
        if !unseen.is_empty() && !offsets.is_empty() && self.ending.is_none() && trusts_bucket() {
            return Some(CopyStep::Release { entry, offsets, is_deep: false, unconfirmed_at: self.unconfirmed_at });
        }
        if self.tiering.downloads {
            let is_due = entry.start < log_start && !self.is_ahead_of(log) && self.has_history_of(copy);
            let is_due = is_due && self.ending != Some(Ending::FindingStart);
            return is_due.then_some(CopyStep::Download { entry, log_start, bytes: log.config().segment_bytes });
        }
        let expired_end = self.expired_local_end.min(self.droppable_end(copy.high_watermark, now_ms));
        // A known fault is looked at until it is repaired, even if its records are no longer due.
        let fault_end = self.unconfirmed_at.map_or(Offset::ZERO, |offset| entry.end().min(offset + 1));
        let offsets = log_start.max(entry.start)..expired_end.max(self.superseded_end(copy)).max(fault_end);
        // One download of the records is enough to keep their last good copy on a disk. A follower leaves it to a
        // leader that has had those records in this epoch, and that stays.
        let leader_checks = copy.leader_first_start.is_some_and(|start| start <= offsets.start);
        (!offsets.is_empty() && trusts_bucket()).then(|| CopyStep::Release {
            entry,
            offsets,
            is_deep: !leader_checks || self.is_losing_replicas || self.unconfirmed_at.is_some(),
            unconfirmed_at: self.unconfirmed_at,
        })
    }

    /// Notes the first offset that the bucket was found to lack, or that it lacks none.
    pub fn note_unconfirmed(&mut self, offset: Option<Offset>) {
        self.unconfirmed_at = offset;
    }

    /// Whether a damaged follower may drop its records below `leader_start`. If not, it has the bucket checked for them.
    pub fn may_drop_for_fill(&mut self, log: &PartitionLog, leader_start: Offset) -> bool {
        let from = self.unseen_for_fill.take().unwrap_or_default().start.max(log.log_start()).max(self.deleted_end());
        // The end of tiering waits for this replica, and its bucket may be lost.
        self.unseen_for_fill = Some(from..leader_start).filter(|unseen| !unseen.is_empty() && self.ending.is_none());
        self.unseen_for_fill.is_none()
    }

    pub fn note_seen_for_fill(&mut self, end: Offset) {
        self.unseen_for_fill.iter_mut().for_each(|unseen| unseen.start = end);
    }

    pub fn unconfirmed_at(&self) -> Option<Offset> {
        self.unconfirmed_at
    }

    pub fn begin_trim(&mut self) {
        self.is_trim_due = false;
    }

    /// Returns the offset below which the disk's records are deleted.
    pub fn trim_target(&self, copy: LocalCopy<'_>) -> Offset {
        self.deleted_end().min(copy.high_watermark)
    }

    /// Returns the offset up to which local retention may remove the segments that the bucket is seen to have.
    pub fn droppable_end(&self, high_watermark: Offset, now_ms: i64) -> Offset {
        let keeps_uploaded = self.tiering.downloads || self.waits_for_follower(now_ms);
        high_watermark.min(if keeps_uploaded { self.deleted_end() } else { self.covered_end() })
    }

    /// Notes the segments that local retention has passed. Returns whether some wait for a look at the bucket.
    pub fn note_expired(&mut self, copy: LocalCopy<'_>, now_ms: i64) -> io::Result<bool> {
        let expired = copy.log.log_start_after_retention(now_ms, self.droppable_end(copy.high_watermark, now_ms))?;
        self.expired_local_end = expired.map_or(Offset::ZERO, |start| start.offset());
        Ok(self.expired_local_end > copy.log.log_start())
    }

    /// Returns the offset below which the bucket's records take the place of the disk's. They were compacted there, or
    /// they are damaged here and no other replica can repair them.
    pub fn superseded_end(&self, copy: LocalCopy<'_>) -> Offset {
        let damage = copy.log.damage().filter(|damage| !damage.is_cut() && copy.is_alone);
        let damaged_end = damage.and_then(|it| Some(it.to.min(self.covered_end())).filter(|end| *end > it.from));
        let end = self.obsolete_end().max(damaged_end.unwrap_or_default()).min(copy.high_watermark);
        if self.tiering.downloads { Offset::ZERO } else { end }
    }

    /// Returns the offsets whose records the disk has, and which are committed and decided. A log that has missed a
    /// fork counts only below `common_end`.
    pub fn held_offsets(&self, copy @ LocalCopy { log, .. }: LocalCopy<'_>, common_end: Offset) -> Vec<Range<Offset>> {
        // A log may differ from the bucket only above a fork, or above its high watermark.
        let is_unexplained =
            common_end.min(copy.high_watermark) >= self.tiered_end() && self.differs_from(copy, copy.is_in_sync);
        if log.is_offline() || is_unexplained {
            return Vec::new();
        }
        let (start, stable) = (log.log_start(), log.last_stable(copy.high_watermark));
        let end = if self.has_history_of(copy) { stable } else { stable.min(common_end) };
        let (from, to) = log.damage().filter(|damage| !damage.is_cut()).map_or((end, end), |it| (it.from, it.to));
        [start..from.min(end), to.max(start)..end].into_iter().filter(|range| !range.is_empty()).collect()
    }

    /// As [`TierState::held_offsets`], for a replica that is elected and does not lead yet. Nobody else closes the fork
    /// of its election, or raises its high watermark.
    pub fn held_by_elected(&self, copy: LocalCopy<'_>, image: &Image, partition: TopicPartition) -> Vec<Range<Offset>> {
        let offset = if self.is_ahead_of(copy.log) { copy.log.log_end() } else { copy.high_watermark };
        let epoch = copy.log.epoch_at(offset + -1).unwrap_or(LeaderEpoch::NONE);
        let end = image.continued(Position { partition, epoch, offset });
        self.held_offsets(LocalCopy { high_watermark: end, ..copy }, end)
    }

    /// Whether no unclean election can have given the log's offsets to other records.
    fn has_history_of(&self, copy: LocalCopy<'_>) -> bool {
        let in_sync = copy.is_in_sync;
        !self.differs_from(copy, in_sync) && (in_sync || !copy.has_missed_unclean_election)
    }

    /// Whether the disk may serve a consumer at `offset`.
    pub fn is_on_disk(&self, copy: LocalCopy<'_>, offset: Offset) -> bool {
        let is_unfit = || self.is_ahead_of(copy.log) || self.differs_from(copy, copy.is_in_sync);
        offset >= self.local_start(copy.log) && (copy.leader.is_some() || !is_unfit())
    }

    /// Returns whether a replica that was elected must first begin again at the tiered end, and notes that. The bucket
    /// wins, because consumers may have read it, and other replicas have dropped their copies.
    pub fn must_restart_to_lead(&mut self, copy: LocalCopy<'_>) -> bool {
        let must_restart = self.is_ahead_of(copy.log) || self.differs_from(copy, true) || self.has_missed_cut(copy.log);
        self.restart = if must_restart { Restart::Needed(Offset::ZERO) } else { Restart::No };
        must_restart
    }

    /// Returns whether a follower must begin again at the tiered end before it fetches, and notes that. Only the
    /// fetcher asks, so no response for the old log is on its way during the restart.
    pub fn must_restart_to_follow(&mut self, copy: LocalCopy<'_>, may_skip: impl Fn() -> bool) -> bool {
        let (log, has_records) = (copy.log, self.entry.is_some_and(|entry| entry.has_records()));
        let is_empty = log.log_start() == log.log_end();
        self.restart = match self.restart {
            Restart::No | Restart::Needed(Offset::ZERO) if self.has_missed_cut(log) => Restart::Needed(Offset::ZERO),
            // Retention has removed the records from the bucket too, so the leader's next response is another.
            Restart::Needed(start) if !has_records && self.obsolete_end() >= start => Restart::No,
            Restart::Needed(start) => Restart::Needed(start),
            _ if self.differs_from(copy, copy.is_in_sync) => Restart::Needed(Offset::ZERO),
            Restart::Declined => Restart::Declined,
            _ if self.tiering.downloads => Restart::No,
            _ if has_records && is_empty && self.is_ahead_of(log) && may_skip() => Restart::Shortcut,
            _ => Restart::No,
        };
        matches!(self.restart, Restart::Shortcut | Restart::Needed(_))
    }

    /// Has the log begin again at `leader_start` or later, because the leader's disk has no older records.
    pub fn require_restart(&mut self, leader_start: Offset) {
        self.restart = Restart::Needed(leader_start);
    }

    /// Lets an empty follower fetch from the leader, because the bucket has failed it.
    pub fn decline_shortcut(&mut self) {
        if self.restart == Restart::Shortcut {
            self.restart = Restart::Declined;
        }
    }

    /// Returns the lowest offset of the leader's disk that this follower would not copy after its restart, if that is
    /// known. Also tells whether the restart is only a shortcut.
    pub fn skipped_by_restart(&self) -> (Option<Offset>, bool) {
        match self.restart {
            Restart::Shortcut => (Some(Offset::ZERO), true),
            Restart::Needed(leader_start) if leader_start > Offset::ZERO => (Some(leader_start), false),
            _ => (None, false),
        }
    }

    /// Returns whether the log is still to begin again at `offset`.
    pub fn confirm_restart(&mut self, offset: Offset, may_skip: impl Fn() -> bool) -> bool {
        if self.restart == Restart::Shortcut && !may_skip() {
            self.restart = Restart::Declined;
        }
        matches!(self.restart, Restart::Shortcut | Restart::Needed(_))
            && self.entry.is_some_and(|now| now.covered_end() >= offset)
    }

    pub fn end_restart(&mut self) {
        self.restart = Restart::Declined;
    }

    /// Whether an empty log still begins behind objects that a reversal has given up. No leader epoch shows that.
    fn has_missed_cut(&self, log: &PartitionLog) -> bool {
        let is_empty = log.log_start() == log.log_end();
        self.is_copied_again && is_empty && self.entry.is_some_and(|entry| log.log_start() > entry.covered_end())
    }

    /// Whether the log ends below offsets that were uploaded or deleted.
    fn is_ahead_of(&self, log: &PartitionLog) -> bool {
        log.log_end() < self.covered_end()
    }

    /// Whether the log does not go on from the bucket: it holds other records, or has lost the producers.
    ///
    /// A replica in sync differs only after an unclean election. Without one, a wrong epoch is damage, and must not
    /// cost the records above the tiered end.
    fn differs_from(&self, LocalCopy { log, unclean_epoch, .. }: LocalCopy<'_>, in_sync: bool) -> bool {
        let Some(stored) = self.entry.filter(TieredPartition::has_records).and_then(|entry| entry.stored) else {
            return false;
        };
        if log.log_end() < stored.end {
            return false;
        }
        if log.log_end() == stored.end && stored.state.is_some() && log.has_lost_producers() {
            return true;
        }
        let holds_last = log.log_start() < stored.end;
        let own = log.epoch_at(if holds_last { Offset(stored.end.0 - 1) } else { log.log_start() });
        // A log that holds no records has nothing to compare.
        own.filter(|_| log.log_start() < log.log_end()).is_some_and(|own| {
            let differs = if holds_last { own != stored.last_epoch } else { own < stored.last_epoch };
            differs && (!in_sync || unclean_epoch.is_some_and(|unclean| unclean > own))
        })
    }
}
