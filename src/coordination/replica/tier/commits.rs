//! Sends the changes of tiered partitions to the controller, those of many partitions in one intent.

use highwater_ids::BrokerId;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer};
use highwater_metadata::tier_change::TierChange;
use highwater_tier::partition::steps::StepError;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Keeps a command well below the 256 KiB that one Raft entry may have.
const CHANGES_MAX: usize = 500;
/// After this time the outcome is unknown. The change may still count, and then fences the partition's next attempt.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

type Waiting = (TierChange, oneshot::Sender<Result<(), StepError>>);

/// Bound: two changes for each partition.
pub(crate) struct Commits(mpsc::UnboundedSender<Waiting>);

impl Commits {
    /// Returns the handle, and the task that serves it.
    pub(crate) fn new(broker: BrokerId, controller: Arc<dyn ControllerChannel>) -> (Commits, impl Future<Output = ()>) {
        let (sender, waiting) = mpsc::unbounded_channel();
        (Commits(sender), send(broker, controller, waiting))
    }

    /// Returns once this node's image has the change.
    pub(crate) async fn commit(&self, change: TierChange) -> Result<(), StepError> {
        let (reply, outcome) = oneshot::channel();
        self.0.send((change, reply)).map_err(|_| StepError::Outdated)?;
        outcome.await.unwrap_or(Err(StepError::Outdated))
    }
}

async fn send(broker: BrokerId, controller: Arc<dyn ControllerChannel>, mut waiting: mpsc::UnboundedReceiver<Waiting>) {
    let mut batch = Vec::new();
    while waiting.recv_many(&mut batch, CHANGES_MAX).await > 0 {
        let changes = batch.iter().map(|(change, _)| *change).collect();
        let answer = controller.submit(Intent::CommitTier { broker, changes }, ANSWER_TIMEOUT).await;
        for (place, (_, reply)) in batch.drain(..).enumerate() {
            let outcome = match &answer {
                Ok(IntentAnswer::Results(results)) if matches!(results.get(place), Some(Ok(()))) => Ok(()),
                Ok(_) => Err(StepError::Outdated),
                Err(error) => Err(StepError::Unconfirmed(error.to_string())),
            };
            let _step_was_dropped = reply.send(outcome);
        }
    }
}
