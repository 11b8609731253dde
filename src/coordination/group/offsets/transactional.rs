//! Handles TxnOffsetCommit. The offsets are appended as records of the producer's transaction (KIP-98, KIP-447).
//!
//! ```text
//! transaction_place ─→ the handler asks the transaction's coordinator ─→ commit_offsets_in ─→ … marker: `markers.rs`
//! ```
//!
//! The request has no sequence number, and below version 5 the epoch stays from one transaction to the next. So a
//! delayed request can join its producer's next transaction and set an older offset, as in Kafka.

use super::log::{PendingAppend, Transaction};
use super::records::OffsetRecord;
use super::requests::OffsetCommit;
use crate::coordinator::Coordinator;
use crate::error::GroupError;
use crate::handle::{GroupHandle, GroupState};
use crate::offsets_partition::OffsetsPartition;
use highwater_ids::{ProducerEpoch, ProducerId};
use highwater_platform::clock;
use std::sync::Arc;

/// A producer's transaction in the offsets partition of a group. A marker of the producer makes it outdated.
pub struct TransactionPlace {
    partition: Arc<OffsetsPartition>,
    transaction: Transaction,
}

impl TransactionPlace {
    /// Returns the number of the offsets partition, unless the transaction is open there already. The transaction's
    /// coordinator must confirm that it will send a marker to this partition (KIP-890).
    pub fn partition_to_verify(&self) -> Option<i32> {
        (!self.transaction.guard.is_open).then_some(self.partition_number())
    }

    pub fn partition_number(&self) -> i32 {
        self.partition.id.partition
    }
}

impl Coordinator {
    /// Begins a commit in a transaction. Call it before the transaction's coordinator is asked.
    pub fn transaction_place(
        &self,
        group: &str,
        producer: ProducerId,
        epoch: ProducerEpoch,
    ) -> Result<TransactionPlace, GroupError> {
        self.check_group_id(group)?;
        let partition = self.runtime.partition_of(group)?;
        let guard = partition.log.guard(producer, epoch)?;
        Ok(TransactionPlace { partition, transaction: Transaction { producer, epoch, guard } })
    }

    /// Adds all of the offsets to the transaction, or none. Resolves once they are replicated.
    pub async fn commit_offsets_in(&self, place: TransactionPlace, commit: &OffsetCommit) -> Result<(), GroupError> {
        let partition = &place.partition;
        let handle = self.committing_group(partition, commit)?;
        let records = self.records_of(commit);
        let written = self.runtime.with_group(partition, &handle, |state, _| {
            let allowed = state.machine.check_transactional_commit(commit);
            (allowed.and_then(|()| self.write_in(&place, &handle, state, commit, records)), Vec::new())
        })?;
        // The offsets stay pending even if this wait fails: they are in the log, and only the marker decides.
        let replicated = tokio::time::timeout(self.runtime.settings.commit_timeout, written.replicated).await;
        replicated.unwrap_or(Err(GroupError::NotAvailable))
    }

    fn write_in(
        &self,
        TransactionPlace { partition, transaction }: &TransactionPlace,
        handle: &Arc<GroupHandle>,
        state: &mut GroupState,
        commit: &OffsetCommit,
        mut records: Vec<OffsetRecord>,
    ) -> Result<PendingAppend, GroupError> {
        self.runtime.admit_offsets(&state.offsets, &records, true)?;
        state.used_ms = clock::wall_ms();
        // No operator resets offsets in a transaction.
        let is_consumer = true;
        // These tombstones are no part of the transaction, because an abort must not bring the old offsets back.
        let tombstones = self.runtime.prepare_commits(partition, state, &commit.group, is_consumer, &mut records);
        let _replicated_before_the_commits = self.runtime.write_offsets(partition, handle, state, tombstones)?;
        let group = handle.group.as_str().into();
        let mut open = partition.transactions.lock();
        let written = partition.log.append(partition.epoch, &records, Some(transaction), clock::wall_ms())?;
        let markers_end = partition.expect_marker(&mut open, transaction.producer, group, written.first);
        drop(open);
        for (index, record) in (0..).zip(records) {
            state.offsets.add_undecided(transaction.producer, written.first + index, record, markers_end);
        }
        Ok(written)
    }
}
