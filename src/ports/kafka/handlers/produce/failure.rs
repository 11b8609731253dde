//! The reasons why a produce fails for a partition, and their error codes.

use crate::errors::{self, Code};
use crate::handlers::transactions::codes;
use highwater_replica::error::PartitionError;
use highwater_replica::produce::checks::Refusal;
use highwater_transaction::error::TransactionError;

/// Why one partition's batches are not stored, or are not known to be stored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("acks must be 0, 1 or -1")]
    Acks,
    #[error("the client may not write to this topic")]
    TopicDenied,
    #[error("the client may not write with this transactional id")]
    TransactionDenied,
    #[error(transparent)]
    Unverified(#[from] Unverified),
    #[error("no topic has this name")]
    UnknownTopic,
    #[error("no topic has this id")]
    UnknownTopicId,
    #[error("the topic has no such partition")]
    NoSuchPartition,
    #[error("clients cannot write to an internal topic")]
    InternalTopic,
    #[error(
        "the batch has {size} bytes, but this broker has memory for {limit}; send smaller batches, or give it more"
    )]
    TooLargeForNode { size: usize, limit: usize },
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Partition(#[from] PartitionError),
    #[error("the in-sync replicas did not acknowledge the records within the request's timeout")]
    TimedOut,
    #[error("this broker may not lead the partition any more")]
    MaybeDeposed,
}

impl Failure {
    pub(crate) fn code(&self) -> Code {
        match self {
            Failure::Acks => Code::InvalidRequiredAcks,
            Failure::TopicDenied => Code::TopicAuthorizationFailed,
            Failure::TransactionDenied => Code::TransactionalIdAuthorizationFailed,
            Failure::Unverified(reason) => reason.code(),
            Failure::UnknownTopic | Failure::NoSuchPartition => Code::UnknownTopicOrPartition,
            Failure::UnknownTopicId => Code::UnknownTopicId,
            Failure::InternalTopic => Code::InvalidTopicException,
            Failure::Refused(refusal) => super::refusal_codes::code(refusal),
            Failure::Partition(error) => errors::partition(error),
            Failure::TooLargeForNode { .. } => Code::MessageTooLarge,
            Failure::TimedOut => Code::RequestTimedOut,
            Failure::MaybeDeposed => Code::NotLeaderOrFollower,
        }
    }

    /// Whether the producer will send a batch again that failed in this way before its append.
    pub(crate) fn is_temporary(&self) -> bool {
        match self {
            Failure::Unverified(Unverified::Coordinator { error, .. }) => error.is_temporary(),
            Failure::Unverified(Unverified::Outdated) => true,
            Failure::Partition(error) => matches!(error, PartitionError::NotLeader(_) | PartitionError::Storage(_)),
            _ => false,
        }
    }
}

/// The reason why a batch of a transaction was not appended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unverified {
    #[error("a transactional batch needs a request with a transactional id")]
    NoTransactionalId,
    #[error("all transactional batches of a request must have the same producer id and epoch")]
    SeveralProducers,
    #[error("{error}")]
    Coordinator { error: TransactionError, version: i16 },
    /// A marker or a change of the leader came in between. The retry is verified anew, and gets a final answer.
    #[error("the partition changed while the transaction was verified; send the batch again")]
    Outdated,
}

impl Unverified {
    fn code(&self) -> Code {
        match self {
            Unverified::NoTransactionalId => Code::TransactionalIdAuthorizationFailed,
            Unverified::SeveralProducers => Code::InvalidProducerIdMapping,
            Unverified::Coordinator { error, version } => codes::for_produce(error, *version),
            Unverified::Outdated => Code::NotEnoughReplicas,
        }
    }
}
