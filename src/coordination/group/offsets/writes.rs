//! Appends offset records to the log, and makes them visible once they are replicated.
//!
//! A commit fails if the ISR falls below its minimum, but its record stays in the log. So the offset stays pending
//! until the high watermark has passed it.

use super::records::{OffsetKey, OffsetRecord};
use crate::error::GroupError;
use crate::handle::{GroupHandle, GroupState};
use crate::offsets_partition::OffsetsPartition;
use crate::runtime::GroupRuntime;
use highwater_ids::Offset;
use highwater_platform::clock;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The pause between two looks at the high watermark, for records whose write has failed.
const OVERDUE_PAUSE: Duration = Duration::from_millis(100);

impl GroupRuntime {
    /// Appends offset records. The caller holds the group's lock, so commits lie in the log in the order in which they
    /// were allowed. The receiver gets the outcome once the records are replicated and visible, or have failed.
    pub(crate) fn write_offsets(
        &self,
        partition: &Arc<OffsetsPartition>,
        handle: &Arc<GroupHandle>,
        state: &mut GroupState,
        records: Vec<OffsetRecord>,
    ) -> Result<oneshot::Receiver<Result<(), GroupError>>, GroupError> {
        let (sender, receiver) = oneshot::channel();
        if records.is_empty() {
            let _heard_later = sender.send(Ok(()));
            return Ok(receiver);
        }
        // Refuse a commit that was allowed under an older leader epoch: it must not lie above the records of a newer
        // coordinator, even if that is this broker again.
        if partition.is_gone() {
            return Err(GroupError::NotCoordinator);
        }
        let written = partition.log.append(partition.epoch, &records, None, clock::wall_ms())?;
        state.offsets.begin(written.first, &records);
        let (partition, handle) = (partition.clone(), handle.clone());
        // Use a task of its own: if the client goes away, the offset must still become visible.
        self.tokio.spawn(async move {
            let mut outcome = written.replicated.await;
            if outcome == Err(GroupError::NotAvailable) {
                handle.lock().offsets.begin_overdue(&records);
                let _gone = sender.send(outcome);
                return follow_overdue(&partition, &handle, written.first, records).await;
            }
            // In a newer epoch the partition was loaded again, perhaps without this append. The client must ask again.
            if outcome.is_ok() && partition.is_gone() {
                outcome = Err(GroupError::NotCoordinator);
            }
            let mut state = handle.lock();
            match &outcome {
                Ok(()) => state.offsets.finish(written.first, records),
                Err(_) => state.offsets.cancel(written.first, &records),
            }
            drop(state);
            let _gone = sender.send(outcome);
        });
        Ok(receiver)
    }

    /// Proves that this broker still coordinates the partition's groups, and so knows all their offsets.
    ///
    /// The proof is a write, because a deposed leader gets none replicated. It deletes a key that no offset has.
    pub(crate) async fn confirm_leadership(&self, partition: &OffsetsPartition) -> Result<(), GroupError> {
        let key = OffsetKey { group: "".into(), topic: "".into(), partition: 0 };
        let written =
            partition.log.append(partition.epoch, &[OffsetRecord { key, value: None }], None, clock::wall_ms())?;
        let replicated = tokio::time::timeout(self.settings.commit_timeout, written.replicated).await;
        replicated.unwrap_or(Err(GroupError::NotAvailable))
    }

    /// Waits for the outcome of [`GroupRuntime::write_offsets`], as long as the configuration allows.
    pub(crate) async fn wait_for_write(
        &self,
        receiver: oneshot::Receiver<Result<(), GroupError>>,
    ) -> Result<(), GroupError> {
        match tokio::time::timeout(self.settings.commit_timeout, receiver).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_dropped)) => Err(GroupError::NotCoordinator),
            Err(_elapsed) => Err(GroupError::NotAvailable),
        }
    }
}

/// Keeps the records of a failed write pending until the high watermark has passed them. The ISR has fallen below its
/// minimum, but they stay in the log, and the next coordinator would load them. So deletions must cover them.
async fn follow_overdue(partition: &OffsetsPartition, handle: &GroupHandle, first: Offset, records: Vec<OffsetRecord>) {
    let end = first + i64::try_from(records.len()).expect("a request has few offsets");
    while !partition.is_gone() && partition.log.high_watermark() < end {
        tokio::time::sleep(OVERDUE_PAUSE).await;
    }
    let mut state = handle.lock();
    state.offsets.end_overdue(&records);
    if partition.is_gone() { state.offsets.cancel(first, &records) } else { state.offsets.finish(first, records) }
}
