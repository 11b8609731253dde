//! The links that copy other clusters, and the topics that they write (docs/internals/mirroring.md).

use super::persistent;
use super::topics::Partition;
use crate::access::acl::{Acl, AclEntry};
use highwater_ids::*;
use imbl::{OrdMap, Vector};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Distance between the leader epochs of a source and those of its mirror. Java clients ignore metadata with a lower
/// epoch than one that they have seen.
pub const EPOCH_DISTANCE: i32 = 100_000;
/// Producer ids from here on belong to a random base. Kafka counts its own from zero, and never gets this far.
pub const PRODUCER_ID_BASE_MIN: i64 = 1 << 40;
/// Ids stay below 2^53, so that tools which read JSON numbers as doubles keep every digit.
pub const PRODUCER_ID_BASE_MAX: i64 = 1 << 52;
/// A receipt in [`Link::copied_acls`] is the ACL with this text before its host. No valid ACL has such a host.
pub const RECEIPT_PREFIX: &str = "seen:";

/// All links of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Mirrors {
    /// Counts the changes. Zero until the first one.
    pub revision: u64,
    #[serde(deserialize_with = "persistent::map")]
    pub links: OrdMap<String, Arc<Link>>,
    /// The topics that a link writes or once wrote, by their id in this cluster.
    #[serde(deserialize_with = "persistent::map")]
    pub topics: OrdMap<TopicId, Arc<MirrorTopic>>,
    /// The first producer id after the last move of the ids; zero if they never moved.
    pub producer_id_base: i64,
    /// This cluster gave out the ids below this one before it moved them. A source may have given out the same ids, so
    /// promoted topics refuse them.
    pub retired_producer_ids_end: i64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Link {
    pub name: String,
    pub settings: LinkSettings,
    /// The id of the source cluster, as its Metadata responses spell it.
    pub source_cluster_id: String,
    /// The whole link is paused, so it copies no metadata either.
    pub paused: bool,
    /// Names of topics that were taken out of the link. They are not copied again, although they match.
    pub removed_topics: BTreeSet<String>,
    /// The ACLs that the link created here. It deletes them once the source has revoked them. The set also holds
    /// receipts, which are no ACLs (`mirror/sync/acl_changes.rs`).
    pub copied_acls: BTreeSet<Acl>,
    pub created_ms: i64,
}

/// The operator's choices for a link. They hold no secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkSettings {
    /// Addresses of the source, each as `host:port`.
    pub bootstrap: Vec<String>,
    /// The name of a file in each node's `mirror.credentials.dir`. `None` stands for plain text without a login.
    pub credentials: Option<String>,
    /// Patterns of the topics to copy.
    pub topics: Vec<String>,
    /// Patterns of the groups whose offsets are copied.
    pub groups: Vec<String>,
    /// Further choices about the copying of metadata, by name.
    pub options: BTreeMap<String, String>,
}

/// The option of a link that follows a schema registry. It holds that registry's URL, or the name of its topic.
pub const SCHEMAS_OPTION: &str = "schemas";

impl Link {
    /// Returns the source's ACLs that the link has seen in force here.
    pub fn seen_acls(&self) -> impl Iterator<Item = Acl> {
        self.copied_acls.iter().filter_map(|Acl { pattern, entry }| {
            let host = entry.host.strip_prefix(RECEIPT_PREFIX)?.to_string();
            Some(Acl { pattern: pattern.clone(), entry: AclEntry { host, ..entry.clone() } })
        })
    }
}

