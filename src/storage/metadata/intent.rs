//! Requests that any node may send to the controller, such as "create this topic with 3 partitions".
//!
//! The controller completes an intent: it chooses the brokers of a new topic, for example. It turns the intent into a
//! [`Command`] and answers once that is committed. The sender then waits until its own image has applied the command.
//! So a client that created a topic sees the topic on the node that it asked.

use super::access::change::AccessChange;
use super::balance::{BalanceReport, BalanceRequest};
use super::bucket_change::BucketChange;
use super::command::*;
use super::group_change::GroupFeature;
use super::image::hold::HoldPart;
use super::levels::{NeedsLevel, UpgradeRequest};
use super::mirror_change::{MirrorChange, TopicOrigin};
use super::tier_change::{DisksReport, TierChange};
use super::voters::report::QuorumReport;
use super::voters::request::{VoterChange, VoterError, VoterOutcome};
use highwater_ids::*;
use highwater_proto::metadata::{HistoryChange, LeadersChange, SetChange};
use prost::Message;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

/// A request to the controller. Nodes of neighbouring releases exchange intents, so new variants go to the end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Intent {
    CreateTopics {
        topics: Vec<TopicIntent>,
        validate_only: bool,
    },
    DeleteTopics {
        topics: Vec<TopicId>,
    },
    CreatePartitions {
        topics: Vec<PartitionsIntent>,
        validate_only: bool,
    },
    AlterIsr {
        broker: BrokerId,
        epoch: BrokerEpoch,
        proposals: Vec<IsrProposal>,
    },
    SetConfigs {
        changes: Vec<ConfigChange>,
        validate_only: bool,
    },
    AllocateProducerIds {
        broker: BrokerId,
        epoch: BrokerEpoch,
    },
    /// Answers one result for each change. Several changes of one group are applied in their order.
    ChangeGroups(Vec<GroupChange>),
    /// Begins a clean stop. Another in-sync replica takes over each partition that the broker leads. The broker also
    /// leaves every ISR that is large enough for acks=all without it.
    BeginShutdown {
        broker: BrokerId,
        epoch: BrokerEpoch,
    },
    /// Ends a clean stop: fences the broker that asks.
    FenceSelf {
        broker: BrokerId,
        epoch: BrokerEpoch,
    },
    /// Makes the preferred replicas lead again. Answers one result for each partition.
    ElectPreferred {
        partitions: Vec<TopicPartition>,
    },
    /// Moves partitions to other replicas, or cancels moves. Answers one result for each wish.
    AlterReassignments {
        wishes: Vec<ReassignmentWish>,
        /// Refuses a target with another number of replicas (KIP-860).
        keep_replication_factor: bool,
    },
    /// Elects a leader for partitions that have none, even a replica that may lack acknowledged records. Answers one
    /// result for each partition.
    ElectUnclean {
        partitions: Vec<TopicPartition>,
    },
    /// Begins or ends the draining of a broker. A draining broker hands over its leaders and gets no new replicas.
    SetDraining {
        broker: BrokerId,
        draining: bool,
    },
    /// Moves every replica of a broker to other brokers. Partitions that are already leaving the broker keep their
    /// targets.
    MoveAway {
        broker: BrokerId,
    },
    /// Removes a fenced broker from the cluster. With `force`, the broker may still have replicas, as long as each
    /// partition has another replica with all acknowledged records.
    UnregisterBroker {
        broker: BrokerId,
        force: bool,
    },
    /// Asks how far each member of the quorum has copied the metadata log. Only the controller knows.
    DescribeQuorum,
    ChangeVoters(VoterChange),
    /// Reports replicas on the asking broker whose bytes on disk are damaged. Answers one result for each.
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
    ChangeAccess(Vec<AccessChange>),
    /// Commits a Raft entry that changes nothing. Everything that was committed before has a lower index.
    Barrier,
    Balance(BalanceRequest),
    /// Answers one result for each change.
    ChangeMirrors(Vec<MirrorChange>),
    CreateMirrorTopics {
        link: String,
        topics: Vec<(TopicIntent, TopicOrigin)>,
    },
    GrowMirrorTopics {
        topics: Vec<PartitionsIntent>,
    },
    /// Commits manifests and log starts of tiered partitions that `broker` leads. Answers one result for each change.
    CommitTier {
        broker: BrokerId,
        changes: Vec<TierChange>,
    },
    /// Answers one result.
    ChangeBucket(BucketChange),
    /// Marks the first use of a type of group. Coordinators of release 0.5 wait for that mark.
    EnableGroups(GroupFeature),
    /// Answers with a barrier.
    Upgrade(UpgradeRequest),
    /// An encoded `SchemasChange`. Answers one result.
    ChangeSchemas(Vec<u8>),
    /// An encoded `HistoryChange`. The sender finds the outcome in the image.
    ChangeHistory(Vec<u8>),
    /// Answers one result.
    ReportDisks(DisksReport),
    /// An encoded `LeadersChange`. The sender finds the outcome in the image.
    ChangeByLeaders(Vec<u8>),
    /// Ends these parts of the hold on deletions.
    EndHold(Vec<HoldPart>),
    /// An encoded `SetChange`. Answers one result.
    ChangeSet(Vec<u8>),
}

