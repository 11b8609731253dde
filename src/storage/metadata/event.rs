//! The consequences of committed commands. Brokers follow the image by these events, and Watch shows them.

use super::command::{ConfigResource, ElectionReason, FenceReason};
use highwater_ids::*;
use serde::{Deserialize, Serialize};

/// One observable consequence of a committed command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Event {
    BrokerRegistered {
        broker: BrokerId,
        epoch: BrokerEpoch,
        restarted: bool,
    },
    BrokerFenced {
        broker: BrokerId,
        epoch: BrokerEpoch,
        reason: FenceReason,
    },
    BrokerUnfenced {
        broker: BrokerId,
        epoch: BrokerEpoch,
    },
    BrokerShuttingDown {
        broker: BrokerId,
    },
    BrokerUnregistered {
        broker: BrokerId,
    },
    TopicCreated {
        topic: TopicId,
        name: String,
        partitions: i32,
    },
    TopicDeleted {
        topic: TopicId,
        name: String,
        partitions: i32,
    },
    PartitionsAdded {
        topic: TopicId,
        name: String,
        from: i32,
        to: i32,
    },
    /// Also sent for every partition of a created topic.
    LeaderElected {
        partition: TopicPartition,
        topic: String,
        old: Option<BrokerId>,
        new: Option<BrokerId>,
        epoch: LeaderEpoch,
        reason: ElectionReason,
    },
    IsrChanged {
        partition: TopicPartition,
        topic: String,
        old: Vec<BrokerId>,
        new: Vec<BrokerId>,
        elr: Vec<BrokerId>,
        epoch: PartitionEpoch,
    },
    ConfigChanged {
        resource: ConfigResource,
        names: Vec<String>,
    },
    /// Sent once a group's write is complete, not for its earlier parts.
    GroupChanged {
        group: String,
        /// The generation or epoch; −1 if the group was removed.
        generation: i32,
        members: i32,
    },
    FeatureFinalized {
        name: String,
        level: i16,
    },
    /// The controller changed, because a Raft term began. No command causes this event; each node records it when it
    /// learns of the change.
    ControllerElected {
        controller: Option<BrokerId>,
        term: u64,
    },
    /// A move to other replicas began, or got another target.
    ReassignmentBegan {
        partition: TopicPartition,
        topic: String,
        from: Vec<BrokerId>,
        to: Vec<BrokerId>,
    },
    ReassignmentCompleted {
        partition: TopicPartition,
        topic: String,
        replicas: Vec<BrokerId>,
    },
    /// The move was cancelled, and the replicas from before it are back.
    ReassignmentCancelled {
        partition: TopicPartition,
        topic: String,
        replicas: Vec<BrokerId>,
    },
    /// Draining began or ended.
    BrokerDraining {
        broker: BrokerId,
        draining: bool,
    },
    /// A replica found its bytes damaged from offset `from` on. It has left ISR and ELR, and fetches them again.
    ReplicaDamaged {
        partition: TopicPartition,
        topic: String,
        broker: BrokerId,
        from: Offset,
    },
    /// A mirror topic has a new state. If `topic` is empty, the link itself was created or deleted.
    MirrorChanged {
        link: String,
        topic: String,
        state: String,
    },
}

impl Event {
    /// Returns the partition that this event is about, if there is one.
    pub fn partition(&self) -> Option<TopicPartition> {
        match self {
            Event::LeaderElected { partition, .. }
            | Event::IsrChanged { partition, .. }
            | Event::ReassignmentBegan { partition, .. }
            | Event::ReassignmentCompleted { partition, .. }
            | Event::ReassignmentCancelled { partition, .. }
            | Event::ReplicaDamaged { partition, .. } => Some(*partition),
            _ => None,
        }
    }
}

/// An event with the Raft index of the command that caused it.
#[derive(Clone, Debug, PartialEq)]
pub struct IndexedEvent {
    pub index: RaftIndex,
    /// In milliseconds since 1970; `None` if no node noted the time.
    pub at_ms: Option<i64>,
    pub event: Event,
}
