//! The parts of the node that a round of copying uses.

use super::error::SyncError;
use super::groups::MirroredGroups;
use highwater_config::node::NodeConfig;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer, IntentError};
use highwater_metadata::quorum::Quorum;
use highwater_registry::Registry;
use std::sync::Arc;
use std::time::Duration;

const INTENT_TIMEOUT: Duration = Duration::from_secs(10);

pub struct SyncContext {
    pub config: Arc<NodeConfig>,
    pub quorum: Quorum,
    pub controller: Arc<dyn ControllerChannel>,
    pub groups: Arc<dyn MirroredGroups>,
    pub registry: Registry,
}

impl SyncContext {
    /// Submits an intent, and returns the result of each of its items.
    pub(crate) async fn submit(&self, intent: Intent) -> Result<Vec<Result<(), IntentError>>, SyncError> {
        match self.controller.submit(intent, INTENT_TIMEOUT).await? {
            IntentAnswer::Results(results) => Ok(results),
            IntentAnswer::Topics(results) => Ok(results.into_iter().map(|result| result.map(drop)).collect()),
            _ => Err(mismatch()),
        }
    }

    /// Submits an intent. Fails if the controller refuses any of its items.
    pub async fn submit_all(&self, intent: Intent) -> Result<(), SyncError> {
        let refusal = self.submit(intent).await?.into_iter().find_map(Result::err);
        refusal.map_or(Ok(()), |error| Err(SyncError::Local(error.to_string())))
    }

    /// Waits until this node's image has all committed changes.
    pub(crate) async fn catch_up(&self) -> Result<(), SyncError> {
        let IntentAnswer::Quorum(report) = self.controller.submit(Intent::DescribeQuorum, INTENT_TIMEOUT).await? else {
            return Err(mismatch());
        };
        match self.quorum.await_applied(report.committed, INTENT_TIMEOUT).await {
            true => Ok(()),
            false => Err(SyncError::Local("this node's metadata is behind the controller's".into())),
        }
    }
}

fn mismatch() -> SyncError {
    SyncError::Local("the controller's response does not match the request".into())
}
