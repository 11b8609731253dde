//! Transactions on the leader: verified appends, markers, and the producers of the partition.
//!
//! ```text
//! transaction_guard ─→ the coordinator confirms the transaction ─→ append_transactional
//!                   └─ a marker meanwhile ─→ the append is refused: nobody would end the transaction that it opens
//! ```

use super::Partition;
use super::append::Origin;
use super::state::PartitionState;
use super::state::actions::PendingActions;
use crate::error::PartitionError;
use crate::request::{AppendOutcome, TransactionGuard};
use highwater_ids::*;
use highwater_log::error::AppendError;
use highwater_log::partition::append::Appended;
use highwater_log::partition::transactions::types::{ProducerState, TransactionMarker};
use highwater_platform::clock;
use highwater_records::control::{Marker, Outcome, marker_batch};
use highwater_records::validate::ValidBatches;

impl Partition {
    /// Begins a transactional append. The guard must be taken before the coordinator is asked.
    pub fn transaction_guard(
        &self,
        producer: ProducerId,
        epoch: ProducerEpoch,
    ) -> Result<TransactionGuard, PartitionError> {
        self.check_not_truncating()?;
        let state = self.state.lock();
        let (log, leader) = state.leading(LeaderEpoch::NONE)?;
        check_no_lost_marker(&state, producer)?;
        let known = log.producer_state(producer);
        if let Some(current) = known.map(|known| known.epoch).filter(|current| *current > epoch) {
            return Err(AppendError::InvalidProducerEpoch { producer, given: epoch, current }.into());
        }
        Ok(TransactionGuard {
            is_open: known.is_some_and(|known| known.epoch == epoch && known.transaction_start.is_some()),
            begins_at_zero: false,
            producer: (producer, epoch),
            leader_epoch: leader.epoch(),
            log_end: log.log_end(),
        })
    }

    /// As [`Partition::append_in`], for batches of a transaction. Unless the guard found the transaction open, its
    /// coordinator must have confirmed it since.
    pub fn append_transactional(
        &self,
        records: &ValidBatches,
        acks: i16,
        epoch: LeaderEpoch,
        guard: TransactionGuard,
    ) -> Result<AppendOutcome, PartitionError> {
        self.check_not_truncating()?;
        self.update(|state, actions| state.append(records, acks, epoch, Origin::Transaction(guard), actions))
    }

    /// Notes batches that could not be verified and will be sent again, so that later ones do not overtake them.
    pub fn note_unverified(&self, records: &ValidBatches) {
        if self.check_not_truncating().is_ok() {
            let state = &mut *self.state.lock();
            state.refusals.not_leader(records, state.role.hint(), clock::now());
        }
    }

    /// Ends a producer's transaction, with acks=all. A marker may be repeated, and may find no transaction open
    /// (KAFKA-19999). `epoch` −1 is not checked.
    pub fn append_marker(
        &self,
        marker: &TransactionMarker,
        epoch: LeaderEpoch,
    ) -> Result<AppendOutcome, PartitionError> {
        self.check_not_truncating()?;
        self.update(|state, actions| {
            check_no_lost_marker(state, marker.producer)?;
            append_marker(state, marker, epoch, actions)
        })
    }

    /// Aborts a transaction without its coordinator. Returns `None` if that very transaction is not open any more.
    /// `epoch` is the leader epoch in which it was seen.
    pub fn abort_transaction(
        &self,
        seen: &ProducerState,
        epoch: LeaderEpoch,
    ) -> Result<Option<AppendOutcome>, PartitionError> {
        self.end_transaction(seen, Outcome::Abort, epoch)
    }

