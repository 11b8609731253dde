//! One idempotent producer in one log, and the rules for its next batch.

use crate::error::AppendError;
use crate::partition::transactions::types::ProducerState;
use highwater_ids::*;
use highwater_records::batch::{BatchHeader, sequence_after};
use highwater_records::control::Marker;

/// Batches remembered of each producer. Kafka's clients have at most five in flight, so no older one is sent again.
pub(crate) const BATCHES_REMEMBERED: usize = 5;

/// One batch of a producer, as the log holds it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SentBatch {
    pub first_sequence: i32,
    pub last_sequence: i32,
    pub base_offset: Offset,
    pub last_offset: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Producer {
    pub epoch: ProducerEpoch,
    /// The newest last; `batches[..count]` are in use, all of the current epoch.
    batches: [SentBatch; BATCHES_REMEMBERED],
    count: u8,
    /// When the producer last appended, in milliseconds by this node's clock. Its expiry counts from here.
    pub seen_ms: i64,
    /// Where the producer's open transaction began.
    pub open_transaction: Option<Offset>,
    /// The coordinator epoch of the producer's last marker; −1 if there was none.
    pub coordinator_epoch: i32,
    /// One past the newest decision of that coordinator whose marker this node appended as leader. Not in snapshots.
    pub decisions_end: Offset,
    /// One past the marker of that decision. Not in snapshots.
    pub decided_end: Offset,
    /// One past the last marker without a new epoch that this node appended as leader. Not in snapshots.
    pub markers_end: Offset,
    /// The offset of the last marker, or zero. Not in snapshots.
    pub last_marker: Offset,
}

impl Producer {
    pub(crate) fn new(epoch: ProducerEpoch, seen_ms: i64) -> Producer {
        Producer {
            epoch,
            batches: Default::default(),
            count: 0,
            seen_ms,
            open_transaction: None,
            coordinator_epoch: -1,
            decisions_end: Offset::ZERO,
            decided_end: Offset::ZERO,
            markers_end: Offset::ZERO,
            last_marker: Offset::ZERO,
        }
    }

    pub(crate) fn describe(&self, id: ProducerId) -> ProducerState {
        ProducerState {
            id,
            epoch: self.epoch,
            last_sequence: self.batches().last().map_or(-1, |batch| batch.last_sequence),
            last_timestamp_ms: self.seen_ms,
            coordinator_epoch: self.coordinator_epoch,
            transaction_start: self.open_transaction,
        }
    }

    pub(crate) fn batches(&self) -> &[SentBatch] {
        &self.batches[..usize::from(self.count)]
    }

    /// Returns the offset from which a replica must take in the producer's batches to arrive at this state.
    pub(super) fn first_offset(&self) -> Offset {
        let batch = self.batches().first().map(|batch| batch.base_offset);
        let marker = (self.coordinator_epoch >= 0).then_some(self.last_marker);
        [batch, marker, self.open_transaction].into_iter().flatten().min().unwrap_or(self.last_marker)
    }

    pub(super) fn last_offset(&self) -> Offset {
        self.batches().last().map_or(Offset::ZERO, |batch| batch.last_offset).max(self.last_marker)
    }

    /// An open transaction keeps its producer, because its end must find it. Transfers stay, because a step may be
    /// repeated after any time.
    pub(super) fn may_expire(&self, id: ProducerId) -> bool {
        self.open_transaction.is_none() && !id.is_of_transfer()
    }

    pub(crate) fn push(&mut self, batch: SentBatch) {
        let count = usize::from(self.count);
        if count == BATCHES_REMEMBERED {
            self.batches.rotate_left(1);
            self.batches[BATCHES_REMEMBERED - 1] = batch;
        } else {
            self.batches[count] = batch;
            self.count += 1;
        }
    }