impl From<LeadersChange> for Intent {
    fn from(change: LeadersChange) -> Intent {
        Intent::ChangeByLeaders(change.encode_to_vec())
    }
}

impl From<HistoryChange> for Intent {
    fn from(change: HistoryChange) -> Intent {
        Intent::ChangeHistory(change.encode_to_vec())
    }
}

impl From<SetChange> for Intent {
    fn from(change: SetChange) -> Intent {
        Intent::ChangeSet(change.encode_to_vec())
    }
}

/// A requested move of one partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReassignmentWish {
    pub partition: TopicPartition,
    /// The replicas to move to, the preferred leader first. `None` cancels the move under way.
    pub replicas: Option<Vec<BrokerId>>,
}

/// A topic to create.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TopicIntent {
    pub name: String,
    /// −1 stands for the config `num.partitions`.
    pub partitions: i32,
    /// −1 stands for the config `default.replication.factor`.
    pub replication_factor: i16,
    /// The replicas of each partition, if the client chooses them. The two fields above must then be −1.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
    pub configs: BTreeMap<String, String>,
}

/// A topic that is to get more partitions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PartitionsIntent {
    pub topic: String,
    /// The number of partitions afterwards.
    pub count: i32,
    /// The replicas of each added partition, if the client chooses them.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
}

/// The controller's answer. An intent with several items gets one result for each, in the same order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum IntentAnswer {
    Done,
    Topics(Vec<Result<TopicOutcome, IntentError>>),
    Isr(Vec<Result<PartitionEpoch, IntentError>>),
    Results(Vec<Result<(), IntentError>>),
    ProducerIds {
        first: ProducerId,
        count: i64,
    },
    Quorum(QuorumReport),
    Voters(Result<VoterOutcome, VoterError>),
    /// The index of the barrier's entry.
    Barrier(RaftIndex),
    Balance(Box<BalanceReport>),
}

/// A topic that was created or got more partitions. After a mere validation the id of a new topic is zero.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TopicOutcome {
    pub id: TopicId,
    pub partitions: i32,
    pub replication_factor: i16,
}

/// The reason why the controller refused one item. `kafka/errors.rs` translates it to Kafka's codes, `admin/context/errors.rs`
/// to those of gRPC.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum IntentError {
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    #[error("{0}")]
    InvalidTopicName(String),
    #[error("{0}")]
    InvalidPartitions(String),
    #[error("{0}")]
    InvalidReplicationFactor(String),
    #[error("{0}")]
    InvalidReplicaAssignment(String),
    #[error("{0}")]
    InvalidConfig(String),
    #[error("{0}")]
    InvalidRequest(String),
    #[error("the partition has the leader it should have")]
    ElectionNotNeeded,
    #[error("{0}")]
    PreferredLeaderNotAvailable(String),
    #[error("{0}")]
    EligibleLeadersNotAvailable(String),
    /// The broker cannot be drained or removed yet.
    #[error("{0}")]
    NotRemovable(String),
}

/// The reason why the sender of an intent got no answer from the controller.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    #[error("the cluster has no controller right now; retry")]
    NoController,
    #[error("no answer within {0:?}; the outcome is unknown")]
    Timeout(Duration),
    /// The controller may have carried out the intent, or a part of it, but its answer is missing.
    #[error("the outcome is unknown: {0}")]
    Unreachable(String),
    /// The controller refused the whole intent. Nothing changed, and a repetition would be refused, too.
    #[error("{0}")]
    Refused(String),
    /// The intent was not sent.
    #[error(transparent)]
    NeedsLevel(#[from] NeedsLevel),
    #[error("this node is stopping")]
    Stopping,
}

pub type SubmitFuture<'a> = Pin<Box<dyn Future<Output = Result<IntentAnswer, SubmitError>> + Send + 'a>>;

/// Sends intents to the controller, wherever it runs. `cluster/channel.rs` implements it, with a direct call on the
/// controller's own node and with gRPC on the others. While there is no controller, it retries until `timeout`.
pub trait ControllerChannel: Send + Sync + 'static {
    fn submit(&self, intent: Intent, timeout: Duration) -> SubmitFuture<'_>;
}
