//! Translates the errors of every room into Kafka's codes. Nothing else in the broker does so.
//!
//! The code decides what a client does. After a retriable code it tries again, mostly with a metadata refresh first:
//! the leader moved, a disk is full for now, or the controller is away. Any other code is passed on to the application.

use highwater_group::error::GroupError;
use highwater_log::error::AppendError;
use highwater_metadata::command::MetadataError;
use highwater_metadata::intent::{IntentError, SubmitError};
use highwater_metadata::voters::request::VoterError;
use highwater_records::error::RecordError;
use highwater_replica::error::{LeaderHint, MirrorRefusal, PartitionError};
pub(crate) use kafka_protocol::ResponseError as Code;

/// An error code, and the message for the client's user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ErrorReply {
    pub code: Code,
    pub message: String,
}

impl ErrorReply {
    pub(crate) fn new(code: Code, message: impl Into<String>) -> ErrorReply {
        ErrorReply { code, message: message.into() }
    }
}

impl From<&IntentError> for ErrorReply {
    fn from(error: &IntentError) -> ErrorReply {
        ErrorReply::new(intent(error), error.to_string())
    }
}

impl From<&SubmitError> for ErrorReply {
    fn from(error: &SubmitError) -> ErrorReply {
        ErrorReply::new(submit(error), error.to_string())
    }
}

pub(crate) fn partition(error: &PartitionError) -> Code {
    match error {
        PartitionError::NotLeader(_) | PartitionError::NotHosted => Code::NotLeaderOrFollower,
        PartitionError::FencedEpoch(_) => Code::FencedLeaderEpoch,
        PartitionError::UnknownEpoch => Code::UnknownLeaderEpoch,
        PartitionError::NotEnoughReplicas | PartitionError::ReplicasBehind => Code::NotEnoughReplicas,
        PartitionError::NotEnoughReplicasAfterAppend => Code::NotEnoughReplicasAfterAppend,
        PartitionError::OffsetNotAvailable => Code::OffsetNotAvailable,
        PartitionError::OutOfRange { .. } => Code::OffsetOutOfRange,
        PartitionError::MovedToBucket { .. } => Code::OffsetMovedToTieredStorage,
        PartitionError::UnknownReplica => Code::ReplicaNotAvailable,
        PartitionError::TransactionEnded => Code::InvalidTxnState,
        PartitionError::Mirror(MirrorRefusal::BeingPromoted) => Code::NotEnoughReplicas,
        PartitionError::Mirror(_) => Code::PolicyViolation,
        PartitionError::Append(error) => append(error),
        // Retriable, with a metadata refresh: leadership is moving to a replica that is whole.
        PartitionError::Storage(_) | PartitionError::Damaged { .. } => Code::KafkaStorageError,
    }
}

/// Returns the leader that an error names, if it names one.
pub(crate) fn leader_hint(error: &PartitionError) -> Option<LeaderHint> {
    match error {
        PartitionError::NotLeader(hint) | PartitionError::FencedEpoch(hint) => Some(*hint),
        _ => None,
    }
}

/// Whether an answer with this code names the current leader (KIP-951).
pub(crate) fn wants_leader(code: Code) -> bool {
    matches!(code, Code::NotLeaderOrFollower | Code::FencedLeaderEpoch)
}

fn append(error: &AppendError) -> Code {
    match error {
        AppendError::Invalid(error) => record(error),
        AppendError::TooLarge { .. } => Code::MessageTooLarge,
        AppendError::OutOfOrderSequence { .. } => Code::OutOfOrderSequenceNumber,
        AppendError::InvalidProducerEpoch { .. } => Code::InvalidProducerEpoch,
        AppendError::CoordinatorFenced { .. } => Code::TransactionCoordinatorFenced,
        AppendError::OpenTransaction { .. } => Code::InvalidTxnState,
        // Producers abort their transaction after this code, and go on in a new epoch.
        AppendError::SequenceOfEndedTransaction { .. } => Code::UnknownProducerId,
        AppendError::TooManyTransactions { .. } | AppendError::TooManyProducers(_) => Code::NotEnoughReplicas,
        // Only a follower's append fails like this, and it never answers a client.
        AppendError::NotContiguous { .. } => Code::UnknownServerError,
        AppendError::NoSpace | AppendError::Disk(_) | AppendError::Offline => Code::KafkaStorageError,
    }
}

