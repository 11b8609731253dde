//! Questions about offsets: by time, by leader epoch, and by size.

use super::Partition;
use super::read::reader::unreadable;
use super::tier_read::{BucketPart, BucketSearch};
use crate::error::PartitionError;
use crate::request::{FoundOffset, OffsetSpec};
use highwater_ids::*;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::history::{Continuity, Position};
use highwater_metadata::levels::Feature;
use highwater_tier::partition::visible_start;

impl Partition {
    /// Returns the timestamp of the newest records, if it can be read. May read from the disk.
    pub fn recent_timestamp_ms(&self) -> Option<i64> {
        self.with_log(PartitionLog::reader)?.recent_timestamp_ms().ok()?
    }

    /// Finds an offset. Only the leader answers. May wait for the disk and for the bucket.
    pub fn find_offset(
        &self,
        spec: OffsetSpec,
        read_committed: bool,
        current_leader_epoch: LeaderEpoch,
    ) -> Result<Option<FoundOffset>, PartitionError> {
        let local = self.find_local_offset(spec, read_committed, current_leader_epoch)?;
        self.bucket_search(spec, local)?.map_or(Ok(local), |search| search.run_blocking())
    }

    /// As [`Partition::find_offset`], without the bucket. [`Partition::bucket_search`] goes on from the result.
    pub fn find_local_offset(
        &self,
        spec: OffsetSpec,
        read_committed: bool,
        current_leader_epoch: LeaderEpoch,
    ) -> Result<Option<FoundOffset>, PartitionError> {
        let (reader, upper, knows) = {
            let guard = self.state.lock();
            let (log, leader) = guard.leading(current_leader_epoch)?;
            let high_watermark = guard.watermarks.high();
            let upper = if read_committed { log.last_stable(high_watermark) } else { high_watermark };
            let found = |offset, epoch| Ok(Some(FoundOffset { offset, timestamp_ms: -1, epoch }));
            // Only the bucket knows the epochs below the local start.
            let at = |offset| match offset < log.log_start() {
                true => found(offset, LeaderEpoch::NONE),
                false => found(offset, log.epoch_at(offset).unwrap_or(leader.epoch())),
            };
            // The stored high watermark of a new leader may lie below a start that its predecessor has told.
            let start_max = if leader.knows_high_watermark() { high_watermark } else { log.log_end() };
            let (tier, start) = (guard.tier.as_deref(), visible_start(&guard.tier, log, start_max));
            match spec {
                OffsetSpec::Latest if !leader.knows_high_watermark() => return Err(PartitionError::OffsetNotAvailable),
                OffsetSpec::Latest => return found(upper, leader.epoch()),
                OffsetSpec::Earliest => return at(start),
                OffsetSpec::EarliestLocal => {
                    return at(tier.map_or(start, |tier| tier.local_start(log).min(start_max)));
                }
                OffsetSpec::LatestTiered => {
                    let stored = tier.and_then(|tier| tier.readable(log)?.stored);
                    return stored.map_or(Ok(None), |stored| found(Offset(stored.end.0 - 1), stored.last_epoch));
                }
                OffsetSpec::EarliestPendingUpload => return tier.map_or(Ok(None), |it| at(it.tiered_end().max(start))),
                OffsetSpec::MaxTimestamp | OffsetSpec::AtTime(_) => {}
            }
            (log.reader(), upper, leader.knows_high_watermark())
        };
        let found = match spec {
            OffsetSpec::AtTime(timestamp_ms) => reader.offset_for_time(timestamp_ms, upper),
            _ => reader.max_timestamp(upper),
        };
        match found.map_err(unreadable)? {
            Some((offset, timestamp_ms)) => {
                let guard = self.state.lock();
                let epoch = guard.log.as_ref().and_then(|log| log.epoch_at(offset)).unwrap_or(guard.role.epoch());
                Ok(Some(FoundOffset { offset, timestamp_ms, epoch }))
            }
            // The record may exist above the high watermark, which this new leader does not fully know yet.
            None if !knows => Err(PartitionError::OffsetNotAvailable),
            None => Ok(None),
        }
    }

