//! The one place where errors of other modules become gRPC statuses.

use highwater_group::error::GroupError;
use highwater_log::error::AppendError;
use highwater_metadata::command::MetadataError;
use highwater_metadata::event_history::HistoryGone;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Topic;
use highwater_metadata::intent::{IntentError, SubmitError};
use highwater_metadata::voters::request::VoterError;
use highwater_mirror::cutover::CutoverError;
use highwater_quota::entity::InvalidQuota;
use highwater_registry::error::{ErrorKind, RegistryError};
use highwater_replica::deletion::TopicRefusal;
use highwater_replica::error::PartitionError;
use highwater_replica::produce::checks::Refusal;
use highwater_transaction::error::TransactionError;
use highwater_transaction::hanging::HangingError;
use std::sync::Arc;
use tonic::{Code, Response, Status};

/// The result of a method of a service.
pub(crate) type Reply<T> = Result<Response<T>, Status>;

/// Translates the failure of an intent as a whole. The codes tell "nothing happened" from "the outcome is unknown".
pub(crate) fn of_submit(error: &SubmitError) -> Status {
    let code = match error {
        SubmitError::NoController => Code::Unavailable,
        // The stop ends the wait for the controller, which may have the intent already.
        SubmitError::Stopping => {
            return Status::unknown("this node is stopping; check whether the change was made before you retry");
        }
        SubmitError::Timeout(_) => Code::DeadlineExceeded,
        SubmitError::Unreachable(_) => Code::Unknown,
        SubmitError::Refused(_) | SubmitError::NeedsLevel(_) => Code::FailedPrecondition,
    };
    Status::new(code, error.to_string())
}

/// Like [`of_submit`], for an intent that changes nothing.
pub(crate) fn of_query(error: &SubmitError) -> Status {
    match error {
        SubmitError::Stopping => Status::unavailable(error.to_string()),
        _ => of_submit(error),
    }
}

/// Translates the failure to describe a transactional id.
pub(crate) fn of_transaction(id: &str, error: TransactionError) -> Status {
    let code = match error {
        TransactionError::NotFound => Code::NotFound,
        TransactionError::InvalidId => Code::InvalidArgument,
        _ => Code::Unavailable,
    };
    Status::new(code, format!("'{id}': {error}"))
}

pub(crate) fn of_registry(error: RegistryError) -> Status {
    use ErrorKind::*;
    let code = match error.kind {
        NoSubject | NoVersion | NoSchema | NoConfig | NoMode => Code::NotFound,
        InvalidSchema | InvalidVersion | InvalidConfig | InvalidMode | InvalidSubject | InvalidRules | TooLarge => {
            Code::InvalidArgument
        }
        SubjectDeleted | SubjectNotDeleted | VersionDeleted | VersionNotDeleted => Code::FailedPrecondition,
        NotPermitted | Referenced | ContextNotEmpty | Incompatible => Code::FailedPrecondition,
        Denied => Code::PermissionDenied,
        Unavailable => Code::Unavailable,
    };
    Status::new(code, error.message)
}

/// Translates a topic's refusal of a single record.
pub(crate) fn of_refusal(refusal: &Refusal) -> Status {
    Status::invalid_argument(match refusal {
        Refusal::Rejected { first, .. } => first.reason.to_string(),
        _ => refusal.to_string(),
    })
}

/// Translates the failure of an append, after which the log does not have the records.
pub(crate) fn of_append(error: &PartitionError) -> Status {
    let code = match error {
        PartitionError::Append(AppendError::Invalid(_) | AppendError::TooLarge { .. }) => Code::InvalidArgument,
        PartitionError::Mirror(_) => Code::FailedPrecondition,
        _ => Code::Unavailable,
    };
    Status::new(code, format!("the record was not written: {error}"))
}

