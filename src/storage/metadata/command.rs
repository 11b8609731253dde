//! The commands that change the cluster's metadata, and their answers.
//!
//! A [`Command`] is one Raft entry. `apply` (in [`super::image`]) turns the current image into the next one. It is
//! deterministic: it uses no clock, no random numbers and no I/O. The controller makes every choice that needs
//! knowledge from outside the image (placement, liveness, the time) and puts the result into the command. `apply`
//! checks every epoch again, because a proposal may be stale by the time it is committed.

use super::access::change::AccessChange;
use super::bucket_change::BucketChange;
use super::mirror_change::{MirrorChange, TopicOrigin};
use super::tier_change::TierChange;
use highwater_ids::*;
use highwater_proto::metadata as stored;
use prost::Message;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub use super::group_change::GroupChange;

/// One change of the cluster's metadata. An encoded command has at most 256 KiB; the controller splits larger changes.
/// Old log entries must stay readable, so variants never change their fields. New commands are kinds of `Change`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "a command is on its own, and a registration is the first of many")]
pub enum Command {
    RegisterBroker(BrokerRegistration),
    /// Fences brokers, takes them out of every ISR and elects new leaders for their partitions, all in one `apply`
    /// (replication.md, rule 7).
    FenceBrokers {
        brokers: Vec<(BrokerId, BrokerEpoch)>,
        reason: FenceReason,
    },
    UnfenceBroker {
        broker: BrokerId,
        epoch: BrokerEpoch,
    },
    BeginShutdown {
        broker: BrokerId,
        epoch: BrokerEpoch,
    },
    UnregisterBroker {
        broker: BrokerId,
    },
    CreateTopics {
        topics: Vec<NewTopic>,
    },
    DeleteTopics {
        topics: Vec<TopicId>,
    },
    CreatePartitions {
        topics: Vec<NewPartitions>,
    },
    AlterIsr {
        broker: BrokerId,
        epoch: BrokerEpoch,
        proposals: Vec<IsrProposal>,
    },
    ElectLeaders {
        elections: Vec<Election>,
    },
    SetConfigs {
        changes: Vec<ConfigChange>,
    },
    AllocateProducerIds {
        broker: BrokerId,
        epoch: BrokerEpoch,
        count: i64,
    },
    /// Answers one result for each change. Several changes of one group are applied in their order.
    ChangeGroups {
        changes: Vec<GroupChange>,
    },
    /// Sets the value of a finalized feature, such as `metadata.version`.
    FinalizeFeature {
        name: String,
        level: i16,
    },
    /// Gives the cluster its id, for good: the first command of the cluster's first controller.
    FormCluster {
        cluster_id: ClusterId,
    },
    /// Moves partitions to other replicas, or cancels moves (KIP-455).
    AlterReassignments {
        changes: Vec<ReassignmentChange>,
    },
    /// Begins or ends the draining of a broker. When it begins, the broker hands over its partitions in the same
    /// `apply`. It keeps, and later gets, only those that no other broker can lead.
    SetDraining {
        broker: BrokerId,
        draining: bool,
    },
    /// Reports copies whose bytes changed on disk. They leave ISR, ELR and leadership before they are repaired.
    ReportDamage {
        broker: BrokerId,
        epoch: BrokerEpoch,
        reports: Vec<DamageReport>,
    },
    /// Reports replicas that were lost with a log folder. Unlike a damaged replica, even the last one leaves the ISR.
    ReportLoss {
        broker: BrokerId,
        epoch: BrokerEpoch,
        reports: Vec<DamageReport>,
    },
    /// Changes users, delegation tokens, ACLs and quotas. Answers one result for each change.
    ChangeAccess {
        changes: Vec<AccessChange>,
    },
    /// Answers one result for each change.
    ChangeMirrors {
        changes: Vec<MirrorChange>,
    },
    CreateMirrorTopics {
        link: String,
        topics: Vec<(NewTopic, TopicOrigin)>,
        at_ms: i64,
    },
    GrowMirrorTopics {
        topics: Vec<NewPartitions>,
    },
    /// Commits manifests and log starts of tiered partitions that `broker` leads. Answers one result for each change.
    CommitTier {
        broker: BrokerId,
        changes: Vec<TierChange>,
    },
    /// Changes the ownership of the bucket, or restores partitions from it.
    ChangeBucket(BucketChange),
    /// An encoded [`stored::Change`].
    Change(Vec<u8>),
}

