//! The reasons for which an object of a partition cannot be used.

use highwater_platform::bucket::{RequestError, RequestErrorKind};

#[derive(Clone, Debug, thiserror::Error)]
pub enum TierError {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("the object {0} is missing in the bucket; run `highwater tier repair`")]
    Missing(String),
    #[error("the object {name} in the bucket cannot be used: {reason}; run `highwater tier repair --deep`")]
    Damaged { name: String, reason: FormatError },
    #[error("the bucket did not respond in time")]
    TimedOut,
    #[error("the object is not in the cache")]
    NotCached,
    #[error("the read needs {0} bytes of memory")]
    NeedsMemory(usize),
    #[error("this node has no bucket; set highwater.tier.url as on the other nodes")]
    NoBucket,
}

/// The reason for which bytes are not a valid object.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FormatError(pub String);

impl FormatError {
    pub fn new(reason: impl ToString) -> FormatError {
        FormatError(reason.to_string())
    }
}

impl TierError {
    /// Translates the error of a request for an object that a manifest leads to.
    pub(crate) fn of_object(name: &str, error: RequestError) -> TierError {
        match error.kind {
            RequestErrorKind::NotFound => TierError::Missing(name.to_string()),
            RequestErrorKind::WrongSize => {
                TierError::Damaged { name: name.to_string(), reason: FormatError::new("its size is wrong") }
            }
            _ => TierError::Request(error),
        }
    }

    pub fn is_missing(&self) -> bool {
        matches!(self, TierError::Missing(_))
    }

    pub fn is_bucket_full(&self) -> bool {
        matches!(self, TierError::Request(error) if error.kind == RequestErrorKind::Full)
    }

    /// Returns the name of the object, if it is missing or damaged.
    pub fn damaged_object(&self) -> Option<&str> {
        match self {
            TierError::Missing(name) | TierError::Damaged { name, .. } => Some(name),
            TierError::Request(_)
            | TierError::TimedOut
            | TierError::NotCached
            | TierError::NeedsMemory(_)
            | TierError::NoBucket => None,
        }
    }
}
