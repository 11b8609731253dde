//! The last batches of each idempotent producer. By them the leader recognises a retry as a duplicate and a gap as an
//! error (KIP-98, KIP-360). The state also holds the transactions of these producers.
//!
//! The state is a function of the log, and every replica builds it as it appends. Snapshots save reading the log from
//! its start, and a truncation rebuilds the state (replication.md, rule 18).

use self::producer::{Producer, SentBatch, has_sequence};
use self::table::ProducerTable;
use super::transactions::aborted::AbortedIndex;
use super::transactions::types::{AbortedTransaction, TransactionMarker};
use super::transactions::unstable::{Ended, Unstable};
use crate::error::AppendError;
use highwater_ids::*;
use highwater_platform::bugs::{self, Bug};
use highwater_records::batch::BatchHeader;
use highwater_records::control::{Marker, Outcome};
use highwater_telemetry::limits;
use std::path::Path;
use std::sync::Arc;

mod forgetting;
pub(crate) mod producer;
mod table;

/// The highest value of `highwater.partition.producers.max`. It also bounds a state that is rebuilt from the log.
pub(super) const PRODUCERS_MAX: usize = 1_000_000;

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
    producers: ProducerTable,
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
        let mut producer = match before.map(|batch| batch.producer).or_else(|| self.find(header.producer_id)) {
            Some(producer) => {
                if let Some(original) = producer.check_sequence(header)? {
                    return Ok(Some(original));
                }
                producer.check_transaction(header, marker)?;
                producer
            }
            // As in Kafka, a producer without state may begin with any sequence: it was idle for long, or its earlier
            // records are gone. The caller has made sure that none of its earlier batches was refused a moment ago.
            None => {
                // Markers, committed offsets and transfers finish work that was admitted elsewhere.
                if has_sequence(header) && !header.producer_id.is_of_transfer() {
                    // The commit charges the entry, under the same lock.
                    self.producers.admit(header.producer_id)?;
                }
                Producer::new(header.producer_epoch, now_ms)
            }
        };
        producer.remember(header, marker, now_ms);
        staged.0.push(StagedBatch { header: *header, marker, producer });
        Ok(None)
    }

    /// Checks that the producer is known, or that the node has memory for it.
    pub(crate) fn admit(&self, id: ProducerId) -> Result<(), AppendError> {
        if self.knows(id) { Ok(()) } else { Ok(self.producers.admit(id)?) }
    }

    /// Makes a mirror wait with further producers while the node holds twice its share of them.
    pub(crate) fn admit_copies<'a>(&self, headers: impl Iterator<Item = &'a BatchHeader>) -> Result<(), AppendError> {
        let pool = self.producers.pool();
        if pool.used() / 2 <= pool.capacity() {
            return Ok(());
        }
        headers.filter(|header| header.has_producer()).try_for_each(|header| self.admit(header.producer_id))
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
        let known = self.find(header.producer_id);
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
        let Some(mut producer) = self.find(marker.producer) else { return };
        if let Some(decision) = marker.decision {
            producer.decisions_end = producer.decisions_end.max(Offset(decision.0.saturating_add(1)));
            producer.decided_end = end;
        }
        if !marker.has_new_epoch {
            producer.markers_end = end;
        }
        self.producers.insert(marker.producer, producer);
    }

    /// Returns an offset above all of the producer's markers that were noted and had no new epoch.
    pub(crate) fn markers_end(&self, id: ProducerId) -> Offset {
        self.find(id).map_or(Offset::ZERO, |producer| producer.markers_end).max(self.forgotten_markers_end)
    }

    pub(crate) fn insert(&mut self, id: ProducerId, producer: Producer) {
        if self.producers.len() >= PRODUCERS_MAX && !self.producers.contains(id) {
            self.forget_longest_silent(PRODUCERS_MAX / 10);
        }
        self.unstable.open.extend(producer.open_transaction.map(|first_offset| (first_offset, id)));
        self.producers.insert(id, producer);
    }

    /// Returns the last offset of each producer's newest batch.
    pub(crate) fn last_offsets(&self) -> impl Iterator<Item = Offset> {
        self.iter().filter_map(|(_, producer)| producer.batches().last().map(|batch| batch.last_offset))
    }

    /// Whether this log remembers anything of the producer.
    pub(crate) fn knows(&self, id: ProducerId) -> bool {
        self.producers.contains(id)
    }

    pub(crate) fn find(&self, id: ProducerId) -> Option<Producer> {
        self.producers.get(id)
    }

    /// Whether there is nothing to keep over a restart.
    pub(crate) fn is_empty(&self) -> bool {
        self.producers.len() == 0 && self.aborted.is_none() && self.unstable.ended().len() == 0
    }

    pub(crate) fn len(&self) -> usize {
        self.producers.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (ProducerId, Producer)> {
        self.producers.iter()
    }

    #[cfg(test)]
    pub(crate) fn get(&self, id: i64) -> Option<Producer> {
        self.producers.get(ProducerId(id))
    }
}

#[cfg(test)]
mod tests;
