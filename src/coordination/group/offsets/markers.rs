//! Applies the markers of transactions to the offsets in them.
//!
//! Markers are appended to an offsets partition as to any other. While transactions are open there, a task reads the
//! log behind the high watermark. So the groups get every marker, in the order of the log, once it is committed.

use super::loaded::OpenTransactions;
use super::records::TransactionEnd;
use crate::coordinator::Coordinator;
use crate::error::GroupError;
use crate::offsets_partition::OffsetsPartition;
use highwater_ids::{Offset, ProducerId};
use std::sync::Arc;
use std::time::Duration;

/// The pause after a read that failed.
const PAUSE: Duration = Duration::from_millis(200);

impl Coordinator {
    /// Waits until the group's offsets show every marker that is committed now. A client that knows a transaction to be
    /// complete then finds its offsets, even if it cannot ask for stable ones.
    pub(crate) async fn wait_for_markers(&self, group: &str) -> Result<(), GroupError> {
        let Some((partition, handle)) = self.find(group)? else { return Ok(()) };
        if !handle.lock().offsets.has_undecided() {
            return Ok(());
        }
        let high_watermark = partition.log.high_watermark();
        let mut markers_end = partition.markers_end.subscribe();
        let applied = markers_end.wait_for(|end| end.is_none_or(|end| end >= high_watermark));
        let is_in_time = tokio::time::timeout(self.runtime.settings.commit_timeout, applied).await.is_ok();
        if is_in_time { Ok(()) } else { Err(GroupError::NotAvailable) }
    }
}

impl OffsetsPartition {
    /// Takes over the transactions that were open at the `end` of a load, before the groups are restored. Returns true
    /// if there are any. The caller then runs [`OffsetsPartition::read_markers`] once the groups are restored.
    pub(crate) fn restore_transactions(&self, transactions: OpenTransactions, end: Offset) -> bool {
        let are_open = !transactions.is_empty();
        *self.transactions.lock() = transactions;
        self.markers_end.send_replace(are_open.then_some(end));
        are_open
    }

    /// Notes that the group has offsets in the producer's transaction, from `first` on. The caller has held the lock of
    /// `transactions` since before their append, so no marker was passed over. Returns the offset below which all
    /// markers were applied.
    pub(super) fn expect_marker(
        self: &Arc<Self>,
        transactions: &mut OpenTransactions,
        producer: ProducerId,
        group: Arc<str>,
        first: Offset,
    ) -> Offset {
        transactions.add(producer, group);
        let markers_end = *self.markers_end.borrow();
        markers_end.unwrap_or_else(|| {
            self.markers_end.send_replace(Some(first));
            tokio::spawn(self.clone().read_markers(first));
            first
        })
    }

    /// Applies the markers from `next` on, until no transaction is open.
    pub(crate) async fn read_markers(self: Arc<Self>, mut next: Offset) {
        while !self.is_gone() {
            let Ok(markers) = self.log.clone().markers(self.epoch, next).await else {
                tokio::time::sleep(PAUSE).await;
                continue;
            };
            markers.found.iter().for_each(|end| self.end_transaction(end));
            next = markers.end;
            {
                let transactions = self.transactions.lock();
                self.markers_end.send_replace((!transactions.is_empty()).then_some(next));
                if transactions.is_empty() {
                    return;
                }
            }
            // In a busy partition the reads may never have to wait.
            tokio::task::yield_now().await;
        }
        self.markers_end.send_replace(None);
    }

    fn end_transaction(&self, end: &TransactionEnd) {
        let ended = self.transactions.lock().take(end);
        for (producer, group) in ended {
            let Ok(Some(handle)) = self.group(&group) else { continue };
            if handle.lock().offsets.decide(producer, end.at, end.outcome) {
                self.transactions.lock().add(producer, group);
            }
        }
    }
}
