//! Appends offset records to the log, and makes them visible once they are replicated.

use super::records::OffsetRecord;
use crate::error::GroupError;
use crate::handle::{GroupHandle, GroupState};
use crate::offsets_partition::OffsetsPartition;
use crate::runtime::GroupRuntime;
use highwater_platform::clock;
use std::sync::Arc;
use tokio::sync::oneshot;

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
