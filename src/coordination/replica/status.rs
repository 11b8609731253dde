//! The state and the role of a partition, as it reports them to others.

use highwater_ids::*;
use std::time::Duration;

/// The state of one partition, as the describe commands show it.
#[derive(Clone, Debug)]
pub struct PartitionStatus {
    pub leader_epoch: LeaderEpoch,
    pub is_leader: bool,
    /// The first offset that clients may read. In a tiered partition it may lie in the bucket.
    pub log_start: Offset,
    /// The first offset on the disk.
    pub local_start: Offset,
    pub high_watermark: Offset,
    /// Consumers with read_committed read up to here.
    pub last_stable: Offset,
    pub log_end: Offset,
    pub durable_end: Offset,
    /// The bytes on the disk.
    pub size_bytes: u64,
    /// Leader epoch of the last record; −1 if there is none.
    pub last_epoch: LeaderEpoch,
    /// On a leader: the end offset of each other replica, or `None` if that replica has not fetched in this leader
    /// epoch.
    pub followers: Vec<(BrokerId, Option<Offset>)>,
}

/// How far a follower is behind its leader.
#[derive(Clone, Copy, Debug, Default)]
pub struct FollowerLag {
    pub records: u64,
    /// The age of the oldest missing record. Zero outside the ISR.
    pub time: Duration,
}

/// The role of a partition at one moment, to compare it before and after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RoleSnapshot {
    Leading(LeaderEpoch),
    Following { leader: Option<BrokerId>, epoch: LeaderEpoch },
    Stopped,
}
