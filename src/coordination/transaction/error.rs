//! The reasons why a request about a transaction fails.

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    #[error("another broker coordinates this transactional id; look for its coordinator again")]
    NotCoordinator,
    #[error("the transaction coordinator is still loading; try again")]
    Loading,
    #[error("the transaction coordinator is not available; try again, and check the replicas of __transaction_state")]
    NotAvailable,
    #[error("the producer's previous transaction is still completing; try again")]
    Concurrent,
    #[error("a newer producer has this transactional id, or the transaction timed out")]
    Fenced,
    #[error("the producer id does not belong to this transactional id, which may have expired; start a new producer")]
    UnknownProducer,
    #[error("a recovery from a lost majority has aborted the transaction; abort it, and go on with a new producer id")]
    Recovered,
    #[error("the transaction is not open, or has ended the other way")]
    InvalidState,
    #[error("the partition is not part of an open transaction of this producer")]
    NotInTransaction,
    #[error("the request to end the transaction came on a connection that its producer has replaced")]
    OldConnection,
    #[error("transaction.timeout.ms must be positive, and at most the broker's transaction.max.timeout.ms")]
    InvalidTimeout,
    #[error("a transactional id must have 1 to 32767 bytes")]
    InvalidId,
    #[error("the transaction coordinator knows no such topic or partition")]
    UnknownPartition,
    #[error("the partition was not added, because another one of the request is unknown")]
    NotAttempted,
    #[error("the transaction has more partitions than highwater.transaction.partitions.max.bytes allows")]
    TooLarge,
    #[error("open transactions fill highwater.transaction.state.max.bytes; try again when some have ended")]
    TableFull,
    #[error(transparent)]
    Shortage(#[from] highwater_budget::Shortage),
    #[error("there is no such transactional id")]
    NotFound,
}

impl TransactionError {
    /// Whether the same request may succeed in a moment.
    pub fn is_temporary(self) -> bool {
        use TransactionError::*;
        matches!(
            self,
            NotCoordinator
                | Loading
                | NotAvailable
                | Concurrent
                | UnknownPartition
                | NotAttempted
                | TableFull
                | Shortage(_)
        )
    }

    /// Whether the refusal is final, and a coordinator with a newer table might not give it.
    pub(crate) fn rests_on_state(self) -> bool {
        use TransactionError::*;
        matches!(
            self,
            Fenced | UnknownProducer | Recovered | InvalidState | NotInTransaction | OldConnection | TooLarge
        )
    }
}
