//! The failures of a round of copying.

use crate::source::error::SourceError;
use highwater_metadata::intent::SubmitError;
use highwater_wire::error_code::{self, ErrorCode};

#[derive(Clone, Debug, thiserror::Error)]
pub enum SyncError {
    #[error(transparent)]
    Source(#[from] SourceError),
    #[error("the source refuses to {action}: {}", code_name(*.code))]
    Refused { action: &'static str, code: i16 },
    #[error(transparent)]
    Submit(#[from] SubmitError),
    /// This cluster refused a change.
    #[error("{0}")]
    Local(String),
}

impl SyncError {
    /// Turns the error code of a response into a result. `action` completes "the source refuses to".
    pub(crate) fn check(code: i16, action: &'static str) -> Result<(), SyncError> {
        if code == 0 { Ok(()) } else { Err(SyncError::Refused { action, code }) }
    }

    /// Whether the link's principal lacks a permission at the source.
    pub fn is_denial(&self) -> bool {
        use ErrorCode::{ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed};
        let code = match self {
            SyncError::Refused { code, .. } | SyncError::Source(SourceError::Code { code, .. }) => *code,
            _ => return false,
        };
        [ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed]
            .map(|it| it.code())
            .contains(&code)
    }
}

fn code_name(code: i16) -> String {
    error_code::name(code).unwrap_or_else(|| format!("error code {code}"))
}
