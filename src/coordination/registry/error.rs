//! The reasons for which the registry refuses a request. `rest` and `admin` give each its code.

use highwater_metadata::schemas::edits::EditRefusal;
use highwater_schema::flaw::Flaw;

pub type Outcome<T> = Result<T, RegistryError>;

/// Clients match the beginnings of some messages, so those are worded as in other registries.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct RegistryError {
    pub kind: ErrorKind,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    NoSubject,
    NoVersion,
    NoSchema,
    NoConfig,
    NoMode,
    SubjectDeleted,
    SubjectNotDeleted,
    VersionDeleted,
    VersionNotDeleted,
    InvalidSchema,
    InvalidVersion,
    InvalidConfig,
    InvalidMode,
    InvalidSubject,
    InvalidRules,
    TooLarge,
    /// The mode, or an id or version that is taken, forbids the change.
    NotPermitted,
    Referenced,
    ContextNotEmpty,
    Incompatible,
    Denied,
    /// The request may succeed later, or on another node.
    Unavailable,
}

impl ErrorKind {
    pub fn because(self, message: impl Into<String>) -> RegistryError {
        RegistryError { kind: self, message: message.into() }
    }

    /// Tells whether a node that is behind could give this error wrongly.
    pub(crate) fn rests_on_image(self) -> bool {
        use ErrorKind::*;
        !matches!(self, InvalidVersion | InvalidConfig | InvalidMode | InvalidSubject | InvalidRules | Unavailable)
    }
}

impl RegistryError {
    pub(crate) fn no_subject(subject: &str) -> RegistryError {
        ErrorKind::NoSubject.because(format!("Subject '{subject}' not found."))
    }

    pub(crate) fn no_schema(id: impl std::fmt::Display) -> RegistryError {
        ErrorKind::NoSchema.because(format!("Schema {id} not found"))
    }

    pub(crate) fn invalid_schema(reason: impl std::fmt::Display) -> RegistryError {
        ErrorKind::InvalidSchema.because(format!("Invalid schema: {reason}"))
    }
}

impl From<Flaw> for RegistryError {
    fn from(flaw: Flaw) -> RegistryError {
        RegistryError::invalid_schema(flaw)
    }
}

impl From<EditRefusal> for RegistryError {
    fn from(refusal: EditRefusal) -> RegistryError {
        let kind = match refusal {
            EditRefusal::Referenced { .. } => ErrorKind::Referenced,
            EditRefusal::GuidTaken(_) | EditRefusal::Malformed => ErrorKind::InvalidSchema,
            EditRefusal::IdTaken(_) | EditRefusal::VersionTaken { .. } | EditRefusal::NoIdLeft => {
                ErrorKind::NotPermitted
            }
            EditRefusal::Stale => ErrorKind::Unavailable,
        };
        kind.because(refusal.to_string())
    }
}
