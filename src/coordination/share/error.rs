//! The errors of share partitions and share sessions.

use highwater_budget::Shortage;
use highwater_ids::Offset;

/// Why a share partition refused a fetch or an acknowledgement.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShareError {
    #[error("this broker does not lead the partition")]
    NotLeader,
    #[error("the group's state of this partition was reset or unloaded; fetch again")]
    Unloaded,
    #[error("the group has acquired no records of this partition on this broker")]
    NotLoaded,
    #[error("the group's coordinator does not know this partition")]
    UnknownPartition,
    #[error("the group's coordinator has not stored the acknowledgements in time; the records may be delivered again")]
    NotStored,
    #[error("{0}")]
    Unreadable(String),
    #[error("the acknowledgements are malformed: {0}")]
    Malformed(&'static str),
    #[error("offset {0} has not been delivered")]
    NeverAcquired(Offset),
    #[error(
        "this member does not hold offset {0}; its lock may have expired (share.record.lock.duration.ms), or \
         ended with a change of leader"
    )]
    NotHeld(Offset),
    #[error("the group does not allow renewing locks (share.renew.acknowledge.enable)")]
    RenewDisabled,
    #[error(transparent)]
    NoMemory(#[from] Shortage),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    #[error("the member has no share session on this broker")]
    NotFound,
    #[error("the request does not have the share session's next epoch")]
    WrongEpoch,
    #[error("this broker has no room for the share session; see group.share.max.share.sessions, and its memory")]
    LimitReached,
}