pub(crate) fn record(error: &RecordError) -> Code {
    match error {
        // The batch may have been damaged on its way, so sending it again may help.
        RecordError::TooShort(_) | RecordError::BadLength { .. } | RecordError::BadCrc { .. } => Code::CorruptMessage,
        RecordError::UnsupportedMagic(_) => Code::UnsupportedForMessageFormat,
        RecordError::UnknownCompression(_) => Code::UnsupportedCompressionType,
        RecordError::TooLarge(_) | RecordError::TooLargeForNode { .. } => Code::MessageTooLarge,
        RecordError::ControlBatch | RecordError::BadCount { .. } | RecordError::Malformed(_) | RecordError::Empty => {
            Code::InvalidRecord
        }
    }
}

pub(crate) fn group(error: &GroupError) -> i16 {
    let code = match error {
        GroupError::NotCoordinator => Code::NotCoordinator,
        GroupError::Loading | GroupError::Shortage(_) => Code::CoordinatorLoadInProgress,
        GroupError::NotAvailable => Code::CoordinatorNotAvailable,
        GroupError::UnknownMember => Code::UnknownMemberId,
        GroupError::MemberIdRequired(_) => Code::MemberIdRequired,
        GroupError::IllegalGeneration => Code::IllegalGeneration,
        GroupError::RebalanceInProgress => Code::RebalanceInProgress,
        GroupError::InconsistentProtocol => Code::InconsistentGroupProtocol,
        GroupError::InvalidSessionTimeout => Code::InvalidSessionTimeout,
        GroupError::InvalidGroupId => Code::InvalidGroupId,
        GroupError::FencedInstance => Code::FencedInstanceId,
        GroupError::GroupFull => Code::GroupMaxSizeReached,
        GroupError::MemberTooLarge => Code::MessageTooLarge,
        GroupError::OffsetMetadataTooLarge => Code::OffsetMetadataTooLarge,
        GroupError::UnknownTopicOrPartition => Code::UnknownTopicOrPartition,
        GroupError::NonEmptyGroup | GroupError::OpenTransaction | GroupError::WaitingLetters(_) => Code::NonEmptyGroup,
        GroupError::FencedProducer => Code::InvalidProducerEpoch,
        GroupError::TransactionEnded => Code::InvalidTxnState,
        GroupError::GroupNotFound | GroupError::OtherType(_) => Code::GroupIdNotFound,
        GroupError::UnstableOffset => Code::UnstableOffsetCommit,
        GroupError::UnknownTopicId => Code::UnknownTopicId,
        GroupError::UnsupportedCoordinator | GroupError::OtherTopology | GroupError::InvalidRequest(_) => {
            Code::InvalidRequest
        }
        GroupError::FencedMemberEpoch => Code::FencedMemberEpoch,
        GroupError::UnreleasedInstance => Code::UnreleasedInstanceId,
        GroupError::UnsupportedAssignor => Code::UnsupportedAssignor,
        GroupError::StaleMemberEpoch => Code::StaleMemberEpoch,
        GroupError::TopicDenied => Code::TopicAuthorizationFailed,
        GroupError::InvalidTopology(_) => Code::StreamsInvalidTopology,
        GroupError::FencedTopology => Code::StreamsTopologyFenced,
        GroupError::InvalidRegex => Code::InvalidRegularExpression,
        GroupError::SubscribedToTopic => Code::GroupSubscribedToTopic,
        GroupError::UnsupportedVersion => Code::UnsupportedVersion,
        GroupError::FencedStateEpoch => Code::FencedStateEpoch,
        GroupError::FencedLeaderEpoch => Code::FencedLeaderEpoch,
        GroupError::LateWrite => Code::DuplicateSequenceNumber,
    };
    code.code()
}

