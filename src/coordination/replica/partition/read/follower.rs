//! Decides the response to a follower's fetch.
//!
//! That fetch is also an acknowledgement: it shows how far the follower's log is durable, and may raise the high
//! watermark. So the follower's log is compared with this one first.

use super::Planned;
use super::reader::{PartitionReader, Source};
use crate::error::PartitionError;
use crate::leader::FollowerFetch;
use crate::partition::Partition;
use crate::partition::nearby::in_range;
use crate::partition::state::actions::PendingActions;
use crate::partition::state::{PartitionState, epoch_before};
use crate::request::{FollowerState, ReadOutcome, ReadRequest};
use crate::truncation;
use highwater_ids::*;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::image::Image;
use highwater_platform::bugs::{self, Bug};
use highwater_platform::clock;
use highwater_wire::compaction::LeaderCompaction;
use std::time::Instant;

impl Partition {
    /// Plans a follower's read, which ends at the end of the log, and notes the follower's progress.
    pub(super) fn plan_follower_read(
        &self,
        request: &ReadRequest,
        follower: &FollowerState,
    ) -> Result<Planned, PartitionError> {
        let (now, image) = (clock::now(), self.node.image.load());
        let (offset, epoch) = (request.offset, request.current_leader_epoch);
        let fetch = FollowerFetch {
            broker: follower.broker,
            broker_epoch: follower.broker_epoch,
            end: offset,
            log_start: follower.log_start,
            clean_end: follower.compaction.clean_end,
        };
        self.update(|state, actions| {
            let log = admit(state, &image, epoch, follower)?;
            if let Some(diverging) = divergence(log, offset, follower) {
                return Ok((ReadOutcome { diverging: Some(diverging), ..state.watermarks.outcome(log) }, None));
            }
            if belongs_to_bucket(state, offset, follower) {
                let local_start = log.log_start();
                if let Some(tier) = &mut state.tier {
                    tier.begin_wait_for_follower(clock::wall_ms());
                    tier.note_stranded(follower.broker, !follower.fills);
                }
                return Err(PartitionError::MovedToBucket { local_start });
            }
            in_range(offset, log)?;
            if self.must_copy_again(state, &image, &fetch, follower) {
                let diverging = Some((follower.last_fetched_epoch, log.log_start()));
                let compaction = LeaderCompaction { must_restart: true, ..LeaderCompaction::default() };
                return Ok((ReadOutcome { diverging, compaction, ..state.watermarks.outcome(log) }, None));
            }

            self.note_progress(state, &image, fetch, now, actions);

            if let Some(damage) = state.log.as_ref().and_then(PartitionLog::damage) {
                state.integrity.on_follower_fetch(damage, follower.broker, offset, follower.fills);
            }
            if follower.empties
                && let Some(log) = &state.log
                && !state.integrity.lets_empty(log, follower.broker, actions)
            {
                return Err(PartitionError::Storage("this copy is not known to be intact".to_string()));
            }
            // The read ends before damaged records, because the follower would ack them. An error here does not undo
            // the follower's progress.
            let log = state.hosted_log()?;
            let upper = state.integrity.read_end(log, offset, log.log_end())?;
            assert!(upper <= log.log_end(), "a follower reads only records of this log");
            let reader = (offset < upper).then(|| {
                let joined_bytes_max = (!follower.fills).then(|| log.config().segment_bytes as usize);
                PartitionReader { source: Source::FollowerLog { log: log.reader(), joined_bytes_max }, upper, epoch }
            });
            Ok((
                ReadOutcome { compaction: compaction_news(state, log, offset), ..state.watermarks.outcome(log) },
                reader,
            ))
        })
    }

    /// Whether the follower may hold keys whose tombstones this log has removed, or would leave out records.
    fn must_copy_again(
        &self,
        state: &PartitionState,
        image: &Image,
        fetch: &FollowerFetch,
        follower: &FollowerState,
    ) -> bool {
        let (Some(log), Some(leader)) = (&state.log, state.role.leader()) else { return false };
        let is_eligible = image.partition(self.id).is_some_and(|view| view.elr.contains(&follower.broker));
        let removed_end = log.compaction().removed_tombstones_end;
        // An empty log has no epoch to compare. After a fork, the offsets that it has deleted may name new records.
        let may_be_forked = state.role.unclean_epoch().is_some() && state.tier.is_none() && !follower.fills;
        let leaves_out = may_be_forked && leader.is_empty_above(fetch, log.log_start());
        !is_eligible
            && (leaves_out || leader.has_missed_deletions(fetch, follower.compaction.deletions_end, removed_end))
    }

