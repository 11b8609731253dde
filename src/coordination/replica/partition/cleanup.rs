//! Removes old records: on request, by retention, and by compaction. Each waits for the disk mostly without the lock.
//!
//! For DeleteRecords the leader moves its log start, and followers take it over with their next fetch. The caller may
//! wait until no live broker holds the deleted records. The start of a tiered partition is committed through Raft
//! first.

use super::Partition;
use super::state::PartitionState;
use crate::error::PartitionError;
use highwater_ids::*;
use highwater_log::partition::compaction::Pace;
use highwater_log::partition::compaction::error::CompactionError;
use highwater_log::partition::compaction::plan::Dirtiness;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::group_partition::is_internal;
use highwater_platform::bugs::{self, Bug};
use highwater_platform::simulated;
use std::io;

/// A new coordinator reads its whole log, so the segments of internal topics may roll from this size on.
const INTERNAL_SEGMENT_BYTES_MIN: u64 = 1 << 20;

impl Partition {
    /// Hides all records below `offset`, which is at most the high watermark. Returns the new log start.
    pub fn delete_records(&self, offset: Offset) -> Result<Offset, PartitionError> {
        self.delete(Some(offset), LeaderEpoch::NONE)
    }

    /// Like [`delete_records`](Partition::delete_records), but only in `epoch`. `None` stands for the high watermark.
    pub(crate) fn delete(&self, offset: Option<Offset>, epoch: LeaderEpoch) -> Result<Offset, PartitionError> {
        let checked = deletable(&self.state.lock(), offset, epoch)?;
        if self.change_tier(|tier| tier.raise_start(checked)) {
            return Ok(checked);
        }
        let rising = {
            let guard = self.state.lock();
            guard.hosted_log()?.pending_log_start(deletable(&guard, offset, epoch)?)
        };
        // This waits for the disk, so the lock is not held. An error occurs again below.
        let _ = rising.note();
        self.update(|state, actions| {
            let offset = deletable(state, offset, epoch)?;
            if let Some(tier) = &mut state.tier {
                // The topic has become tiered since the check above.
                tier.raise_start(offset);
                actions.tier = true;
                return Ok(offset);
            }
            let log = state.log.as_mut().ok_or(PartitionError::NotHosted)?;
            log.advance_log_start(offset).map_err(|e| PartitionError::Storage(e.to_string()))?;
            let start = log.log_start();
            // Parked fetches of followers are answered with the new start.
            actions.high_watermark = true;
            // Damaged records may be among the deleted ones.
            state.update_gauge_flags(actions);
            Ok(start)
        })
    }

    /// Returns the lowest log start among this leader and the followers on live brokers. No replica that could lead
    /// next has a record below it.
    pub(crate) fn low_watermark(&self) -> Result<Offset, PartitionError> {
        let image = self.node.image.load();
        let guard = self.state.lock();
        let (log, leader) = guard.leading(LeaderEpoch::NONE)?;
        let alive = leader.followers().filter(|follower| image.is_alive(follower.broker));
        let committed = guard.tier.as_ref().map(|tier| tier.deleted_end());
        Ok(alive.map(|follower| follower.log_start).chain(committed).fold(log.log_start(), Offset::min))
    }

    /// Removes expired segments and returns the bytes freed. The leader of a tiered partition then has the topic's
    /// retention applied to the bucket too.
    pub(crate) fn apply_retention(&self, now_ms: i64) -> io::Result<u64> {
        self.finish_late_purge();
        self.change_tier(|tier| tier.ask_for_retention());
        self.apply_local_retention(now_ms, Offset::ZERO)
    }

    /// No segment of a tiered partition leaves the disk before the bucket is seen to have it. The caller has just seen
    /// the records below `confirmed_end` there. Further segments that are due are noted for such a look.
    pub(super) fn apply_local_retention(&self, now_ms: i64, confirmed_end: Offset) -> io::Result<u64> {
        let upper = |state: &PartitionState| match (&state.tier, state.watermarks.high()) {
            (Some(_), high) if bugs::is(Bug::DropBeforeUpload) => high,
            (Some(tier), high) => tier.droppable_end(high, now_ms).min(confirmed_end.max(tier.deleted_end())),
            // A mirror follows its source's log start instead, so that it never lacks a record that the source has.
            (None, high) if state.is_read_only_mirror() => state.log.as_ref().map_or(high, PartitionLog::log_start),
            // A follower that began later than its leader would copy those records again.
            (None, high) if state.role.is_follower() && self.node.image.load().has_ended_tiering(self.id) => {
                state.role.leader_log().map_or(Offset::ZERO, |leader| leader.start.min(high))
            }
            (None, high) => high,
        };
        if let Some(reader) = self.with_log(PartitionLog::reader) {
            reader.load_segment_times();
        }
        let due = {
            let guard = self.state.lock();
            guard.online_log().map_or(Ok(None), |log| log.log_start_after_retention(now_ms, upper(&guard)))?
        };
        if let Some(start) = due {
            // An error occurs again below, where it is handled.
            let _ = start.note();
        }
        self.update(|state, actions| {
            let upper = upper(state);
            let Some(log) = state.log.as_mut().filter(|log| !log.is_offline()) else { return Ok(0) };
            let start = log.log_start();
            let freed = log.apply_retention(now_ms, upper)?;
            assert!(log.log_start() <= start.max(upper), "retention removes no record that must stay");
            actions.flush = log.has_unsynced_segments();
            actions.tier = state.tiered().map_or(Ok(false), |(tier, copy)| tier.note_expired(copy, now_ms))?;
            // Damaged records may be among the removed ones.
            state.update_gauge_flags(actions);
            Ok(freed)
        })
    }