pub(crate) fn of_hanging(error: &HangingError) -> Status {
    let code = match error {
        HangingError::NoSuchTransaction { .. } => Code::NotFound,
        HangingError::NotHanging { .. } => Code::FailedPrecondition,
        HangingError::Partition(_)
        | HangingError::CoordinatorsUnavailable { .. }
        | HangingError::LeadersUnconfirmed => Code::Unavailable,
        HangingError::NotReplicated => Code::DeadlineExceeded,
    };
    Status::new(code, error.to_string())
}

/// Translates the controller's refusal of one item.
pub(crate) fn of_intent(error: &IntentError) -> Status {
    let code = match error {
        IntentError::Metadata(error) => code_of_metadata(error),
        IntentError::InvalidTopicName(_)
        | IntentError::InvalidPartitions(_)
        | IntentError::InvalidReplicationFactor(_)
        | IntentError::InvalidReplicaAssignment(_)
        | IntentError::InvalidConfig(_)
        | IntentError::InvalidRequest(_) => Code::InvalidArgument,
        IntentError::ElectionNotNeeded
        | IntentError::PreferredLeaderNotAvailable(_)
        | IntentError::EligibleLeadersNotAvailable(_)
        | IntentError::NotRemovable(_) => Code::FailedPrecondition,
    };
    Status::new(code, error.to_string())
}

/// Translates the refusal of the coordinator of `group`, or its absence.
pub(crate) fn of_group(group: &str, error: &GroupError) -> Status {
    let code = match error {
        GroupError::NotCoordinator | GroupError::Loading | GroupError::NotAvailable => Code::Unavailable,
        GroupError::Shortage(_) => Code::ResourceExhausted,
        GroupError::GroupNotFound => Code::NotFound,
        GroupError::InvalidGroupId | GroupError::OffsetMetadataTooLarge | GroupError::UnknownTopicOrPartition => {
            Code::InvalidArgument
        }
        _ => Code::FailedPrecondition,
    };
    let message = match error {
        GroupError::GroupNotFound => format!("there is no consumer group '{group}'"),
        GroupError::NonEmptyGroup => format!("group '{group}' has members; stop its consumers first"),
        _ => error.to_string(),
    };
    Status::new(code, message)
}

/// Like [`of_group`], for a call that writes to the offsets partition. A write that failed may still be replicated.
pub(crate) fn of_group_change(group: &str, error: &GroupError) -> Status {
    match error {
        GroupError::NotCoordinator | GroupError::NotAvailable => Status::deadline_exceeded(
            "the group's coordinator could not confirm the change; check whether it was made before you retry",
        ),
        _ => of_group(group, error),
    }
}

/// Translates the failure of a change of voters.
pub(crate) fn of_voter(error: &VoterError) -> Status {
    let code = match error {
        VoterError::AlreadyVotes(_) | VoterError::VotesWithOtherFolder { .. } => Code::AlreadyExists,
        VoterError::NotAVoter(_) | VoterError::NotAMember(_) => Code::NotFound,
        VoterError::Unreachable(_) | VoterError::NotCaughtUp { .. } | VoterError::InProgress => Code::Aborted,
        VoterError::Unknown => Code::DeadlineExceeded,
        VoterError::OtherDirectory { .. }
        | VoterError::LastVoter(_)
        | VoterError::WouldLoseMajority { .. }
        | VoterError::NoMajority { .. }
        | VoterError::NoNewFolder(_)
        | VoterError::NotLost(_)
        | VoterError::Refused(_) => Code::FailedPrecondition,
    };
    Status::new(code, error.to_string())
}