    /// Takes the fetch as an acknowledgement, which may change the high watermark and the ISR.
    fn note_progress(
        &self,
        state: &mut PartitionState,
        image: &Image,
        fetch: FollowerFetch,
        now: Instant,
        actions: &mut PendingActions,
    ) {
        state.tier.iter_mut().for_each(|tier| tier.note_stranded(fetch.broker, false));
        let peers = self.peers(state, image);
        let (Some(log), Some(leader)) = (&state.log, state.role.leader_mut()) else { return };
        state.flushing.note_fetch(leader, fetch.broker);
        // A local start rises all the time and deletes nothing, so a follower whose last record was compared by its
        // epoch need not have heard of the newest one.
        let start = log.log_start();
        let required_start = if state.tier.is_some() && fetch.end > start { Offset::ZERO } else { start };
        if leader.counts(&fetch, required_start, now) {
            state.watermarks.apply(leader.on_follower_fetch(fetch, now, &peers), actions);
        }
        // The other followers hear of this as they hear of a new high watermark.
        let compacted_end = leader.compacted_everywhere(log.compaction().clean_end);
        actions.high_watermark |= state.watermarks.note_compacted(compacted_end);
    }
}

/// Returns the log if this broker leads in `epoch`, and if the follower is a replica with a current registration.
fn admit<'a>(
    state: &'a PartitionState,
    image: &Image,
    epoch: LeaderEpoch,
    follower: &FollowerState,
) -> Result<&'a PartitionLog, PartitionError> {
    let (log, leader) = state.leading(epoch)?;
    // Without an epoch, a delayed fetch from an older leadership would count as progress in this one.
    if epoch == LeaderEpoch::NONE {
        return Err(PartitionError::FencedEpoch(state.role.hint()));
    }
    let is_current = image.brokers.get(&follower.broker).is_some_and(|known| follower.broker_epoch >= known.epoch);
    if is_current && leader.is_replica(follower.broker) { Ok(log) } else { Err(PartitionError::UnknownReplica) }
}

/// Returns the epoch and the offset to which the follower must truncate, if its log differs from this one.
fn divergence(log: &PartitionLog, offset: Offset, follower: &FollowerState) -> Option<(LeaderEpoch, Offset)> {
    // A follower that fills at our end has a longer log. We never sent it those records in this epoch, so report a
    // divergence and let it truncate.
    let is_longer = follower.fills && offset == log.log_end();
    truncation::diverging(log, offset, follower.last_fetched_epoch)
        .filter(|_| !bugs::is(Bug::NoTruncation))
        .or_else(|| is_longer.then(|| (epoch_before(log, offset).max(LeaderEpoch(0)), offset)))
}

/// Whether the follower must begin again at the end of the bucket, instead of fetching from `offset`.
fn belongs_to_bucket(state: &PartitionState, offset: Offset, follower: &FollowerState) -> bool {
    let (Some(tier), Some(log), Some(leader)) = (&state.tier, &state.log, state.role.leader()) else { return false };
    // A follower in sync agrees with this log below the high watermark.
    let is_trusted = follower.fills || leader.is_in_isr(follower.broker);
    tier.sends_to_bucket(log, offset, if is_trusted { LeaderEpoch::NONE } else { follower.last_fetched_epoch })
}

/// Returns the facts about compaction and producers for a follower that fetches from `offset`.
fn compaction_news(state: &PartitionState, log: &PartitionLog, offset: Offset) -> LeaderCompaction {
    let producers_start = log.producers_start(state.watermarks.high());
    let own = log.compaction();
    LeaderCompaction {
        producers_start: if offset < producers_start { producers_start } else { Offset::ZERO },
        deletions_end: own.deletions_end,
        removed_tombstones_end: own.removed_tombstones_end,
        tombstones_needed_from: state.watermarks.tombstones_needed_from(),
        ..LeaderCompaction::default()
    }
}