    /// Returns the offset below which these limits would delete the records on the disk. Waits for the disk.
    pub fn expired_end(&self, retention_ms: i64, retention_bytes: i64, now_ms: i64) -> Option<Offset> {
        self.with_log(PartitionLog::reader)?.load_segment_times();
        self.with_log(|log| log.expired_end(retention_ms, retention_bytes, now_ms, log.log_end()))?.ok()
    }

    /// Returns the offset below which compaction may have removed tombstones and markers.
    pub fn removed_tombstones_end(&self) -> Offset {
        self.with_log(|log| log.compaction().removed_tombstones_end).unwrap_or(Offset::ZERO)
    }

    /// Returns how dirty the log is, if it is due for compaction. Waits for the disk.
    pub(crate) fn compaction_due(&self, now_ms: i64) -> Result<Option<Dirtiness>, CompactionError> {
        // A pass could remove the tombstones of values that are still to be copied.
        if self.missing_head().is_some() {
            return Ok(None);
        }
        if is_internal(&self.topic)
            && let Some(log) = &mut self.state.lock().log
        {
            log.end_dominant_segment(INTERNAL_SEGMENT_BYTES_MIN);
        }
        // Retention rolls the segments of quiet logs, but by itself it comes too seldom for a short max.compaction.lag.ms.
        if self.with_log(|log| log.must_roll_for_compaction(now_ms)) == Some(true) {
            self.apply_retention(now_ms)?;
        }
        let (compactable, config, needed_from) = {
            let state = self.state.lock();
            let Some(log) = &state.log else { return Ok(None) };
            let Some(compactable) = log.compactable(state.watermarks.high()) else { return Ok(None) };
            (compactable, log.config().clone(), tombstones_needed_from(&state, log))
        };
        let dirtiness = compactable.dirtiness(now_ms)?;
        let is_due = dirtiness.is_due(&config) || compactable.has_expired_tombstones(now_ms, needed_from)?;
        Ok(is_due.then_some(dirtiness))
    }

    /// Runs one pass over the log. `map_bytes_max` is the memory for its keys. Waits for the disk. At most one pass of a
    /// partition may be under way.
    pub(crate) fn compact(&self, now_ms: i64, map_bytes_max: usize, pace: Pace<'_>) -> Result<(), CompactionError> {
        let outcome = self.run_pass(now_ms, map_bytes_max, pace);
        if let Err(CompactionError::Damaged(damage)) = &outcome {
            // Only suspected, because the log may have begun anew while the pass read it.
            self.suspect(damage.from);
        }
        outcome
    }

    fn run_pass(&self, now_ms: i64, map_bytes_max: usize, pace: Pace<'_>) -> Result<(), CompactionError> {
        let (compactable, tombstones_needed_from, clean_end) = {
            let state = self.state.lock();
            let Some(log) = state.log.as_ref() else { return Ok(()) };
            let Some(compactable) = log.compactable(state.watermarks.high()) else { return Ok(()) };
            (compactable, tombstones_needed_from(&state, log), log.compaction().clean_end)
        };
        simulated::let_others_run();
        let pass = compactable.begin_pass(now_ms, map_bytes_max, tombstones_needed_from, pace)?;
        let Some(mut pass) = pass else { return Ok(()) };
        while let Some(rewritten) = pass.rewrite_next(pace)? {
            simulated::let_others_run();
            let is_swapped =
                self.update(|state, _| state.log.as_mut().map_or(Ok(false), |log| log.swap_compacted(rewritten)))?;
            if !is_swapped {
                return Err(CompactionError::Outdated);
            }
            simulated::let_others_run();
        }
        simulated::let_others_run();
        self.update(|state, actions| {
            // The index lags one pass behind, because a read under way may hold records that this pass removed.
            if let Some(log) = state.log.as_mut() {
                log.forget_aborted_below(clean_end.min(log.compaction().clean_end));
            }
            // Parked fetches of followers look at the partition again, and learn which tombstones may go now.
            actions.high_watermark = true;
        });
        let _no_fetcher = self.node.compacted.send(self.id);
        Ok(())
    }
}

