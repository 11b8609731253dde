//! The errors of replicas. Other rooms translate [`PartitionError`] into the codes of their protocol.

use highwater_ids::*;
use highwater_log::error::{AppendError, TruncateError};
use highwater_platform::disk;
use highwater_records::error::RecordError;
use std::io;

/// The current leader and its epoch. Sent to a client with an error, so that it need not ask for them (KIP-951).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderHint {
    pub leader: Option<BrokerId>,
    pub epoch: LeaderEpoch,
}

/// Why a partition refused a request.
#[derive(Debug, thiserror::Error)]
pub enum PartitionError {
    #[error("this broker does not lead the partition")]
    NotLeader(LeaderHint),
    #[error("the request's leader epoch is older than the current one")]
    FencedEpoch(LeaderHint),
    /// The caller knows a newer epoch than this node's image (replication.md, rule 15).
    #[error("the request's leader epoch is newer than this broker knows")]
    UnknownEpoch,
    #[error("the partition is not hosted here")]
    NotHosted,
    #[error("fewer than min.insync.replicas are in sync")]
    NotEnoughReplicas,
    /// Nothing was appended. The error passes once the replicas have caught up or left the ISR.
    #[error("the in-sync replicas are too far behind, so the leader takes no more records for now")]
    ReplicasBehind,
    #[error("the records were appended, but the ISR shrank below min.insync.replicas before they were replicated")]
    NotEnoughReplicasAfterAppend,
    #[error("the high watermark of the new leader is not known yet")]
    OffsetNotAvailable,
    #[error("offset {asked} is outside {start}..={end}")]
    OutOfRange { asked: Offset, start: Offset, end: Offset },
    /// Only followers get this. They begin again at the tiered end.
    #[error("the records below offset {local_start} are only in the bucket")]
    MovedToBucket { local_start: Offset },
    /// The fetching replica is not in the replica set, or its broker epoch is stale.
    #[error("the fetching replica is not known to this leader")]
    UnknownReplica,
    /// A marker or a new leader epoch came since the guard was taken. Nothing was appended.
    #[error("the producer's transaction may have ended in this partition since it was verified")]
    TransactionEnded,
    #[error(transparent)]
    Mirror(#[from] MirrorRefusal),
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error("the log cannot be read or written: {0}")]
    Storage(String),
    /// Records in this range were appended, but cannot be read back.
    #[error("the records from {from} to {to} are damaged on this replica's disk")]
    Damaged {
        from: Offset,
        to: Offset,
        /// No other replica has the records, not even a stopped one. Only then may a reader skip them.
        alone: bool,
    },
}

/// Why a partition that is or was a mirror refused a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MirrorRefusal {
    #[error("the topic is a mirror, and only its link writes to it; write to the source, or promote the topic")]
    ReadOnly,
    #[error("the topic is being promoted, and takes writes in a moment")]
    BeingPromoted,
    #[error(
        "producer id {0} was given out both here and by this topic's former source; restart the producer, with a new \
         transactional id if it has one"
    )]
    RetiredProducerId(ProducerId),
}

/// Why a follower could not use the leader's answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum FollowError {
    #[error("this replica has changed its leader or its log since the fetch began")]
    Superseded,
    /// The leader was deposed while it read. The batch is another leader's, and does not show where the logs diverge.
    #[error("a batch of epoch {given} came from the leader of epoch {followed}")]
    NewerEpoch { given: LeaderEpoch, followed: LeaderEpoch },
    #[error("the leader's batches are damaged: {0}")]
    Records(#[from] RecordError),
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(
        "the leader's log ends at {to}, below this replica's high watermark {high_watermark}: truncating would lose \
         acknowledged records, and the metadata records neither an unclean election nor the loss of the only copy's \
         page cache; this replica stops until the partition has another leader"
    )]
    BelowHighWatermark { to: Offset, high_watermark: Offset },
    #[error("the leader has no record at {end}, where this log ends, although its log starts at {start}")]
    OutOfRange { start: Offset, end: Offset },
    /// This copy is damaged. It is checked and repaired before it is truncated.
    #[error("this log cannot be truncated before it is repaired: {0}")]
    Damaged(TruncateError),
    #[error("the log cannot be read or written: {0}")]
    Storage(#[from] io::Error),
}

impl FollowError {
    /// Returns whether the records cannot come from an intact log, so that the leader's copy may be damaged.
    pub(crate) fn is_suspicious(&self) -> bool {
        match self {
            FollowError::Records(_) | FollowError::NewerEpoch { .. } => true,
            FollowError::Append(error) => {
                matches!(error, AppendError::Invalid(_) | AppendError::NotContiguous { .. })
            }
            FollowError::Superseded
            | FollowError::BelowHighWatermark { .. }
            | FollowError::OutOfRange { .. }
            | FollowError::Damaged(_)
            | FollowError::Storage(_) => false,
        }
    }

    /// Returns whether fetching again in this leader epoch cannot help.
    pub(crate) fn is_final(&self) -> bool {
        match self {
            FollowError::Records(_)
            | FollowError::OutOfRange { .. }
            | FollowError::NewerEpoch { .. }
            | FollowError::Damaged(_) => false,
            FollowError::Append(error) => matches!(error, AppendError::Disk(_) | AppendError::Offline),
            FollowError::Storage(error) => !disk::is_transient(error),
            FollowError::Superseded | FollowError::BelowHighWatermark { .. } => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_goes_on_after_a_passing_error() {
        let full = || io::Error::from(io::ErrorKind::StorageFull);
        for error in [FollowError::Append(AppendError::NoSpace), FollowError::Storage(full())] {
            assert!(!error.is_final(), "{error}");
        }
        for error in [FollowError::Append(AppendError::Offline), FollowError::Storage(io::Error::other("EIO"))] {
            assert!(error.is_final(), "{error}");
        }
    }
}