fn code_of_metadata(error: &MetadataError) -> Code {
    match error {
        MetadataError::TopicExists(_) | MetadataError::LinkExists(_) => Code::AlreadyExists,
        MetadataError::UnknownLink(_) => Code::NotFound,
        MetadataError::MirrorRefused(_) | MetadataError::Protected(_) => Code::FailedPrecondition,
        MetadataError::UnknownTopic | MetadataError::UnknownPartition | MetadataError::UnknownBroker(_) => {
            Code::NotFound
        }
        MetadataError::PartitionCountChanged
        | MetadataError::StaleBrokerEpoch { .. }
        | MetadataError::StaleLeaderEpoch { .. }
        | MetadataError::StalePartitionEpoch { .. }
        | MetadataError::StaleGroup => Code::Aborted,
        MetadataError::DuplicateBroker(_)
        | MetadataError::NotLeader(_)
        | MetadataError::IneligibleReplica(_)
        | MetadataError::IneligibleLeader(_)
        | MetadataError::NoOtherReplica(_) => Code::FailedPrecondition,
        MetadataError::Invalid(_) => Code::InvalidArgument,
        MetadataError::NoReassignment | MetadataError::InvalidAssignment(_) => Code::FailedPrecondition,
    }
}

/// Returns the status for a watcher that asked for events that are no longer kept.
pub(crate) fn of_gone(gone: &HistoryGone) -> Status {
    Status::out_of_range(format!("{gone}; describe the cluster for what changed before that"))
}

/// Returns the status for a watcher that read so slowly that its next events are no longer kept.
pub(crate) fn of_slow_watcher(gone: &HistoryGone) -> Status {
    Status::resource_exhausted(format!("this watcher read too slowly: {gone}"))
}

/// Returns the status for a watcher whose next events were replaced by a snapshot. The image is at `index` now.
pub(crate) fn of_resync(index: u64) -> Status {
    Status::out_of_range(format!(
        "this node caught up by a snapshot, so the events up to index {index} are not here; resume from {index}, \
         or on another node"
    ))
}

pub(crate) fn of_purge(topic: &str, refusal: TopicRefusal) -> Status {
    match refusal {
        TopicRefusal::Unknown => no_topic(topic),
        _ => Status::failed_precondition(format!("cannot purge '{topic}': {refusal}")),
    }
}

pub(crate) fn of_cutover(error: CutoverError) -> Status {
    match &error {
        CutoverError::Submit(error) => of_submit(error),
        CutoverError::Source(_) => Status::unavailable(error.to_string()),
        _ => Status::failed_precondition(error.to_string()),
    }
}

pub(crate) fn of_quota(error: InvalidQuota) -> Status {
    Status::invalid_argument(error.to_string())
}

pub(crate) fn stopping() -> Status {
    Status::unavailable("the node is stopping")
}

pub(crate) fn find_topic<'a>(image: &'a Image, name: &str) -> Result<&'a Arc<Topic>, Status> {
    image.topic_by_name(name).ok_or_else(|| no_topic(name))
}

pub(crate) fn no_topic(name: &str) -> Status {
    Status::not_found(format!("there is no topic '{name:.300}'"))
}

/// Returns the status for a controller's answer of a kind that does not belong to the intent.
pub(crate) fn of_mismatch() -> Status {
    Status::internal("the controller's answer does not match the request; see the node's log")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn an_unknown_outcome_is_not_reported_as_retriable() {
        assert_eq!(of_submit(&SubmitError::NoController).code(), Code::Unavailable);
        assert_eq!(of_submit(&SubmitError::Timeout(Duration::from_secs(1))).code(), Code::DeadlineExceeded);
        assert_eq!(of_submit(&SubmitError::Unreachable("reset".into())).code(), Code::Unknown);
        assert_eq!(of_submit(&SubmitError::Stopping).code(), Code::Unknown);
    }

    #[test]
    fn refusals_keep_their_meaning_and_their_words() {
        let taken = of_intent(&MetadataError::TopicExists("orders".into()).into());
        assert_eq!(taken.code(), Code::AlreadyExists);
        assert!(taken.message().contains("orders"));
        assert_eq!(of_intent(&IntentError::InvalidConfig("no".into())).code(), Code::InvalidArgument);
        assert_eq!(of_intent(&MetadataError::PartitionCountChanged.into()).code(), Code::Aborted);
    }
}
