//! The errors of calls to a source. None of them holds a secret.

use highwater_client::connection::ClientError;
use highwater_client::login::LoginError;
use highwater_text::escape::escaped;
use highwater_wire::error_code::{self, ErrorCode};
use std::fmt::Display;

/// Characters that are kept of a text that the source chose.
const TEXT_CHARS_MAX: usize = 400;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SourceError {
    #[error("{0}")]
    Credentials(String),
    #[error("cannot reach the source: {0}")]
    Unreachable(String),
    #[error("cannot log in to the source: {0}")]
    Login(String),
    #[error("{0}")]
    Unsupported(String),
    #[error(
        "the source sent a batch or a list of {length} bytes, and this node takes {max}; that is at most a sixteenth of \
         its memory, so give the nodes more"
    )]
    TooLarge { length: usize, max: usize },
    #[error("the source sent a malformed response: {0}")]
    Malformed(String),
    #[error("the cluster at {address} has the id {found}, but the link was created for cluster {expected}")]
    Replaced { address: String, found: String, expected: String },
    #[error("the source's brokers do not agree on the leaders of {0} right now")]
    Unsettled(String),
    /// The source responded with one of Kafka's error codes. `subject` names the topic, partition or request.
    #[error("the source responded to {subject} with {}", describe(*.code))]
    Code { code: i16, subject: String },
}

impl SourceError {
    pub(crate) fn code(code: i16, subject: impl Display) -> SourceError {
        SourceError::Code { code, subject: printable(subject) }
    }

    pub(crate) fn malformed(reason: impl Display) -> SourceError {
        SourceError::Malformed(printable(reason))
    }
}

impl From<ClientError> for SourceError {
    fn from(error: ClientError) -> SourceError {
        match error {
            ClientError::Codec(_) | ClientError::Correlation { .. } => SourceError::malformed(error),
            _ => SourceError::Unreachable(printable(error)),
        }
    }
}

impl From<LoginError> for SourceError {
    fn from(error: LoginError) -> SourceError {
        match error {
            LoginError::Connection(error) => error.into(),
            LoginError::Token(_) | LoginError::Iam(_) => SourceError::Credentials(printable(error)),
            _ => SourceError::Login(printable(error)),
        }
    }
}

fn describe(code: i16) -> String {
    match error_code::name(code) {
        Some(known) if code == ErrorCode::TopicAuthorizationFailed.code() => {
            format!("{known}; allow the link's user to read and describe the topic")
        }
        Some(known) => known,
        None => format!("error code {code}"),
    }
}

/// Shortens a text of the source, and escapes the characters that could steer a terminal or forge a log line.
pub(crate) fn printable(text: impl Display) -> String {
    escaped(&text.to_string()).chars().take(TEXT_CHARS_MAX).collect()
}