    /// Takes in a batch that is in the log, without checking it.
    pub(super) fn remember(&mut self, header: &BatchHeader, marker: Option<Marker>, now_ms: i64) {
        if header.producer_epoch != self.epoch {
            self.epoch = header.producer_epoch;
            (self.batches, self.count) = (Default::default(), 0);
        }
        self.seen_ms = now_ms;
        if header.is_control() {
            (self.open_transaction, self.last_marker) = (None, header.base_offset);
            if let Some(marker) = marker.filter(|marker| marker.coordinator_epoch != self.coordinator_epoch) {
                self.coordinator_epoch = marker.coordinator_epoch;
                self.decisions_end = Offset::ZERO;
            }
            return;
        }
        // Compaction may have removed the marker of a batch that it has emptied.
        if header.is_transactional() && header.record_count > 0 && self.open_transaction.is_none() {
            self.open_transaction = Some(header.base_offset);
        }
        if !has_sequence(header) {
            return;
        }
        self.push(SentBatch {
            first_sequence: header.base_sequence,
            last_sequence: header.last_sequence(),
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
        });
    }

    /// Checks whether the leader may append this batch now. Returns the original if the batch is a duplicate.
    pub(super) fn check_sequence(&self, header: &BatchHeader) -> Result<Option<SentBatch>, AppendError> {
        let producer = header.producer_id;
        if header.producer_epoch < self.epoch {
            let (given, current) = (header.producer_epoch, self.epoch);
            return Err(AppendError::InvalidProducerEpoch { producer, given, current });
        }
        if !has_sequence(header) {
            return Ok(None);
        }
        let given = header.base_sequence;
        let newest = if header.producer_epoch == self.epoch { self.batches().last() } else { None };
        let Some(newest) = newest else {
            // A new epoch begins at 0; so does a producer of which only a transaction marker is known here.
            return if given == 0 {
                Ok(None)
            } else {
                Err(AppendError::OutOfOrderSequence { producer, given, expected: 0 })
            };
        };
        if producer.is_of_transfer() {
            // The sequence numbers the steps of a transfer, and may have gaps. A repeated step may have fewer records.
            return match given.wrapping_sub(newest.first_sequence) & i32::MAX {
                0 => Ok(Some(*newest)),
                ahead if ahead < i32::MAX / 2 => Ok(None),
                _ => Err(AppendError::OutOfOrderSequence { producer, given, expected: newest.first_sequence }),
            };
        }
        let last_sequence = header.last_sequence();
        if let Some(original) =
            self.batches().iter().find(|b| b.first_sequence == given && b.last_sequence == last_sequence)
        {
            // librdkafka takes the sequence of an unanswered batch again after it has aborted that batch's transaction.
            // An acknowledgement would drop the new records from a transaction that then commits.
            if header.is_transactional() && self.open_transaction.is_none_or(|first| original.base_offset < first) {
                return Err(AppendError::SequenceOfEndedTransaction { producer, given });
            }
            return Ok(Some(*original));
        }
        let expected = sequence_after(newest.last_sequence, 1);
        if given == expected { Ok(None) } else { Err(AppendError::OutOfOrderSequence { producer, given, expected }) }
    }

    /// Checks that the batch fits the producer's open transaction, and that no deposed coordinator sent the marker.
    pub(super) fn check_transaction(&self, header: &BatchHeader, marker: Option<Marker>) -> Result<(), AppendError> {
        let (producer, current) = (header.producer_id, self.coordinator_epoch);
        match (marker, self.open_transaction) {
            (Some(Marker { coordinator_epoch: given, .. }), _) if given < current => {
                Err(AppendError::CoordinatorFenced { producer, given, current })
            }
            // A transaction of an older epoch hangs. If this batch joined it, a commit would commit those records too.
            (None, Some(first_offset)) if !header.is_transactional() || header.producer_epoch != self.epoch => {
                Err(AppendError::OpenTransaction { producer, first_offset })
            }
            _ => Ok(()),
        }
    }
}

/// Markers have no sequence, nor have the offsets that a group's coordinator writes for a transaction.
pub(super) fn has_sequence(header: &BatchHeader) -> bool {
    !header.is_control() && header.base_sequence >= 0
}
