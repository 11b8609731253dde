//! The offsets that all replicas have reached, and the replies that wait for them.

use super::actions::PendingActions;
use super::parked::Parked;
use crate::error::PartitionError;
use crate::leader::Effects;
use crate::request::{HighWatermarkWait, ReadOutcome};
use highwater_ids::Offset;
use highwater_log::partition::log::PartitionLog;
use highwater_log::partition::reader::Chunk;
use highwater_wire::compaction::LeaderCompaction;
use std::time::Duration;

/// Invariants:
/// - log start ≤ high watermark ≤ log end. The log derives the last stable offset, which lies between the first two.
/// - A leader's high watermark never falls. A follower's falls only with the end of its log.
/// - A reply is released only once the high watermark has reached the end of its records.
pub(crate) struct Watermarks {
    high: Offset,
    /// Below this offset every replica is compacted, so no tombstone is needed there any more. Zero until a leader has
    /// heard from all of them.
    tombstones_needed_from: Offset,
    parked: Parked,
}

impl Watermarks {
    pub(super) fn new(known: Offset, log: &PartitionLog) -> Watermarks {
        let high = known.clamp(log.log_start(), log.log_end());
        Watermarks { high, tombstones_needed_from: Offset::ZERO, parked: Parked::default() }
    }

    pub(crate) fn high(&self) -> Offset {
        self.high
    }
    pub(crate) fn tombstones_needed_from(&self) -> Offset {
        self.tombstones_needed_from
    }

    /// Parks an acks=all reply until the high watermark reaches `end`. Returns `None` if it has.
    pub(crate) fn wait_for(&mut self, end: Offset) -> Option<HighWatermarkWait> {
        (end > self.high).then(|| HighWatermarkWait(self.parked.park(end)))
    }

    pub(super) fn has_waiting_replies(&self) -> bool {
        self.parked.first_required().is_some()
    }

    pub(crate) fn note_synced(&mut self, durable_end: Offset, took: Duration) {
        self.parked.note_synced(durable_end, took);
    }

    /// Applies the leader's decisions: a new high watermark releases the replies that wait for it.
    pub(crate) fn apply(&mut self, effects: Effects, actions: &mut PendingActions) {
        if let Some(high) = effects.high_watermark {
            assert!(high >= self.high, "the high watermark of a leader never falls");
            (self.high, actions.high_watermark) = (high, true);
            self.parked.release(high, &mut actions.released);
            assert!(self.parked.first_required().is_none_or(|end| end > high), "no committed record's reply waits");
        }
        if effects.fail_parked {
            self.fail_parked(|| PartitionError::NotEnoughReplicasAfterAppend, actions);
        }
        actions.follower_start |= effects.follower_start;
        if effects.propose.is_some() {
            actions.propose = effects.propose;
        }
    }

    pub(crate) fn fail_parked(&mut self, error: impl Fn() -> PartitionError, actions: &mut PendingActions) {
        actions.failed.extend(self.parked.take_all().into_iter().map(|reply| (reply, error())));
    }

    /// Takes over a leader's high watermark, as far as the log reaches. Returns whether this one has risen.
    pub(crate) fn follow(&mut self, of_leader: Offset, log: &PartitionLog) -> bool {
        let high = of_leader.min(log.log_end()).max(self.high).max(log.log_start());
        high > std::mem::replace(&mut self.high, high)
    }

    /// Moves the high watermark into a log that was cut, emptied, or given its leader's start.
    pub(crate) fn fit(&mut self, log: &PartitionLog) {
        self.high = self.high.clamp(log.log_start(), log.log_end());
    }

    /// Notes that all replicas are compacted up to `end`. Returns whether that is further than before.
    pub(crate) fn note_compacted(&mut self, end: Offset) -> bool {
        let before = self.tombstones_needed_from;
        self.tombstones_needed_from = before.max(end);
        end > before
    }

    /// Called when this replica begins to lead. After an unclean election, offsets above its end get other records.
    pub(crate) fn begin_epoch(&mut self, log: &PartitionLog) {
        // A disk error may have stopped a cut half way, before the high watermark was lowered.
        self.fit(log);
        self.tombstones_needed_from = self.tombstones_needed_from.min(log.log_end());
    }

    /// Returns the response to a read, still without records.
    pub(crate) fn outcome(&self, log: &PartitionLog) -> ReadOutcome {
        let (start, high, end) = (log.log_start(), self.high, log.log_end());
        assert!(start <= high && high <= end, "log start {start} ≤ high watermark {high} ≤ log end {end}");
        ReadOutcome {
            chunk: Chunk::default(),
            high_watermark: high,
            last_stable: log.last_stable(high),
            log_start: start,
            diverging: None,
            preferred: None,
            held_until: None,
            compaction: LeaderCompaction::default(),
        }
    }
}