impl From<stored::change::Kind> for Command {
    fn from(kind: stored::change::Kind) -> Command {
        Command::Change(stored::Change { kind: Some(kind) }.encode_to_vec())
    }
}

/// A new target for one partition's replicas.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReassignmentChange {
    pub partition: TopicPartition,
    pub partition_epoch: PartitionEpoch,
    /// In preference order; `None` cancels the move under way.
    pub replicas: Option<Vec<BrokerId>>,
}

/// The address of one listener of a broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// The listener's name. Clients get the addresses of the listener that their request came in on.
    pub listener: String,
    pub host: String,
    pub port: u16,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BrokerRegistration {
    pub broker: BrokerId,
    pub directory: DirectoryId,
    pub incarnation: IncarnationId,
    /// The machine's boot id; with `clean_stop` it tells whether the page cache survived (replication.md, rule 9).
    pub boot_id: String,
    pub clean_stop: bool,
    /// The folder's disk failed earlier, so its content is not trusted (replication.md, rule 19).
    pub data_lost: bool,
    pub kafka_endpoints: Vec<Endpoint>,
    pub replica_endpoint: Endpoint,
    pub cluster_endpoint: Endpoint,
    pub admin_endpoint: Endpoint,
    pub rack: Option<String>,
    pub version: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FenceReason {
    /// No heartbeat of the broker was answered for the length of the session timeout.
    SessionExpired,
    /// The connection broke, and a new dial of the same address was refused, unreachable or silent.
    ConnectionLost,
    /// The broker asked for it as the last step of a clean stop.
    Shutdown,
    /// A newer process of the same broker registered.
    Restarted,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NewTopic {
    pub name: String,
    pub id: TopicId,
    /// Replicas by partition, the preferred leader first.
    pub assignments: Vec<Vec<BrokerId>>,
    pub configs: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NewPartitions {
    pub topic: TopicId,
    /// The partition count that the proposer saw. The command is refused as stale if the count has changed since.
    pub expected_count: i32,
    pub assignments: Vec<Vec<BrokerId>>,
}

/// A compare-and-set of one partition's ISR (replication.md, rule 1).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct IsrProposal {
    pub partition: TopicPartition,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// Each proposed member, with the broker epoch under which the leader knows it.
    pub isr: Vec<(BrokerId, BrokerEpoch)>,
}

/// A damaged copy on the reporting broker.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DamageReport {
    pub partition: TopicPartition,
    /// The leader epoch that the reporter knows. A report that arrives after a repair carries an old one and is
    /// refused.
    pub leader_epoch: LeaderEpoch,
    /// The offset at which the damage begins.
    pub from: Offset,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Election {
    pub partition: TopicPartition,
    pub partition_epoch: PartitionEpoch,
    pub leader: BrokerId,
    pub reason: ElectionReason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ElectionReason {
    /// The topic or partition was created.
    Created,
    /// The old leader was fenced.
    Fenced(FenceReason),
    /// The old leader is shutting down and hands over.
    Shutdown,
    /// Leadership went back to the preferred replica, the first of the assignment.
    Preferred,
    /// A broker came back to a partition that had no leader.
    Returned,
    /// The new leader comes from outside the ISR, so acked records may be lost. Happens only where it is allowed.
    Unclean,
    /// The replicas were moved, and the old leader or a follower is no longer one of them.
    Reassigned,
    /// The old leader is being drained.
    Drained,
    /// A replica's bytes are damaged. A damaged leader hands over. For a damaged follower the leader stays, and begins
    /// an epoch in which that follower counts as empty.
    Damaged,
    /// The topic's durability changed from page-cache to sync. The leader stays, and begins an epoch in which records
    /// that are only in page caches no longer count.
    Durability,
    /// The partition became a mirror, or ceased to be one. The leader stays.
    Mirror,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ConfigResource {
    Topic(String),
    Broker(BrokerId),
    /// The default of all brokers (`--entity-default`).
    BrokerDefault,
    Group(String),
    /// A subscription to the metrics of clients (KIP-714), by its name.
    ClientMetrics(String),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConfigChange {
    pub resource: ConfigResource,
    /// `None` deletes the override.
    pub set: BTreeMap<String, Option<String>>,
}

/// The answer that the proposer of a committed command gets.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Answer {
    Done,
    Registered {
        epoch: BrokerEpoch,
    },
    /// One result for each topic or partition, in the order of the command.
    Topics(Vec<Result<TopicId, MetadataError>>),
    Isr(Vec<Result<PartitionEpoch, MetadataError>>),
    Elections(Vec<Result<(), MetadataError>>),
    Configs(Vec<Result<(), MetadataError>>),
    ProducerIds {
        first: ProducerId,
        count: i64,
    },
    Refused(MetadataError),
    Reassignments(Vec<Result<(), MetadataError>>),
    Groups(Vec<Result<(), MetadataError>>),
    Access(Vec<Result<(), MetadataError>>),
    Mirrors(Vec<Result<(), MetadataError>>),
    Tiers(Vec<Result<(), MetadataError>>),
}

/// Why `apply` refused a command or a part of it. Every node refuses the same way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum MetadataError {
    #[error("topic {0} exists already")]
    TopicExists(String),
    #[error("no such topic")]
    UnknownTopic,
    #[error("no such partition")]
    UnknownPartition,
    #[error("the partition count changed meanwhile; read it again and retry")]
    PartitionCountChanged,
    #[error("broker {0} is not registered")]
    UnknownBroker(BrokerId),
    #[error("broker {broker} has epoch {current}, the request carries {given}")]
    StaleBrokerEpoch { broker: BrokerId, given: BrokerEpoch, current: BrokerEpoch },
    #[error("broker {0} is registered by another live process")]
    DuplicateBroker(BrokerId),
    #[error("the request's leader epoch {given} is not the current {current}")]
    StaleLeaderEpoch { given: LeaderEpoch, current: LeaderEpoch },
    #[error("the request's partition epoch {given} is not the current {current}")]
    StalePartitionEpoch { given: PartitionEpoch, current: PartitionEpoch },
    #[error("broker {0} is not the leader")]
    NotLeader(BrokerId),
    #[error("broker {0} may not join the ISR: it is fenced, shutting down, not a replica, or known by an older epoch")]
    IneligibleReplica(BrokerId),
    #[error("broker {0} cannot lead: it is not in sync and alive")]
    IneligibleLeader(BrokerId),
    #[error("the group's coordinator or revision changed meanwhile")]
    StaleGroup,
    #[error("{0}")]
    Invalid(String),
    #[error("no reassignment of the partition is under way")]
    NoReassignment,
    #[error("{0}")]
    InvalidAssignment(String),
    #[error("broker {0} is damaged, and no other replica that is alive holds all that was acknowledged")]
    NoOtherReplica(BrokerId),
    #[error("there is no link '{0}'")]
    UnknownLink(String),
    #[error("link '{0}' exists already")]
    LinkExists(String),
    /// The state of a link or of a mirror topic does not allow the change.
    #[error("{0}")]
    MirrorRefused(String),
    /// The topic has `highwater.protected=true`. Sent from level 6 on.
    #[error("{0}")]
    Protected(String),
}
