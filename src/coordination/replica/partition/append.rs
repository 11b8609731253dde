//! A produce on the leader: the checks, the append to the log, and the wait for the acknowledgement.
//!
//! `flush` syncs the records to the disk, and `read` notes how far the followers have got. Both may raise the high
//! watermark, which releases the waiting reply (`Watermarks::apply`).

use super::Partition;
use super::state::PartitionState;
use super::state::actions::{AppendedRecords, PendingActions};
use crate::error::{MirrorRefusal, PartitionError};
use crate::leader::pace::Pace;
use crate::request::{AppendOutcome, TransactionGuard};
use highwater_ids::*;
use highwater_log::config::WritePath;
use highwater_log::error::AppendError;
use highwater_log::partition::log::PartitionLog;
use highwater_platform::bugs::{self, Bug};
use highwater_platform::clock;
use highwater_records::validate::ValidBatches;
use highwater_tier::partition::visible_start;

impl Partition {
    /// Appends as leader. `acks`: 0, 1 or −1 (all). Never awaits.
    pub fn append(&self, records: &ValidBatches, acks: i16) -> Result<AppendOutcome, PartitionError> {
        self.append_in(records, acks, LeaderEpoch::NONE)
    }

    /// As [`Partition::append`], but only in this leader epoch; −1: not checked.
    pub fn append_in(
        &self,
        records: &ValidBatches,
        acks: i16,
        epoch: LeaderEpoch,
    ) -> Result<AppendOutcome, PartitionError> {
        self.check_not_truncating()?;
        self.update(|state, actions| state.append(records, acks, epoch, Origin::Plain, actions))
    }

    /// Whether a producer should wait before it appends here (`pacing.rs`).
    pub fn is_ahead_of_replicas(&self) -> bool {
        let now = clock::now();
        self.check_not_truncating().is_ok()
            && self.state.lock().role.leader().is_some_and(|it| it.pace(now) > Pace::Good)
    }
}

/// The kind of an append.
#[derive(Clone, Copy)]
pub(super) enum Origin {
    /// Records outside of any transaction.
    Plain,
    Transaction(TransactionGuard),
    /// Markers are not paced: they are small, and consumers wait for them.
    Marker,
}

impl Origin {
    /// Finds a gap at the start of a transaction. The log lets a producer that it does not know begin anywhere.
    fn check_first_sequence(self, records: &ValidBatches, log: &PartitionLog) -> Result<(), AppendError> {
        let (Origin::Transaction(guard), Some(first)) = (self, records.headers().next()) else { return Ok(()) };
        let (producer, given) = (first.producer_id, first.base_sequence);
        if guard.begins_at_zero && given > 0 && !log.knows_producer(producer) {
            return Err(AppendError::OutOfOrderSequence { producer, given, expected: 0 });
        }
        Ok(())
    }

    /// Whether all records of a transaction among `records` have a verification that still holds.
    fn is_verified(self, records: &ValidBatches, log: &PartitionLog, epoch: LeaderEpoch) -> bool {
        records.headers().filter(|header| header.is_transactional() && !header.is_control()).all(|header| {
            let Origin::Transaction(guard) = self else { return false };
            guard.producer == (header.producer_id, header.producer_epoch)
                && guard.leader_epoch == epoch
                && !log.has_marker_since(header.producer_id, guard.log_end)
        })
    }
}

impl PartitionState {
    pub(super) fn append(
        &mut self,
        records: &ValidBatches,
        acks: i16,
        epoch: LeaderEpoch,
        origin: Origin,
        actions: &mut PendingActions,
    ) -> Result<AppendOutcome, PartitionError> {
        let (now, now_ms) = (clock::now(), clock::wall_ms());
        let hint = self.role.hint();
        let log = self.log.as_mut().ok_or(PartitionError::NotHosted)?;
        let Some(leader) = self.role.leader_mut() else {
            return Err(self.refusals.not_leader(records, hint, now));
        };
        if epoch != LeaderEpoch::NONE && epoch != leader.epoch() {
            return Err(PartitionError::FencedEpoch(hint));
        }
        if let Some(Err(refusal)) = self.mirror.as_ref().map(|rules| rules.admit(records)) {
            if refusal == MirrorRefusal::BeingPromoted {
                // The producer's later batches must not overtake this one once the promotion is done.
                self.refusals.not_leader(records, hint, now);
            }
            return Err(refusal.into());
        }
        if !origin.is_verified(records, log, leader.epoch()) {
            return Err(PartitionError::TransactionEnded);
        }
        // A batch must not overtake an earlier one of its producer that was refused just now (`state/refusals.rs`).
        self.refusals.admit(records, |producer| log.knows_producer(producer), hint, now)?;
        let outcome = if acks == -1 && !leader.has_min_isr() {
            Err(PartitionError::NotEnoughReplicas)
        } else if leader.pace(now) == Pace::TooFarBehind && !matches!(origin, Origin::Marker) {
            // An earlier flush may have failed temporarily, and without an append nothing else would queue another.
            actions.flush = self.flushing.is_needed_for(log, log.log_end());
            Err(PartitionError::ReplicasBehind)
        } else {
            log.set_write_path(self.flushing.write_path_of_leader(acks));
            let checked = origin.check_first_sequence(records, log);
            checked.and_then(|()| log.append_as_leader(records, leader.epoch(), now_ms)).map_err(PartitionError::from)
        };
        let appended = self.refusals.judge(records, outcome, hint, now)?;
        let log_start = visible_start(&self.tier, log, self.watermarks.high());
        if !appended.duplicate {
            assert!(appended.base_offset >= self.watermarks.high(), "new records get no committed offset");
            assert_eq!(appended.end_offset, log.log_end(), "new records end the log");
            let effects = leader.on_append(self.flushing.ends(log), records.bytes.len(), now);
            actions.data = true;
            actions.appended = (!matches!(origin, Origin::Marker)).then(|| AppendedRecords {
                bytes: records.bytes.len() as u64,
                records: appended.record_count(),
                at_ms: now_ms,
            });
            actions.needs_tick = leader.needs_tick();
            self.watermarks.apply(effects, actions);
        }
        actions.flush = self.flushing.is_due_after_append(log, appended.base_offset);
        if self.flushing.write_path_of_leader(acks) == WritePath::Deferred && !appended.duplicate {
            actions.flush = false;
            self.flushing.put_off();
        }
        actions.needs_tick |= self.flushing.keep_limits(log, now_ms, actions);
        let waits = acks == -1 && !bugs::is(Bug::AckBeforeIsr);
        let wait = if waits { self.watermarks.wait_for(appended.end_offset) } else { None };
        Ok(AppendOutcome { appended, log_start, wait })
    }
}

#[cfg(test)]
mod tests;
