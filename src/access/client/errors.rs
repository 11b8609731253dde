//! Decides how to react to a Kafka error code.

use highwater_wire::error_code::{self, ErrorCode};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reaction {
    Done,
    /// The leader is another broker, or not elected yet.
    AskMetadata,
    /// The error passes by itself.
    Retry,
    /// The offset is not in the log, or no longer.
    OutOfRange,
    Final,
}

pub fn reaction(code: i16) -> Reaction {
    use ErrorCode::*;
    match ErrorCode::try_from_code(code) {
        // A duplicate is a batch that an earlier attempt had already written.
        None | Some(DuplicateSequenceNumber) => Reaction::Done,
        Some(OffsetOutOfRange) => Reaction::OutOfRange,
        Some(
            UnknownTopicOrPartition
            | UnknownTopicId
            | LeaderNotAvailable
            | NotLeaderOrFollower
            | BrokerNotAvailable
            | ReplicaNotAvailable
            | NetworkException
            | KafkaStorageError
            | FencedLeaderEpoch
            | UnknownLeaderEpoch
            | OffsetNotAvailable,
        ) => Reaction::AskMetadata,
        Some(
            RequestTimedOut
            | CoordinatorLoadInProgress
            | CoordinatorNotAvailable
            | NotEnoughReplicas
            | NotEnoughReplicasAfterAppend
            | ThrottlingQuotaExceeded,
        ) => Reaction::Retry,
        _ => Reaction::Final,
    }
}

/// Returns the name of an error code, with advice if rights are missing.
pub fn code_name(code: i16) -> String {
    use ErrorCode::*;
    let name = error_code::name(code).unwrap_or_else(|| format!("error {code}"));
    match ErrorCode::try_from_code(code) {
        Some(TopicAuthorizationFailed | GroupAuthorizationFailed | ClusterAuthorizationFailed) => {
            format!("{name}; the ACLs do not allow it (see `highwater acl list USER` and `highwater acl add`)")
        }
        _ => name,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duplicate_counts_as_written_and_a_gap_is_final() {
        assert_eq!(reaction(0), Reaction::Done);
        assert_eq!(reaction(46), Reaction::Done, "duplicate sequence number");
        assert_eq!(reaction(45), Reaction::Final, "out of order sequence number");
        assert_eq!(reaction(6), Reaction::AskMetadata, "not leader");
        assert_eq!(reaction(20), Reaction::Retry, "not enough replicas after append");
        assert_eq!(reaction(10), Reaction::Final, "message too large");
        assert_eq!(reaction(9_999), Reaction::Final);
        assert_eq!((code_name(6), code_name(9_999)), ("NOT_LEADER_OR_FOLLOWER".into(), "error 9999".into()));
    }
}
