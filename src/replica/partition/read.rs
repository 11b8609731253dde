//! Reads of consumers and followers. A read is planned under the lock, and its records are read without it.
//!
//! A follower's fetch is also its acknowledgement: it shows how far the follower's log is durable, and may raise the
//! high watermark.

use super::Partition;
use super::nearby::{in_range, readable};
use super::state::actions::PendingActions;
use super::state::epoch_before;
use super::state::tier::TierState;
use super::tier_read::BucketPart;
use crate::context::NodePeers;
use crate::error::PartitionError;
use crate::leader::{Effects, FollowerFetch};
use crate::request::{FollowerState, ReadOutcome, ReadRequest};
use crate::{throttle, truncation};
use highwater_ids::*;
use highwater_log::error::ReadError;
use highwater_log::partition::reader::LogReader;
use highwater_log::partition::transactions::reader::AbortedReader;
use highwater_platform::bugs::{self, Bug};
use highwater_platform::clock;
use highwater_platform::disk::Reach;
use highwater_wire::compaction::LeaderCompaction;
use std::time::Instant;

/// The part of a read that is decided under the lock.
struct Planned {
    outcome: ReadOutcome,
    reader: Option<LogReader>,
    upper: Offset,
    /// Set for a read_committed consumer.
    aborted: Option<AbortedReader>,
    /// Set if a consumer reads below the local start.
    bucket: Option<BucketPart>,
    /// A follower's read may span segments up to this size, so that its own segments do not grow beyond the topic's.
    joined_bytes_max: usize,
}