/// Translates errors about changes of the quorum's voters. Conditions that pass by themselves become a timeout, as in
/// Kafka, because the controller has already waited for them as long as the caller allowed.
pub(crate) fn voter(error: &VoterError) -> Code {
    match error {
        VoterError::AlreadyVotes(_) | VoterError::VotesWithOtherFolder { .. } => Code::DuplicateVoter,
        VoterError::NotAVoter(_) | VoterError::NotAMember(_) => Code::VoterNotFound,
        VoterError::OtherDirectory { .. } => Code::InvalidVoterKey,
        VoterError::Unreachable(_)
        | VoterError::NotCaughtUp { .. }
        | VoterError::InProgress
        | VoterError::NoMajority { .. }
        | VoterError::Unknown => Code::RequestTimedOut,
        VoterError::LastVoter(_)
        | VoterError::WouldLoseMajority { .. }
        | VoterError::NoNewFolder(_)
        | VoterError::NotLost(_)
        | VoterError::Refused(_) => Code::InvalidRequest,
    }
}

pub(crate) fn intent(error: &IntentError) -> Code {
    match error {
        IntentError::Metadata(error) => metadata(error),
        IntentError::InvalidTopicName(_) => Code::InvalidTopicException,
        IntentError::InvalidPartitions(_) => Code::InvalidPartitions,
        IntentError::InvalidReplicationFactor(_) => Code::InvalidReplicationFactor,
        IntentError::InvalidReplicaAssignment(_) => Code::InvalidReplicaAssignment,
        IntentError::InvalidConfig(_) => Code::InvalidConfig,
        IntentError::InvalidRequest(_) => Code::InvalidRequest,
        IntentError::ElectionNotNeeded => Code::ElectionNotNeeded,
        IntentError::PreferredLeaderNotAvailable(_) => Code::PreferredLeaderNotAvailable,
        IntentError::EligibleLeadersNotAvailable(_) => Code::EligibleLeadersNotAvailable,
        IntentError::NotRemovable(_) => Code::InvalidRequest,
    }
}

fn metadata(error: &MetadataError) -> Code {
    match error {
        MetadataError::TopicExists(_) => Code::TopicAlreadyExists,
        MetadataError::UnknownTopic | MetadataError::UnknownPartition => Code::UnknownTopicOrPartition,
        MetadataError::PartitionCountChanged => Code::InvalidPartitions,
        MetadataError::UnknownBroker(_) => Code::BrokerIdNotRegistered,
        MetadataError::StaleBrokerEpoch { .. } => Code::StaleBrokerEpoch,
        MetadataError::DuplicateBroker(_) => Code::DuplicateBrokerRegistration,
        MetadataError::StaleLeaderEpoch { .. } => Code::FencedLeaderEpoch,
        MetadataError::StalePartitionEpoch { .. } => Code::InvalidUpdateVersion,
        MetadataError::NotLeader(_) => Code::NotLeaderOrFollower,
        MetadataError::IneligibleReplica(_) => Code::IneligibleReplica,
        MetadataError::IneligibleLeader(_) | MetadataError::NoOtherReplica(_) => Code::EligibleLeadersNotAvailable,
        MetadataError::StaleGroup => Code::NotCoordinator,
        MetadataError::Invalid(_) | MetadataError::UnknownLink(_) | MetadataError::LinkExists(_) => {
            Code::InvalidRequest
        }
        MetadataError::MirrorRefused(_) | MetadataError::Protected(_) => Code::PolicyViolation,
        MetadataError::NoReassignment => Code::NoReassignmentInProgress,
        MetadataError::InvalidAssignment(_) => Code::InvalidReplicaAssignment,
    }
}