/// Returns the offset below which no replica needs tombstones any more, as far as this replica knows.
fn tombstones_needed_from(state: &PartitionState, log: &PartitionLog) -> Offset {
    let as_leader = state.role.leader().map(|leader| leader.compacted_everywhere(log.compaction().clean_end));
    state.watermarks.tombstones_needed_from().max(as_leader.unwrap_or(Offset::ZERO))
}

/// The offset up to which the leader may delete. `None` asks for everything below the high watermark.
pub(super) fn deletable(
    state: &PartitionState,
    offset: Option<Offset>,
    epoch: LeaderEpoch,
) -> Result<Offset, PartitionError> {
    let log = state.hosted_log()?;
    // The client has named no epoch, so it only needs to look for the leader again.
    let leader = state.role.leading(epoch).map_err(|_| PartitionError::NotLeader(state.role.hint()))?;
    let end = state.watermarks.high();
    // Right after an election the high watermark may be below the one that clients were told of before.
    if !leader.knows_high_watermark() && offset.is_none_or(|offset| offset > end) {
        return Err(PartitionError::OffsetNotAvailable);
    }
    match offset.unwrap_or(end) {
        offset if offset > end => Err(PartitionError::OutOfRange { asked: offset, start: log.log_start(), end }),
        offset => Ok(offset),
    }
}

#[cfg(test)]
mod compaction_tests;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{batch, image, three};
    use crate::watcher::Watcher;
    use futures::FutureExt;
    use highwater_config::topic::Durability;

    #[tokio::test]
    async fn records_are_gone_once_every_live_replica_starts_behind_them() {
        let [one, two, three] = three(Durability::PageCache);
        one.partition.append(&batch(&["a"]), 1).unwrap();
        one.partition.append(&batch(&["b"]), 1).unwrap();
        two.catch_up(&one).await;
        three.catch_up(&one).await;
        let watcher = Watcher::of_deletion();
        one.partition.watch(&watcher, 7);
        assert_eq!(one.partition.delete(None, LeaderEpoch::NONE).unwrap(), Offset(2));
        assert_eq!(one.partition.low_watermark().unwrap(), Offset(0));
        // The first fetch brings the new start, the second one tells the leader so.
        two.fetch(&one).await.unwrap();
        assert!(watcher.marked().now_or_never().is_none(), "no follower has reported a new log start yet");
        two.fetch(&one).await.unwrap();
        assert_eq!(watcher.take(), [7]);
        assert_eq!(one.partition.low_watermark().unwrap(), Offset(0), "broker 3 still has the records");

        let mut without_3 = image(1, &[1, 2], 0, 1, None);
        without_3.brokers.get_mut(&BrokerId(3)).unwrap().fenced = true;
        one.show(&without_3);
        assert_eq!(one.partition.low_watermark().unwrap(), Offset(2), "a dead broker is not waited for");
        assert!(matches!(two.partition.low_watermark(), Err(PartitionError::NotLeader(_))));
    }

    #[tokio::test]
    async fn a_new_leader_deletes_nothing_above_what_it_knows_to_be_replicated() {
        let [one, two, three] = three(Durability::PageCache);
        one.partition.append(&batch(&["a"]), 1).unwrap();
        two.fetch(&one).await.unwrap();
        assert_eq!((two.end(), two.partition.status().high_watermark), (1, Offset(0)));
        let next = image(2, &[2, 3], 1, 1, None);
        two.show(&next);
        three.show(&next);
        for deleted in [two.partition.delete_records(Offset(1)), two.partition.delete(None, LeaderEpoch::NONE)] {
            assert!(matches!(deleted, Err(PartitionError::OffsetNotAvailable)), "{deleted:?}");
        }
        three.catch_up(&two).await;
        assert_eq!(two.partition.delete_records(Offset(1)).unwrap(), Offset(1));
        assert!(matches!(two.partition.delete_records(Offset(2)), Err(PartitionError::OutOfRange { .. })));
    }

    #[tokio::test]
    async fn a_follower_joins_the_isr_only_without_the_deleted_records() {
        let [mut one, two, three] = three(Durability::PageCache);
        one.partition.append(&batch(&["a"]), 1).unwrap();
        two.catch_up(&one).await;
        three.catch_up(&one).await;
        two.fetch(&one).await.unwrap();
        one.show(&image(1, &[1, 2], 0, 1, None));
        assert_eq!(one.partition.delete(None, LeaderEpoch::NONE).unwrap(), Offset(1));
        three.fetch(&one).await.unwrap();
        assert!(one.proposals.recv().now_or_never().is_none(), "broker 3 still has the deleted record");
        assert_eq!(three.partition.status().log_start, Offset(1));
        three.fetch(&one).await.unwrap();
        assert!(one.proposals.recv().now_or_never().is_some());
    }
}