    /// Returns the rest of a search by time, if the bucket has records below the local start. `local` is the result of
    /// [`Partition::find_local_offset`]. The disk is searched first, so no record can slip from it to the bucket unseen.
    pub fn bucket_search(
        &self,
        spec: OffsetSpec,
        local: Option<FoundOffset>,
    ) -> Result<Option<BucketSearch>, PartitionError> {
        if !matches!(spec, OffsetSpec::AtTime(_) | OffsetSpec::MaxTimestamp) {
            return Ok(None);
        }
        let state = self.state.lock();
        Ok(BucketPart::of(&state, &self.node, self.id)?.map(|part| part.search(spec, local, state.watermarks.high())))
    }

    /// Returns when the first record at or after `offset` that consumers may read was written, or `None` if there is no
    /// such record. Markers and aborted records do not count. The time is that of the record's batch. Only the leader
    /// answers. May read headers from disk.
    pub fn time_at(&self, offset: Offset) -> Result<Option<i64>, PartitionError> {
        let bucket = {
            let guard = self.state.lock();
            guard.leading(LeaderEpoch::NONE)?;
            BucketPart::of(&guard, &self.node, self.id)?
        };
        if let Some(time_ms) = bucket.map_or(Ok(None), |bucket| bucket.time_at(offset))? {
            return Ok(Some(time_ms));
        }
        let (reader, aborted, upper) = {
            let guard = self.state.lock();
            let (log, _) = guard.leading(LeaderEpoch::NONE)?;
            (log.reader(), log.aborted(), guard.watermarks.high())
        };
        reader.time_at(offset, upper, aborted.matcher()).map_err(unreadable)
    }

    /// Answers OffsetForLeaderEpoch with the largest epoch ≤ `epoch` and its end offset; `None` if unknown.
    pub fn end_of_epoch(
        &self,
        current_leader_epoch: LeaderEpoch,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, PartitionError> {
        let guard = self.state.lock();
        let (log, _) = guard.leading(current_leader_epoch)?;
        let below_floor = guard.mirror.as_ref().and_then(|rules| {
            let end = rules.end_of_source_epoch(log, epoch)?;
            let Some(common_end) = rules.common_end_after(log, epoch) else { return Some(end) };
            // The common end is 0 in a partition that is copied again in full. Its fork has the true one.
            let forks = self.node.image.load().forks(self.id);
            let later = forks.into_iter().filter(|fork| fork.epoch > epoch).filter_map(|fork| fork.offset);
            Some(later.chain((common_end > Offset::ZERO).then_some(common_end)).min().unwrap_or(common_end))
        });
        Ok(below_floor.map(|end| (epoch, end)).or_else(|| {
            let ((found, offset), image) = (log.end_of_epoch(epoch)?, self.node.image.load());
            // The log knows no epochs below its local start, but the image knows the forks there.
            let is_in_bucket = guard.tier.is_some() && offset <= log.log_start() && image.allows(Feature::Forks);
            match is_in_bucket.then(|| image.continuity(Position { partition: self.id, epoch, offset })) {
                Some(Continuity::PartsAt(end)) => Some((found, end)),
                _ => Some((found, offset)),
            }
        }))
    }

    /// Returns the last epoch of this log before `epoch`, and its end, if this node leads in `leader_epoch`.
    pub fn end_before_epoch(&self, leader_epoch: LeaderEpoch, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let guard = self.state.lock();
        let (log, _) = guard.leading(leader_epoch).ok()?;
        let before = LeaderEpoch(epoch.0 - 1);
        Some(log.end_of_epoch(before).unwrap_or((before, log.log_end())))
    }

    /// Returns about how many bytes a replica that ends at `end` still has to fetch. `None` while the log cannot tell.
    pub fn bytes_from(&self, end: Offset) -> Option<u64> {
        self.with_log(PartitionLog::reader)?.bytes_from(end).ok()
    }
}
