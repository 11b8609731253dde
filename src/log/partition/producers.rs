//! The last batches of each idempotent producer. By them the leader recognises a retry as a duplicate and a gap as an
//! error (KIP-98, KIP-360). The state also holds the transactions of these producers.
//!
//! The state is a function of the log, and every replica builds it as it appends. Snapshots save reading the log from
//! its start, and a truncation rebuilds the state (replication.md, rule 18).

use super::transactions::aborted::AbortedIndex;
use super::transactions::types::{AbortedTransaction, ProducerState, TransactionMarker};
use super::transactions::unstable::{Ended, Unstable};
use crate::error::AppendError;
use highwater_ids::*;
use highwater_platform::bugs::{self, Bug};
use highwater_records::batch::{BatchHeader, sequence_after};
use highwater_records::control::{Marker, Outcome};
use highwater_telemetry::limits;
use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

/// Batches remembered of each producer. Kafka's clients have at most five in flight, so no older one is sent again.
pub(super) const BATCHES_REMEMBERED: usize = 5;
/// The highest value of `highwater.partition.producers.max`. It also bounds a state that is rebuilt from the log.
pub(super) const PRODUCERS_MAX: usize = 1_000_000;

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
    markers_end: Offset,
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
    fn remember(&mut self, header: &BatchHeader, marker: Option<Marker>, now_ms: i64) {
        if header.producer_epoch != self.epoch {
            self.epoch = header.producer_epoch;
            self.count = 0;
        }
        self.seen_ms = now_ms;
        if header.is_control() {
            self.open_transaction = None;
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
    fn check_sequence(&self, header: &BatchHeader) -> Result<Option<SentBatch>, AppendError> {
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
    fn check_transaction(&self, header: &BatchHeader, marker: Option<Marker>) -> Result<(), AppendError> {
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
fn has_sequence(header: &BatchHeader) -> bool {
    !header.is_control() && header.base_sequence >= 0
}

/// Producers as they will be once the batches of one append are in the log.
#[derive(Default)]
pub(crate) struct Staged(Vec<StagedBatch>);

struct StagedBatch {
    header: BatchHeader,
    marker: Option<Marker>,
    /// The batch's producer afterwards.
    producer: Producer,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Producers {
    producers: HashMap<ProducerId, Producer>,
    pub unstable: Unstable,
    /// `None` while no transaction was aborted. Readers share it, and a change copies it if one of them is reading.
    pub aborted: Option<Arc<AbortedIndex>>,
    /// Whether the log ever held a batch of a transaction.
    pub has_transactions: bool,
    /// The highest `markers_end` of the producers that were forgotten.
    forgotten_markers_end: Offset,
}

impl Producers {
    /// Checks a batch that the leader is about to append, with the offsets it would get. The batches in `staged` come
    /// before it. Returns the original if the batch is a duplicate.
    pub(crate) fn stage(
        &self,
        staged: &mut Staged,
        header: &BatchHeader,
        marker: Option<Marker>,
        now_ms: i64,
    ) -> Result<Option<SentBatch>, AppendError> {
        if !header.has_producer() {
            return Ok(None);
        }
        let before = staged.0.iter().rev().find(|batch| batch.header.producer_id == header.producer_id);
        let mut producer = match before.map(|batch| &batch.producer).or_else(|| self.producers.get(&header.producer_id))
        {
            Some(producer) => {
                if let Some(original) = producer.check_sequence(header)? {
                    return Ok(Some(original));
                }
                producer.check_transaction(header, marker)?;
                *producer
            }
            // As in Kafka, a producer without state may begin with any sequence: it was idle for long, or its earlier
            // records are gone. The caller has made sure that none of its earlier batches was refused a moment ago.
            None => Producer::new(header.producer_epoch, now_ms),
        };
        producer.remember(header, marker, now_ms);
        staged.0.push(StagedBatch { header: *header, marker, producer });
        Ok(None)
    }

    /// Refuses a batch that would open a transaction while half of `max` are open. Their producers cannot be forgotten.
    pub(crate) fn admit_transaction(&self, header: &BatchHeader, max: usize, log: &Path) -> Result<(), AppendError> {
        let (limit, producer) = (max / 2, header.producer_id);
        let is_full = header.is_transactional() && !header.is_control() && self.unstable.open.len() >= limit;
        if is_full && self.find(producer).is_none_or(|known| known.open_transaction.is_none()) {
            limits::PARTITION_PRODUCERS.note_refusal(format_args!(
                "producer {producer} waits, because {limit} transactions are open in {}",
                log.display()
            ));
            return Err(AppendError::TooManyTransactions { limit });
        }
        Ok(())
    }

    /// Above `max` producers, forgets those that were silent for longest, a tenth at a time.
    pub(crate) fn keep_within(&mut self, max: usize, log: &Path) {
        limits::PARTITION_PRODUCERS.note_usage(self.len(), max);
        if self.len() > max {
            let count = self.len() - max + max / 10;
            self.forget_longest_silent(count);
            limits::PARTITION_PRODUCERS.note_refusal(format_args!(
                "the {count} producers that were silent for longest in {} are forgotten",
                log.display()
            ));
        }
    }

    /// Remembers the staged batches, which are in the log now.
    pub(crate) fn commit(&mut self, staged: Staged) {
        for StagedBatch { header, marker, producer } in staged.0 {
            self.note_transaction(&header, marker);
            self.insert(header.producer_id, producer);
        }
    }

    /// Takes in a batch that is in the log, without checking it: a follower's, or one that was read back.
    /// `marker` is the content of a control batch.
    pub(crate) fn remember(&mut self, header: &BatchHeader, marker: Option<Marker>, now_ms: i64) {
        if bugs::is(Bug::ForgetProducerState) {
            return;
        }
        if !header.has_producer() {
            return;
        }
        self.note_transaction(header, marker);
        let known = self.find(header.producer_id).copied();
        let mut producer = known.unwrap_or_else(|| Producer::new(header.producer_epoch, now_ms));
        producer.remember(header, marker, now_ms);
        self.insert(header.producer_id, producer);
    }

    /// Notes the end of a transaction, if the batch is its marker. The producer must not have taken the batch in yet.
    fn note_transaction(&mut self, header: &BatchHeader, marker: Option<Marker>) {
        self.has_transactions |= header.is_transactional();
        let (producer, marker_offset) = (header.producer_id, header.base_offset);
        if header.is_control()
            && let Some(first_offset) = self.find(producer).and_then(|known| known.open_transaction)
        {
            self.unstable.open.remove(&(first_offset, producer));
            self.unstable.push_ended(Ended { first_offset, marker_offset });
            if marker.is_some_and(|marker| marker.outcome == Outcome::Abort) {
                let index = Arc::make_mut(self.aborted.get_or_insert_default());
                index.recent.push(AbortedTransaction { producer, first_offset, marker_offset });
            }
        }
    }

    /// Notes a marker that this node has appended as leader, and that ends at `end`.
    pub(crate) fn note_marker(&mut self, marker: &TransactionMarker, end: Offset) {
        let Some(producer) = self.producers.get_mut(&marker.producer) else { return };
        if let Some(decision) = marker.decision {
            producer.decisions_end = producer.decisions_end.max(Offset(decision.0.saturating_add(1)));
            producer.decided_end = end;
        }
        if !marker.has_new_epoch {
            producer.markers_end = end;
        }
    }

    /// Returns an offset above all of the producer's markers that were noted and had no new epoch.
    pub(crate) fn markers_end(&self, id: ProducerId) -> Offset {
        self.find(id).map_or(Offset::ZERO, |producer| producer.markers_end).max(self.forgotten_markers_end)
    }

    pub(crate) fn insert(&mut self, id: ProducerId, producer: Producer) {
        if self.producers.len() >= PRODUCERS_MAX && !self.producers.contains_key(&id) {
            self.forget_longest_silent(PRODUCERS_MAX / 10);
        }
        self.unstable.open.extend(producer.open_transaction.map(|first_offset| (first_offset, id)));
        self.producers.insert(id, producer);
    }

    /// Forgets producers silent for longer than `expiration_ms`, unless a transaction of theirs is open. Transfers
    /// stay, because a step may be repeated after any time.
    pub(crate) fn expire(&mut self, now_ms: i64, expiration_ms: i64) {
        if expiration_ms > 0 {
            let expired = self.producers.extract_if(|id, p| {
                p.open_transaction.is_none() && now_ms.saturating_sub(p.seen_ms) > expiration_ms && !id.is_of_transfer()
            });
            self.forgotten_markers_end =
                expired.map(|(_, p)| p.markers_end).fold(self.forgotten_markers_end, Offset::max);
        }
    }

    /// Forgets the producers that were silent for longest. Those with an open transaction stay, because its end must
    /// find them. Transfers go last.
    pub(crate) fn forget_longest_silent(&mut self, count: usize) {
        let mut silent: Vec<(bool, i64, ProducerId)> = self
            .producers
            .iter()
            .filter(|(_, p)| p.open_transaction.is_none())
            .map(|(id, p)| (id.is_of_transfer(), p.seen_ms, *id))
            .collect();
        silent.sort_unstable();
        for (_, _, id) in silent.into_iter().take(count) {
            self.forgotten_markers_end = self.markers_end(id);
            self.producers.remove(&id);
        }
    }

    /// Returns the last offset of each producer's newest batch.
    pub(crate) fn last_offsets(&self) -> impl Iterator<Item = Offset> {
        self.producers.values().filter_map(|producer| producer.batches().last()).map(|batch| batch.last_offset)
    }

    /// Whether this log remembers anything of the producer.
    pub(crate) fn knows(&self, id: ProducerId) -> bool {
        self.producers.contains_key(&id)
    }

    pub(crate) fn find(&self, id: ProducerId) -> Option<&Producer> {
        self.producers.get(&id)
    }

    /// Whether there is nothing to keep over a restart.
    pub(crate) fn is_empty(&self) -> bool {
        self.producers.is_empty() && self.aborted.is_none() && self.unstable.ended().len() == 0
    }

    pub(crate) fn len(&self) -> usize {
        self.producers.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (ProducerId, &Producer)> {
        self.producers.iter().map(|(id, producer)| (*id, producer))
    }

    #[cfg(test)]
    pub(crate) fn get(&self, id: i64) -> Option<&Producer> {
        self.producers.get(&ProducerId(id))
    }
}

#[cfg(test)]
mod tests;
