//! The changes of links and mirror topics, as intents and commands carry them. Variants are only added at the end.

use super::access::acl::Acl;
use super::image::mirrors::{Fault, LinkSettings, Seal, StopReason};
use highwater_ids::*;
use serde::{Deserialize, Serialize};

/// One change, applied whole or not at all. An empty list of topics stands for all topics of the link to which the
/// change can apply.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum MirrorChange {
    /// Succeeds also if the same link exists with the same `created_ms`, so that it may be repeated.
    CreateLink {
        name: String,
        settings: LinkSettings,
        source_cluster_id: String,
        created_ms: i64,
    },
    /// Replaces the settings. The source must stay the same cluster.
    AlterLink {
        name: String,
        settings: LinkSettings,
    },
    NoteCopiedAcls {
        link: String,
        added: Vec<Acl>,
        removed: Vec<Acl>,
    },
    /// Takes topics out of the link. Without topics it deletes the link. Promoted topics stay. Others are deleted if
    /// `deletes_copies` is set, and refused otherwise.
    Delete {
        link: String,
        topics: Vec<TopicId>,
        deletes_copies: bool,
    },
    Pause {
        link: String,
        topics: Vec<TopicId>,
    },
    /// Ends a pause, a stop or a promotion under way, and clears the faults of partitions.
    Resume {
        link: String,
        topics: Vec<TopicId>,
    },
    Stop {
        link: String,
        topics: Vec<TopicId>,
        reason: StopReason,
    },
    BeginPromotion {
        link: String,
        topics: Vec<TopicId>,
    },
    /// Returns those of the topics to mirroring that are being promoted.
    CancelPromotion {
        link: String,
        topics: Vec<TopicId>,
    },
    /// Lets sealed topics take writes. Refused unless each topic still has the given revision.
    Promote {
        link: String,
        topics: Vec<(TopicId, u64)>,
    },
    BeginFailover {
        link: String,
        topics: Vec<TopicId>,
    },
    /// Makes a topic of this cluster the mirror of its own former copy.
    Reverse {
        link: String,
        topic: ReversedTopic,
        cuts_tail: bool,
    },
    /// Counts only if `leader_epoch` and `attempt` are the partition's current ones.
    Report {
        partition: TopicPartition,
        leader_epoch: LeaderEpoch,
        attempt: u32,
        report: LeaderReport,
    },
    /// Gives out producer ids from `base` on. Brokers drop the blocks that they hold. With `retires_earlier`, promoted
    /// topics refuse the ids that this cluster has counted from zero.
    MoveProducerIds {
        base: i64,
        retires_earlier: bool,
    },
    /// Cuts a partition that has stopped because its source has other records, and lets it copy on from `common_end`.
    /// Counts only if `attempt` is the partition's current one.
    Rejoin {
        partition: TopicPartition,
        attempt: u32,
        common_end: Offset,
    },
    /// Stores the id of a source's topic that had none when the copy began.
    NoteSourceId {
        topic: TopicId,
        source_topic_id: TopicId,
    },
}

/// The source of a new mirror topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicOrigin {
    pub source_topic_id: TopicId,
    /// The highest leader epoch among the topic's partitions at the source.
    pub source_epoch: LeaderEpoch,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReversedTopic {
    pub topic: TopicId,
    pub origin: TopicOrigin,
    /// For each partition, the end of the records that both clusters have.
    pub common_ends: Vec<Offset>,
    pub at_ms: i64,
}

/// A finding of the leader of a mirror partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaderReport {
    Sealed(Seal),
    /// The source has more records than the seal covers.
    Unsealed,
    Fault(Fault),
    MissedTombstones,
    /// The source's leader epoch has come close to the floor.
    SourceEpoch(LeaderEpoch),
    /// The source continues the copy behind its newest fork, which has this epoch. Zero stands for no fork.
    PassedFork(LeaderEpoch),
}