impl LinkSettings {
    pub fn schemas(&self) -> Option<&str> {
        self.options.get(SCHEMAS_OPTION).map(String::as_str)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MirrorTopic {
    /// `None` once a promoted topic has left its link.
    pub link: Option<String>,
    /// All zeros if the source has no topic ids.
    pub source_topic_id: TopicId,
    pub state: MirrorState,
    /// Leader epochs from here on are this cluster's own. Clients may bring lower ones from the source.
    pub epoch_floor: LeaderEpoch,
    /// A partition has other live keys than the source's, as when compaction there removed tombstones before they were
    /// copied. In old metadata it may be only a suspicion; see `old_formats`.
    pub needs_new_copy: bool,
    /// When the link began to copy this topic.
    pub since_ms: i64,
    /// The value of [`Mirrors::revision`] at the last change of this topic.
    pub revision: u64,
    /// Indexed by partition number.
    #[serde(deserialize_with = "persistent::vector")]
    pub partitions: Vector<MirrorPartition>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorState {
    Mirroring,
    Paused,
    /// The link copies the last records. Each leader seals its partition once it has all of them.
    Promoting,
    /// Each leader seals its partition where it is, and that partition then takes writes.
    FailingOver,
    /// Every partition takes writes.
    Promoted {
        by_failover: bool,
    },
    Stopped(StopReason),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum StopReason {
    #[error("the topic was deleted at the source; fail over to keep this copy, or delete it")]
    TopicDeleted,
    #[error(
        "the topic was deleted and created again at the source; fail over to keep this copy, or delete it to copy the \
         new topic"
    )]
    TopicReplaced,
    #[error(
        "another cluster responds at the source's address; correct the address and resume, or fail over to keep this \
         copy"
    )]
    ClusterReplaced,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorPartition {
    /// Set while the leader appends nothing more from the source, and for good once the partition takes writes.
    pub seal: Option<Seal>,
    /// Rises whenever a seal is given up, so that a delayed report of that seal is refused. A leader also raises it
    /// once it has begun a copy whose log is still empty.
    pub attempt: u32,
    /// Clients may write. The link never does again.
    pub is_writable: bool,
    /// The reason why this partition is no longer copied.
    pub fault: Option<Fault>,
    /// A log that ends at or below this offset may skip records that the source has deleted.
    pub may_skip_from: Option<Offset>,
    /// Set where a former source has become the mirror, or a mirror was cut to follow its source.
    pub reversal: Option<Reversal>,
}

/// The end of the mirrored records. Every in-sync replica had them when the leader reported it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seal {
    pub end: Offset,
    pub leader_epoch: LeaderEpoch,
    /// The source's leader epoch in which the two logs were last compared.
    pub source_epoch: LeaderEpoch,
    /// The last known high watermark of the source. After a failover, the records up to it were lost.
    pub source_end: Option<Offset>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reversal {
    /// The two clusters have the same records below this offset.
    pub common_end: Offset,
    /// Records of older leader epochs were written here, before the reversal.
    pub epoch: LeaderEpoch,
    /// The operator allowed to cut off this cluster's records from `common_end` on.
    pub cuts_tail: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Fault {
    #[error(
        "the source was truncated: it no longer has the records that were copied below offset {end}; fail over to keep \
         them, or use `highwater mirror reverse` to cut them off and copy on"
    )]
    Diverged { end: Offset },
    /// The two offsets are equal if a source without topic ids has none of the copied records any more.
    #[error("{}", overtaken(*.end, *.source_start))]
    Overtaken { end: Offset, source_start: Offset },
    #[error(
        "the source has records of a format before Kafka 0.11 at offset {at}; delete them at the source with \
         kafka-delete-records.sh, or wait for its retention, and resume"
    )]
    OldFormat { at: Offset },
    #[error(
        "offsets {common_end} to {} were never copied to the other cluster; save these records, and reverse again with \
         consent to cut them off",
        .end.0 - 1
    )]
    UncopiedTail { common_end: Offset, end: Offset },
}

fn overtaken(end: Offset, source_start: Offset) -> String {
    let finding = match end < source_start {
        true => format!("deleted offsets {end} to {} before they were copied", source_start.0 - 1),
        false => format!("has no topic ids and no records below offset {end}, as if its topic had been recreated"),
    };
    format!(
        "the source {finding}; resume to go on without them, which deletes the older records here too, or fail over to \
         keep those"
    )
}

impl Mirrors {
    pub fn is_unused(&self) -> bool {
        self.revision == 0
    }

    /// Returns the link that follows a schema registry. Ours takes no changes meanwhile.
    pub fn link_of_schemas(&self) -> Option<&Arc<Link>> {
        self.links.values().find(|link| link.settings.schemas().is_some())
    }

