//! The errors of this module. The edges translate [`GroupError`]: `kafka/errors.rs` to Kafka's codes,
//! `admin/context/errors.rs` to those of gRPC.

use highwater_budget::Shortage;
use highwater_log::error::AppendError;
use highwater_records::error::RecordError;
use highwater_replica::error::PartitionError;
use highwater_replica::replay::ReplayError;

/// The reason why a request about a group failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GroupError {
    #[error("this broker does not coordinate the group")]
    NotCoordinator,
    #[error("the coordinator is loading the group; try again")]
    Loading,
    #[error("the coordinator is not available; try again")]
    NotAvailable,
    #[error(transparent)]
    Shortage(#[from] Shortage),
    #[error("the group has no member with this id")]
    UnknownMember,
    #[error("join again with the member id given")]
    MemberIdRequired(String),
    #[error("the member's generation is not the current one")]
    IllegalGeneration,
    #[error("the group is rebalancing; join again")]
    RebalanceInProgress,
    #[error("the member shares no protocol with the group's members")]
    InconsistentProtocol,
    #[error("the session timeout is outside the broker's bounds")]
    InvalidSessionTimeout,
    #[error("the group id is not valid")]
    InvalidGroupId,
    #[error("a newer member has this instance id")]
    FencedInstance,
    #[error("the group or the broker's memory for groups is full; the broker's log names the config to raise")]
    GroupFull,
    #[error("the member's subscription or assignment is too large; the broker's log names the config to raise")]
    MemberTooLarge,
    #[error("the offset's metadata is too large")]
    OffsetMetadataTooLarge,
    #[error("unknown topic or partition")]
    UnknownTopicOrPartition,
    #[error("the group is not empty")]
    NonEmptyGroup,
    #[error(
        "this would give up {0} dead records whose letters are not written yet; `highwater group describe` says why they \
         wait. To give them up, use `highwater group reset-offsets` or `highwater group delete` with --yes"
    )]
    WaitingLetters(u64),
    #[error("the group does not exist")]
    GroupNotFound,
    #[error("an offset commit of the partition is not replicated yet, or its transaction is open; try again")]
    UnstableOffset,
    #[error("no topic has this id")]
    UnknownTopicId,
    #[error("the broker does not support this type of coordinator")]
    UnsupportedCoordinator,
    #[error("the member's epoch is not the current one; it must give up its partitions and join again")]
    FencedMemberEpoch,
    #[error("another member uses the instance id and has not left the group")]
    UnreleasedInstance,
    #[error("the broker does not support this assignor")]
    UnsupportedAssignor,
    #[error("the member's epoch is older than the current one")]
    StaleMemberEpoch,
    #[error("the topic pattern is invalid or too large, or the group has too many patterns")]
    InvalidRegex,
    #[error("the topology is invalid: {0}")]
    InvalidTopology(String),
    #[error("the group's members have a newer topology")]
    FencedTopology,
    #[error(
        "the group's members have another topology; stop them, wait until the group is empty, and start the new version"
    )]
    OtherTopology,
    #[error("{0}")]
    InvalidRequest(&'static str),
    #[error("a member of the group subscribes to the topic")]
    SubscribedToTopic,
    #[error("members of the consumer protocol commit offsets with version 9 or above")]
    UnsupportedVersion,
    #[error("an open transaction has offsets of the group; try again when it has ended")]
    OpenTransaction,
    #[error("the producer's epoch is over: its transaction has ended, or a newer producer has its transactional id")]
    FencedProducer,
    #[error("the producer's transaction ended before the offsets were written")]
    TransactionEnded,
    #[error("the client may not describe a topic that it named")]
    TopicDenied,
    #[error("the share state was reset or read again since this leader read it")]
    FencedStateEpoch,
    #[error("a newer leader of the partition has read the share state")]
    FencedLeaderEpoch,
    #[error("a later write of the share state has arrived already")]
    LateWrite,
    #[error("the id belongs to a {0} group; use another group id, or delete that group")]
    OtherType(&'static str),
}

impl From<ReplayError> for GroupError {
    fn from(error: ReplayError) -> GroupError {
        match error {
            ReplayError::Partition(error) => error.into(),
            ReplayError::Stopping => GroupError::NotCoordinator,
            ReplayError::Overtaken => GroupError::Loading,
            ReplayError::Unreadable(_) => {
                logging::error!(%error, "cannot read an offsets partition");
                GroupError::NotAvailable
            }
        }
    }
}

impl From<PartitionError> for GroupError {
    fn from(error: PartitionError) -> GroupError {
        match error {
            PartitionError::NotLeader(_)
            | PartitionError::FencedEpoch(_)
            | PartitionError::UnknownEpoch
            | PartitionError::NotHosted
            | PartitionError::MovedToBucket { .. }
            | PartitionError::UnknownReplica => GroupError::NotCoordinator,
            PartitionError::Append(AppendError::TooLarge { .. }) => GroupError::OffsetMetadataTooLarge,
            PartitionError::Append(AppendError::InvalidProducerEpoch { .. }) => GroupError::FencedProducer,
            PartitionError::TransactionEnded => GroupError::TransactionEnded,
            PartitionError::NotEnoughReplicas
            | PartitionError::ReplicasBehind
            | PartitionError::NotEnoughReplicasAfterAppend => GroupError::NotAvailable,
            error @ (PartitionError::OffsetNotAvailable
            | PartitionError::OutOfRange { .. }
            | PartitionError::Mirror(_)
            | PartitionError::Append(_)
            | PartitionError::Damaged { .. }
            | PartitionError::Storage(_)) => {
                logging::warn!(%error, "an offsets partition refused a request");
                GroupError::NotAvailable
            }
        }
    }
}

/// The reason why a record of `__consumer_offsets` cannot be encoded or decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OffsetRecordError {
    #[error("a record ends after {0} bytes, in the middle of a field")]
    Truncated(usize),
    #[error("a record has the unknown version {0}")]
    Version(i16),
    #[error("a record's text is not UTF-8")]
    NotText,
    #[error("a record has a negative length")]
    NegativeLength,
    #[error("a run of a share state is cut off or out of range")]
    BadRun,
    #[error(transparent)]
    Batch(#[from] RecordError),
}
