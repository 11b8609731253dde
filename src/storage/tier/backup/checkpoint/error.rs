//! The reasons for which a checkpoint cannot be read or written.

use highwater_platform::bucket::RequestError;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CheckpointError {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("the checkpoint is damaged: {0}")]
    Damaged(String),
    #[error("the checkpoint has format {0}, which needs a newer release of Highwater")]
    NewerFormat(u8),
    #[error("cannot encode the checkpoint: {0}")]
    Encoding(String),
    #[error("highwater.tier.encryption.key is not the key that encrypted the checkpoint's users and secrets")]
    WrongKey,
}

impl CheckpointError {
    pub(super) fn damaged(reason: impl ToString) -> CheckpointError {
        CheckpointError::Damaged(reason.to_string())
    }

    pub(super) fn encoding(reason: impl ToString) -> CheckpointError {
        CheckpointError::Encoding(reason.to_string())
    }
}