    /// As [`Partition::abort_transaction`], with either outcome.
    pub(crate) fn end_transaction(
        &self,
        seen: &ProducerState,
        outcome: Outcome,
        epoch: LeaderEpoch,
    ) -> Result<Option<AppendOutcome>, PartitionError> {
        self.check_not_truncating()?;
        self.update(|state, actions| {
            let is_same = |now: &ProducerState| {
                now.transaction_start.is_some() && now.transaction_start == seen.transaction_start
            };
            let Some(now) = state.leading(epoch)?.0.producer_state(seen.id).filter(is_same) else { return Ok(None) };
            let marker = TransactionMarker {
                producer: now.id,
                producer_epoch: now.epoch,
                outcome,
                coordinator_epoch: now.coordinator_epoch,
                has_new_epoch: false,
                decision: None,
            };
            append_marker(state, &marker, epoch, actions).map(Some)
        })
    }

    /// Returns the producers that the log remembers, by id. Followers answer too.
    pub fn producers(&self) -> Result<Vec<ProducerState>, PartitionError> {
        self.check_not_truncating()?;
        let mut producers = self.state.lock().hosted_log()?.producer_states();
        producers.sort_unstable_by_key(|producer| producer.id);
        Ok(producers)
    }

    /// Returns the leader epoch, and the producers with an open transaction. Only the leader answers. A mirror has none
    /// of this cluster's: its source ends them, and an abort here would take one of the source's offsets.
    pub fn open_transactions(&self) -> Result<(LeaderEpoch, Vec<ProducerState>), PartitionError> {
        self.check_not_truncating()?;
        let state = self.state.lock();
        let (log, leader) = state.leading(LeaderEpoch::NONE)?;
        let open = if state.is_read_only_mirror() { Vec::new() } else { log.open_transactions().collect() };
        Ok((leader.epoch(), open))
    }
}

/// Makes a producer and its coordinator retry until the leader has ended the producer's uploaded transaction. The next
/// transaction would otherwise share one marker with it, and one of the two would get the other's outcome.
fn check_no_lost_marker(state: &PartitionState, producer: ProducerId) -> Result<(), PartitionError> {
    let Some(tier) = &state.tier else { return Ok(()) };
    let (log, _) = state.leading(LeaderEpoch::NONE)?;
    match tier.has_lost_marker(log, producer) {
        true => {
            Err(PartitionError::Storage("the outcome of the producer's last transaction is still in the bucket".into()))
        }
        false => Ok(()),
    }
}

fn append_marker(
    state: &mut PartitionState,
    marker: &TransactionMarker,
    epoch: LeaderEpoch,
    actions: &mut PendingActions,
) -> Result<AppendOutcome, PartitionError> {
    let (log, leader) = state.leading(epoch)?;
    let (log_start, high_watermark) = (log.log_start(), state.watermarks.high());
    // A mirror holds only the source's markers. The coordinator of this one must still be able to finish.
    if let Some(end) = state.is_read_only_mirror().then_some(high_watermark).or_else(|| log.end_of_earlier_copy(marker))
    {
        if end > high_watermark && !leader.has_min_isr() {
            return Err(PartitionError::NotEnoughReplicas);
        }
        // An earlier flush may have failed temporarily, and nothing else would queue another.
        actions.flush = state.flushing.is_needed_for(log, end);
        let appended = Appended { base_offset: end, end_offset: end, log_append_time_ms: -1, duplicate: true };
        return Ok(AppendOutcome { appended, log_start, wait: state.watermarks.wait_for(end) });
    }
    // An unknown producer has no records here, so no reader waits for this marker. It still needs an entry, which
    // fences its late batches and markers.
    log.admit_producer(marker.producer)?;
    let content = Marker { outcome: marker.outcome, coordinator_epoch: marker.coordinator_epoch };
    let batch = marker_batch(marker.producer, marker.producer_epoch, content, clock::wall_ms());
    let batch = batch.and_then(ValidBatches::from_broker).map_err(AppendError::from)?;
    if let Some(log) = &state.log {
        state.flushing.expect_aborts(log, &batch);
    }
    let outcome = state.append(&batch, -1, epoch, Origin::Marker, actions)?;
    if let Some(log) = &mut state.log {
        log.note_marker(marker);
        log.forget_replicated_markers(state.watermarks.high());
    }
    Ok(outcome)
}
