//! The state and the role of a partition, as it reports them to others.

use crate::ids::*;

/// The state of one partition, as the describe commands show it.
#[derive(Clone, Debug)]
pub struct PartitionStatus {
    pub leader_epoch: LeaderEpoch,
    pub is_leader: bool,
    pub log_start: Offset,
    pub high_watermark: Offset,
    /// Consumers with read_committed read up to here.
    pub last_stable: Offset,
    pub log_end: Offset,
    pub durable_end: Offset,
    pub size_bytes: u64,
    /// Leader epoch of the last record; −1 if there is none.
    pub last_epoch: LeaderEpoch,
    /// On a leader: the end offset of each other replica, or `None` if that replica has not fetched in this leader
    /// epoch.
    pub followers: Vec<(BrokerId, Option<Offset>)>,
}

/// The role of a partition at one moment, to compare it before and after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RoleSnapshot {
    Leading(LeaderEpoch),
    Following { leader: Option<BrokerId>, epoch: LeaderEpoch },
    Stopped,
}