    /// Returns the topics of a link, promoted ones included.
    pub fn topics_of<'a>(&'a self, link: &'a str) -> impl Iterator<Item = (TopicId, &'a Arc<MirrorTopic>)> + 'a {
        self.topics.iter().filter(move |(_, topic)| topic.link.as_deref() == Some(link)).map(|(id, topic)| (*id, topic))
    }

    pub fn partition(&self, id: TopicPartition) -> Option<&MirrorPartition> {
        self.topics.get(&id.topic)?.partitions.get(usize::try_from(id.partition).ok()?)
    }

    /// Whether this cluster took the topic over from the other one after that had reached `source_epoch`. Each reversal
    /// raises the floor above the other side's epochs, so the higher floor belongs to the newer cut-over.
    pub fn was_promoted_after(&self, topic: TopicId, source_topic_id: TopicId, source_epoch: LeaderEpoch) -> bool {
        self.topics.get(&topic).is_some_and(|mirror| {
            mirror.is_promoted() && mirror.source_topic_id == source_topic_id && mirror.epoch_floor > source_epoch
        })
    }

    /// Whether the topic is a mirror that has not been promoted.
    pub fn is_read_only(&self, topic: TopicId) -> bool {
        self.topics.get(&topic).is_some_and(|topic| !topic.is_promoted())
    }
}

impl MirrorTopic {
    pub fn is_promoted(&self) -> bool {
        matches!(self.state, MirrorState::Promoted { .. })
    }

    /// Whether the link fetches this topic's records.
    pub fn is_copying(&self) -> bool {
        matches!(self.state, MirrorState::Mirroring | MirrorState::Promoting)
    }

    /// Whether the source's topic had no id, and no partition has found it to be another topic since.
    pub fn may_gain_source_id(&self) -> bool {
        self.source_topic_id.0.is_nil() && self.partitions.iter().all(|partition| partition.fault.is_none())
    }

    /// Returns the source's leader epoch from which the floor was derived.
    pub(crate) fn first_source_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.epoch_floor.0 - EPOCH_DISTANCE)
    }

    /// Whether the floor must rise, because the source's leader epoch is about to pass it.
    pub fn is_near_floor(&self, source_epoch: LeaderEpoch) -> bool {
        source_epoch.0 > self.epoch_floor.0 - EPOCH_DISTANCE / 2
    }

    /// Returns the obstacle of a topic that waits for an operator's decision. A pause is none.
    pub fn trouble(&self, name: &str) -> Option<String> {
        self.obstacle(name).filter(|_| self.is_copying() || matches!(self.state, MirrorState::Stopped(_)))
    }

    /// Returns the reason why this topic cannot become a complete copy as it is.
    pub fn obstacle(&self, name: &str) -> Option<String> {
        match &self.state {
            MirrorState::Paused => return Some(format!("topic '{name}' is paused; resume it first")),
            MirrorState::Stopped(reason) => return Some(format!("topic '{name}' is stopped: {reason}")),
            _ => {}
        }
        if self.needs_new_copy {
            return Some(format!(
                "topic '{name}' has other keys than its source; `highwater mirror verify` counts them. If the source has \
                 lost records, this may be their last copy: save them, or fail over. Otherwise it may have missed tombstones: \
                 raise delete.retention.ms at the source, and delete the topic here to copy it again"
            ));
        }
        let mut faults = self.partitions.iter().enumerate().filter_map(|(at, partition)| Some((at, partition.fault?)));
        faults.next().map(|(number, fault)| format!("{name}-{number} is stopped: {fault}"))
    }
}

impl MirrorPartition {
    /// Whether the source's offsets name other records than ours, so that a group with them would skip ours.
    pub fn has_parted(&self) -> bool {
        matches!(self.fault, Some(Fault::Diverged { .. } | Fault::UncopiedTail { .. }))
    }

    pub(super) fn unseal(&mut self) {
        self.seal = None;
        self.attempt = self.attempt.wrapping_add(1);
    }
}

impl Seal {
    /// Whether no election has lost records of the partition since the seal was made.
    pub fn holds_in(&self, partition: &Partition) -> bool {
        partition.unclean_epoch.is_none_or(|unclean| unclean <= self.leader_epoch)
    }
}

impl MirrorState {
    pub fn name(&self) -> &'static str {
        match self {
            MirrorState::Mirroring => "mirroring",
            MirrorState::Paused => "paused",
            MirrorState::Promoting => "promoting",
            MirrorState::FailingOver => "failing-over",
            MirrorState::Promoted { .. } => "promoted",
            MirrorState::Stopped(_) => "stopped",
        }
    }
}

/// Returns the first leader epoch of a mirror whose source has reached `source_epoch`. `None` if too few epochs are left.
pub fn epoch_floor_above(source_epoch: LeaderEpoch) -> Option<LeaderEpoch> {
    let floor = source_epoch.0.max(0).checked_add(EPOCH_DISTANCE)?;
    (floor < i32::MAX / 2).then_some(LeaderEpoch(floor))
}