impl Planned {
    fn without_records(outcome: ReadOutcome) -> Planned {
        Planned { outcome, reader: None, upper: Offset::ZERO, aborted: None, bucket: None, joined_bytes_max: 0 }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadKind {
    /// Returns every batch, because the reader checks that none is missing.
    AsStored,
    Fetch,
    LateFetch,
}

impl Partition {
    /// Reads records and waits for the disk. A follower's read also records its progress, which may move the high
    /// watermark.
    pub fn read(&self, request: &ReadRequest) -> Result<ReadOutcome, PartitionError> {
        self.read_within(Reach::Disk, request)
    }

    /// Like [`Partition::read`]. Within [`Reach::PageCache`] the chunk ends before the first record that only the disk
    /// has.
    pub fn read_within(&self, reach: Reach, request: &ReadRequest) -> Result<ReadOutcome, PartitionError> {
        self.read_by(reach, request, ReadKind::AsStored)
    }

    /// Reads for a Fetch request, within the page cache. A consumer gets no empty batches while records follow.
    pub fn read_for_fetch(&self, request: &ReadRequest) -> Result<ReadOutcome, PartitionError> {
        self.read_by(Reach::PageCache, request, ReadKind::Fetch)
    }

    /// Repeats a [`Partition::read_for_fetch`], and waits for the disk. That first read recorded the follower's
    /// progress. This one does not, because the follower may have got further since.
    pub fn read_late(&self, request: &ReadRequest) -> Result<ReadOutcome, PartitionError> {
        self.read_by(Reach::Disk, request, ReadKind::LateFetch)
    }

    /// Returns an answer without records that names the replica from which a consumer should read. `None` means that it
    /// should read here. `near` are the live brokers near the consumer.
    pub fn redirect(&self, request: &ReadRequest, near: &[BrokerId]) -> Option<ReadOutcome> {
        if near.is_empty() || near.contains(&self.node.broker) {
            return None;
        }
        self.check_not_truncating().ok()?;
        let guard = self.state.lock();
        // The read itself reports errors.
        let (log, leader) = guard.leading(request.current_leader_epoch).ok()?;
        // A follower may still have records that were compacted in the bucket, but it would send the consumer back.
        if guard.tier.as_ref().is_some_and(|tier| request.offset < tier.obsolete_end()) {
            return None;
        }
        let preferred = leader.nearest(near, request.offset)?;
        Some(ReadOutcome { preferred: Some(preferred), ..guard.consumer_outcome(log) })
    }

    fn read_by(&self, reach: Reach, request: &ReadRequest, kind: ReadKind) -> Result<ReadOutcome, PartitionError> {
        self.check_not_truncating()?;
        let Planned { mut outcome, reader, upper, aborted, bucket, joined_bytes_max } = match &request.follower {
            Some(follower) => self.plan_follower_read(request, follower, kind != ReadKind::LateFetch)?,
            None => self.plan_read(request)?,
        };
        if let Some(bucket) = bucket {
            let may_wait = kind == ReadKind::AsStored && reach == Reach::Disk;
            let me = self.me.clone();
            let wake = move || {
                if let Some(partition) = me.upgrade() {
                    partition.perform(PendingActions { from_bucket: true, ..PendingActions::default() });
                }
            };
            return Ok(ReadOutcome { chunk: bucket.read(request, &outcome, (!may_wait).then_some(wake))?, ..outcome });
        }
        if request.follower.is_some_and(|follower| follower.refused) {
            self.suspect(request.offset);
        }
        let throttled = reader.is_some() && self.is_throttled(request);
        if throttled {
            outcome.held_until = self.held_until();
        }
        let reads = outcome.held_until.is_none() && (request.max_bytes > 0 || request.at_least_one);
        if let Some(reader) = reader.filter(|_| reads) {
            let (from, max_bytes) = (request.offset, request.max_bytes);
            let read = if joined_bytes_max > 0 {
                let first = reader.read_within(reach, from, max_bytes, upper, request.at_least_one);
                first.map(|first| reader.join_next_segments(reach, first, max_bytes.min(joined_bytes_max), upper))
            } else if kind == ReadKind::AsStored || request.follower.is_some() {
                reader.read_within(reach, from, max_bytes, upper, request.at_least_one)
            } else {
                reader.read_for_consumer(reach, from, max_bytes, upper, request.at_least_one)
            };
            let read = match &aborted {
                Some(aborted) => read.and_then(|chunk| aborted.add_to(chunk, reach)),
                None => read,
            };
            if read.as_ref().is_err_and(ReadError::suggests_damage) {
                self.suspect(request.offset);
            }
            if matches!(read, Err(ReadError::OutOfRange { .. })) && self.is_tiered() {
                // Local retention has removed the records since the plan, and the bucket has them.
                return self.read_by(reach, request, kind);
            }
            outcome.chunk = read.map_err(unreadable)?;
            #[cfg(test)]
            if let Some(after_read) = self.after_read.lock().take() {
                after_read();
            }
            if request.follower.is_some() {
                // The bytes were read without the lock. A leader that was deposed meanwhile may have read its
                // successor's records.
                self.state.lock().leading(request.current_leader_epoch)?;
            }
            if throttled {
                self.node.send_limit.lock().take(outcome.chunk.bytes.len());
            }
        }
        Ok(outcome)
    }

    fn is_throttled(&self, request: &ReadRequest) -> bool {
        let me = self.node.broker;
        let bound =
            |follower: FollowerState| throttle::is_throttled(&self.node.image.load(), self.id, follower.broker, me);
        request.follower.is_some_and(bound)
    }

    /// Returns when throttled replicas may be sent more; `None` means now.
    fn held_until(&self) -> Option<Instant> {
        let own = self.node.config.leader_throttled_rate;
        let rate = throttle::leader_rate(&self.node.image.load(), self.node.broker, own);
        self.node.send_limit.lock().wait(rate, clock::now())
    }

    /// Plans a consumer's read, which ends at the high watermark. With read_committed it ends at the last stable offset.
    fn plan_read(&self, request: &ReadRequest) -> Result<Planned, PartitionError> {
        let mut guard = self.state.lock();
        let elsewhere = guard.tiered().filter(|(tier, copy)| !tier.is_on_disk(*copy, request.offset));
        if let Some(start) = elsewhere.map(|(tier, copy)| tier.log_start(copy.log)) {
            let (log, _) = guard.leading(request.current_leader_epoch)?;
            let bucket = BucketPart::of(&guard, &self.node, self.id)?.filter(|_| request.offset >= start);
            let bucket =
                bucket.ok_or(PartitionError::OutOfRange { asked: request.offset, start, end: log.log_end() })?;
            return Ok(Planned { bucket: Some(bucket), ..Planned::without_records(guard.consumer_outcome(log)) });
        }
        let log = readable(&guard, request)?;
        let committed = if bugs::is(Bug::HighWatermarkJumps) { log.log_end() } else { guard.watermarks.high() };
        let is_isolated = request.read_committed && !bugs::is(Bug::UnstableReads);
        let visible = if is_isolated { log.last_stable(committed) } else { committed };
        let upper = guard.integrity.read_end(log, request.offset, visible)?;
        assert!(upper <= committed, "no consumer sees an offset above the high watermark");
        let reader = (request.offset < upper).then(|| log.reader().checking());
        let aborted = (request.read_committed && reader.is_some()).then(|| log.aborted());
        Ok(Planned { reader, upper, aborted, ..Planned::without_records(guard.consumer_outcome(log)) })
    }

    /// Plans a follower's read, which ends at the end of the log, and notes the follower's progress.
    fn plan_follower_read(
        &self,
        request: &ReadRequest,
        follower: &FollowerState,
        is_progress: bool,
    ) -> Result<Planned, PartitionError> {
        let now = clock::now();
        let image = self.node.image.load();
        self.update(|state, actions| {
            let (log, leader) = state.leading(request.current_leader_epoch)?;
            // Without an epoch, a delayed fetch from an older leadership would count as progress in this one.
            if request.current_leader_epoch == LeaderEpoch::NONE {
                return Err(PartitionError::FencedEpoch(state.role.hint()));
            }
            let registered = image.brokers.get(&follower.broker).map(|b| b.epoch);
            if !leader.is_replica(follower.broker) || registered.is_none_or(|epoch| follower.broker_epoch < epoch) {
                return Err(PartitionError::UnknownReplica);
            }
            let diverges = |diverging, compaction| {
                let outcome = ReadOutcome { diverging: Some(diverging), compaction, ..state.watermarks.outcome(log) };
                Ok(Planned::without_records(outcome))
            };
            let diverging = truncation::diverging(log, request.offset, follower.last_fetched_epoch);
            // A follower that fills at our end has a longer log. We never sent it those records in this epoch, so
            // report a divergence and let it truncate.
            let is_longer = follower.fills && request.offset == log.log_end();
            let at_end = || is_longer.then(|| (epoch_before(log, request.offset).max(LeaderEpoch(0)), request.offset));
            if let Some(diverging) = diverging.filter(|_| !bugs::is(Bug::NoTruncation)).or_else(at_end) {
                return diverges(diverging, LeaderCompaction::default());
            }
            if let Some(tier) = &state.tier {
                // A follower in sync agrees with this log below the high watermark.
                let is_trusted = follower.fills || leader.is_in_isr(follower.broker);
                let last_epoch = if is_trusted { LeaderEpoch::NONE } else { follower.last_fetched_epoch };
                if tier.sends_to_bucket(log, request.offset, last_epoch) {
                    let local_start = log.log_start();
                    state.tier.iter_mut().for_each(|tier| tier.begin_wait_for_follower(clock::wall_ms()));
                    return Err(PartitionError::MovedToBucket { local_start });
                }
            }
            in_range(request.offset, log)?;
            let fetch = FollowerFetch {
                broker: follower.broker,
                broker_epoch: follower.broker_epoch,
                end: request.offset,
                log_start: follower.log_start,
                clean_end: follower.compaction.clean_end,
            };
            let start = log.log_start();
            let own = log.compaction();
            let is_eligible = image.partition(self.id).is_some_and(|view| view.elr.contains(&follower.broker));
            let deletions_end = follower.compaction.deletions_end;
            if !is_eligible && leader.has_missed_deletions(&fetch, deletions_end, own.removed_tombstones_end) {
                let compaction = LeaderCompaction { must_restart: true, ..LeaderCompaction::default() };
                return diverges((follower.last_fetched_epoch, start), compaction);
            }
            // A local start rises all the time and deletes nothing, so a follower whose last record was compared by its
            // epoch need not have heard of the newest one.
            let required_start = if state.tier.is_some() && request.offset > start { Offset::ZERO } else { start };
            let leader = state.role.leader_mut().expect("checked above, under the same lock");
            let unconfirmed_at = state.tier.as_deref().and_then(TierState::unconfirmed_at);
            let peers = NodePeers { node: &self.node, image: &image, partition: self.id, unconfirmed_at };
            let counts = is_progress && leader.counts(&fetch, required_start, now);
            let effects = if counts { leader.on_follower_fetch(fetch, now, &peers) } else { Effects::default() };
            state.watermarks.apply(effects, actions);
            // The other followers hear of this as they hear of a new high watermark.
            actions.high_watermark |= state.watermarks.note_compacted(leader.compacted_everywhere(own.clean_end));
            let log = state.hosted_log()?;
            let compaction = LeaderCompaction {
                deletions_end: own.deletions_end,
                removed_tombstones_end: own.removed_tombstones_end,
                tombstones_needed_from: state.watermarks.tombstones_needed_from(),
                ..LeaderCompaction::default()
            };
            // The read ends before damaged records, because the follower would ack them. An error here does not undo
            // the follower's progress.
            let upper = state.integrity.read_end(log, request.offset, log.log_end())?;
            let reader = (request.offset < upper).then(|| log.reader());
            let joined_bytes_max = if follower.fills { 0 } else { log.config().segment_bytes as usize };
            let outcome = ReadOutcome { compaction, ..state.watermarks.outcome(log) };
            Ok(Planned { reader, upper, joined_bytes_max, ..Planned::without_records(outcome) })
        })
    }
}

pub(crate) fn unreadable(error: ReadError) -> PartitionError {
    match error {
        ReadError::OutOfRange { asked, start, end } => PartitionError::OutOfRange { asked, start, end },
        ReadError::Disk(_) | ReadError::Damaged(_) => PartitionError::Storage(error.to_string()),
    }
}

#[cfg(test)]
mod tests;
