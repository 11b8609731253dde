//! The states of replicas, as reported by the brokers that host them. The image lacks them, because a log grows with
//! every record.

use highwater_ids::*;
use std::future::Future;
use std::pin::Pin;

/// The state of one replica of one partition, as its broker reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaState {
    pub partition: TopicPartition,
    pub is_leader: bool,
    pub leader_epoch: LeaderEpoch,
    /// Leader epoch of the last record; −1 if the log is empty.
    pub last_epoch: LeaderEpoch,
    pub log_start: Offset,
    pub log_end: Offset,
    pub durable_end: Offset,
    pub high_watermark: Offset,
    pub size_bytes: u64,
    /// On a leader: the progress of each other replica.
    pub followers: Vec<FollowerProgress>,
}

impl ReplicaState {
    /// The state of a replica whose log folder has failed. Its log ends at −1, so it is shorter than every other.
    pub fn offline(partition: TopicPartition) -> ReplicaState {
        let none = Offset(-1);
        ReplicaState {
            partition,
            is_leader: false,
            leader_epoch: LeaderEpoch::NONE,
            last_epoch: LeaderEpoch::NONE,
            log_start: none,
            log_end: none,
            durable_end: none,
            high_watermark: none,
            size_bytes: 0,
            followers: Vec::new(),
        }
    }

    pub fn is_offline(&self) -> bool {
        self.log_end < Offset::ZERO
    }
}

/// The progress of a follower, as its leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerProgress {
    pub broker: BrokerId,
    /// End of the follower's log. `None` until its first fetch in this leader epoch that agrees with the leader's log.
    pub end: Option<Offset>,
    /// Approximate bytes of the leader's log beyond `end`; `None` if unknown.
    pub lag_bytes: Option<u64>,
}

/// The states of the replicas that are open on that broker, or the reason why it did not answer.
pub type StatesFuture<'a> = Pin<Box<dyn Future<Output = Result<Vec<ReplicaState>, String>> + Send + 'a>>;

/// The space on the disk of one working log folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FolderSpace {
    pub total_bytes: u64,
    /// The free bytes without the folder's reserve.
    pub usable_bytes: u64,
    pub is_full: bool,
}

/// The working log folders of that broker, or the reason why it did not answer.
pub type FoldersFuture<'a> = Pin<Box<dyn Future<Output = Result<Vec<FolderSpace>, String>> + Send + 'a>>;

/// Asks brokers for the states of their replicas. Implemented by `cluster/`. Answers or fails within about two seconds.
pub trait ReplicaStates: Send + Sync + 'static {
    fn ask(&self, broker: BrokerId, partitions: Vec<TopicPartition>) -> StatesFuture<'_>;

    fn folders(&self, broker: BrokerId) -> FoldersFuture<'_>;
}