/// All errors but a refusal are retriable: admin clients then look for another broker or ask again.
pub(crate) fn submit(error: &SubmitError) -> Code {
    match error {
        SubmitError::NoController | SubmitError::Stopping => Code::NotController,
        SubmitError::Timeout(_) | SubmitError::Unreachable(_) => Code::RequestTimedOut,
        SubmitError::Refused(_) => Code::InvalidRequest,
        // Kafka's clients reach the features only through configs.
        SubmitError::NeedsLevel(_) => Code::InvalidConfig,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::*;
    use std::io;
    use std::time::Duration;

    const HINT: LeaderHint = LeaderHint { leader: Some(BrokerId(1)), epoch: LeaderEpoch(4) };

    #[test]
    fn produce_errors_are_retriable_only_if_a_retry_can_help() {
        let again = [
            PartitionError::NotLeader(HINT),
            PartitionError::NotHosted,
            PartitionError::FencedEpoch(HINT),
            PartitionError::UnknownEpoch,
            PartitionError::NotEnoughReplicas,
            PartitionError::ReplicasBehind,
            PartitionError::NotEnoughReplicasAfterAppend,
            PartitionError::OffsetNotAvailable,
            PartitionError::UnknownReplica,
            PartitionError::Append(AppendError::NoSpace),
            PartitionError::Append(AppendError::Disk(io::Error::other("x"))),
            PartitionError::Append(AppendError::Offline),
            PartitionError::Append(AppendError::Invalid(RecordError::BadCrc { stored: 1, computed: 2 })),
            PartitionError::Storage(String::new()),
        ];
        for error in again {
            assert!(partition(&error).is_retriable(), "{error}");
        }
        let never = [
            PartitionError::OutOfRange { asked: Offset(9), start: Offset(0), end: Offset(1) },
            PartitionError::Append(AppendError::TooLarge { size: 2, limit: 1 }),
            PartitionError::Append(AppendError::OutOfOrderSequence { producer: ProducerId(1), given: 3, expected: 2 }),
            PartitionError::Append(AppendError::Invalid(RecordError::ControlBatch)),
            PartitionError::Append(AppendError::Invalid(RecordError::UnsupportedMagic(1))),
            PartitionError::Append(AppendError::Invalid(RecordError::UnknownCompression(7))),
        ];
        for error in never {
            assert!(!partition(&error).is_retriable(), "{error}");
        }
    }

    #[test]
    fn the_codes_clients_act_on_have_kafkas_numbers() {
        let fenced = AppendError::InvalidProducerEpoch {
            producer: ProducerId(1),
            given: ProducerEpoch(0),
            current: ProducerEpoch(1),
        };
        for (code, number) in [
            (partition(&PartitionError::NotLeader(HINT)), 6),
            (partition(&PartitionError::FencedEpoch(HINT)), 74),
            (partition(&PartitionError::UnknownEpoch), 75),
            (partition(&PartitionError::NotEnoughReplicas), 19),
            (partition(&PartitionError::NotEnoughReplicasAfterAppend), 20),
            (partition(&PartitionError::OffsetNotAvailable), 78),
            (append(&fenced), 47),
            (append(&AppendError::NoSpace), 56),
            (record(&RecordError::TooShort(3)), 2),
            (record(&RecordError::Empty), 87),
        ] {
            assert_eq!(code.code(), number);
        }
    }

    #[test]
    fn a_missing_controller_is_retriable() {
        let errors = [
            SubmitError::NoController,
            SubmitError::Stopping,
            SubmitError::Timeout(Duration::from_secs(1)),
            SubmitError::Unreachable(String::new()),
        ];
        assert!(errors.iter().all(|error| submit(error).is_retriable()));
        assert!(!submit(&SubmitError::Refused("too large".into())).is_retriable(), "it would be refused again");
    }

    #[test]
    fn only_errors_about_leadership_name_the_leader() {
        assert_eq!(leader_hint(&PartitionError::FencedEpoch(HINT)), Some(HINT));
        assert_eq!(leader_hint(&PartitionError::UnknownEpoch), None);
        assert!(wants_leader(Code::NotLeaderOrFollower) && !wants_leader(Code::UnknownLeaderEpoch));
    }
}
