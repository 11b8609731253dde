//! Changes of the voters of the metadata quorum (KIP-853), from the request on.
//!
//! ```text
//! change ─→ Intent::ChangeVoters ─→ controller/voters.rs ─→ rules::plan ─┬→ VoterError: why not, and what to do
//!                                                                        └→ NextVoters ─→ Quorum::change_voters
//! ```

pub mod report;
pub mod request;
pub mod rules;

use self::request::{VoterChange, VoterError, VoterOutcome};
use super::intent::{ControllerChannel, Intent, IntentAnswer, SubmitError};
use highwater_platform::clock;
use std::time::Duration;

/// The pause between two tries of a change that only has to wait.
const RETRY_EVERY: Duration = Duration::from_millis(200);
/// The time for one try, with its way to the controller and back.
const TRY_TIMEOUT: Duration = Duration::from_secs(8);

/// Asks the controller for a change. If the change only has to wait, for example until a new voter has caught up, it
/// asks again until `timeout`.
pub async fn change(
    controller: &dyn ControllerChannel,
    change: VoterChange,
    timeout: Duration,
) -> Result<Result<VoterOutcome, VoterError>, SubmitError> {
    let deadline = clock::now() + timeout;
    loop {
        let left = deadline.saturating_duration_since(clock::now());
        // Each try gets its full time, even past the caller's deadline. Cutting it short would leave the outcome
        // unknown.
        let answer = controller.submit(Intent::ChangeVoters(change), left.max(TRY_TIMEOUT)).await?;
        let result = match answer {
            IntentAnswer::Voters(result) => result,
            other => Err(VoterError::Refused(format!("the controller answered with {other:?}"))),
        };
        match result {
            Err(error) if error.is_transient() && left > RETRY_EVERY => tokio::time::sleep(RETRY_EVERY).await,
            result => return Ok(result),
        }
    }
}
