//! The errors of the controller as a whole. Refusals of single items are [`IntentError`]s.
//!
//! [`IntentError`]: highwater_metadata::intent::IntentError

use highwater_metadata::quorum::Quorum;
use highwater_metadata::quorum::error::{ProposeError, not_controller};
use highwater_metadata::raft::types::RaftNodeId;
use std::time::Duration;

/// A commit takes a few milliseconds. After this time its outcome is reported as unknown.
pub const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why the controller gave no answer to a whole intent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ControllerError {
    #[error("{}", not_controller(.0.as_ref()))]
    NotController(Option<RaftNodeId>),
    /// The time that the controller waited, or zero if another part of the intent is committed.
    #[error("the change may have been committed or not; check before you repeat it")]
    Unknown(Duration),
    /// The command had no effect, and would be refused again.
    #[error("{0}")]
    Refused(String),
    #[error("the metadata quorum on this node stopped: {0}")]
    Stopped(String),
}

impl From<ProposeError> for ControllerError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NotController(leader) => ControllerError::NotController(leader),
            ProposeError::Unknown(after) => ControllerError::Unknown(after),
            error @ (ProposeError::TooLarge { .. } | ProposeError::NeedsLevel(_)) => {
                ControllerError::Refused(error.to_string())
            }
            ProposeError::Fatal(why) => ControllerError::Stopped(why),
        }
    }
}

/// Succeeds if this node is the controller. Otherwise the error names the leader, if it is known.
pub(super) fn check_leads(quorum: &Quorum) -> Result<(), ControllerError> {
    let leadership = *quorum.leadership().borrow();
    if leadership.is_controller { Ok(()) } else { Err(ControllerError::NotController(leadership.leader)) }
}
