//! Submits the intents of the admin services to the controller.

use crate::errors;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer};
use highwater_metadata::quorum::Quorum;
use std::time::Duration;
use tonic::Status;

/// Time for an intent. It is shorter than the deadline of a call from the command line.
const INTENT_TIMEOUT: Duration = Duration::from_secs(15);

/// Submits an intent. Fails if the controller did not accept it as a whole. The answer may still refuse single items.
pub async fn submit(controller: &dyn ControllerChannel, intent: Intent) -> Result<IntentAnswer, Status> {
    controller.submit(intent, INTENT_TIMEOUT).await.map_err(|error| errors::of_submit(&error))
}

/// Submits an intent with one item. Fails if the controller refuses the item.
pub async fn submit_one(controller: &dyn ControllerChannel, intent: Intent) -> Result<(), Status> {
    match submit(controller, intent).await? {
        IntentAnswer::Results(mut results) => {
            results.pop().ok_or_else(errors::of_mismatch)?.map_err(|error| errors::of_intent(&error))
        }
        _ => Err(errors::of_mismatch()),
    }
}

/// Waits until this node has all committed metadata, so that it sees a change that was just made through another node.
pub async fn catch_up(controller: &dyn ControllerChannel, quorum: &Quorum) -> Result<(), Status> {
    let IntentAnswer::Quorum(report) = submit(controller, Intent::DescribeQuorum).await? else {
        return Err(errors::of_mismatch());
    };
    match quorum.await_applied(report.committed, INTENT_TIMEOUT).await {
        true => Ok(()),
        false => Err(Status::unavailable("this node's metadata is behind the controller's; retry")),
    }
}
