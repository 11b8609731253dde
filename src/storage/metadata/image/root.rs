//! The image itself, and its lookups.

use super::access::Access;
use super::brokers::Broker;
use super::configs::Configs;
use super::groups::Groups;
use super::mirrors::Mirrors;
use super::tiers::{TierNotes, Tiers};
use super::topics::{Partition, Topic};
use crate::group_partition::{OFFSETS_TOPIC, partition_for};
use crate::history::History;
use crate::hold_parts::HoldParts;
use crate::purges::Purges;
use crate::schemas::state::Schemas;
use crate::sets::Sets;
use highwater_ids::*;
use highwater_proto::metadata::Flows;
use highwater_proto::metadata::{Notes, Recoveries, SignOuts};
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The metadata of the whole cluster.
///
/// Invariant: it depends on the applied commands alone (same commands, same image, same hash).
///
/// Its serialized form is only the core. `layout.rs` stores the other parts beside it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Stored")]
pub struct Image {
    /// The Raft index of the last applied entry.
    pub index: RaftIndex,
    /// All zeros until the cluster has formed.
    pub cluster_id: ClusterId,
    pub brokers: OrdMap<BrokerId, Broker>,
    pub topics: OrdMap<TopicId, Arc<Topic>>,
    pub configs: Configs,
    pub groups: Groups,
    /// The next producer id to hand out.
    pub next_producer_id: i64,
    pub features: OrdMap<String, i16>,
    #[serde(skip_serializing)]
    pub access: Access,
    #[serde(skip_serializing)]
    pub mirrors: Mirrors,
    #[serde(skip_serializing)]
    pub tiers: Tiers,
    #[serde(skip_serializing)]
    pub tier_notes: TierNotes,
    #[serde(skip_serializing)]
    pub notes: Arc<Notes>,
    #[serde(skip_serializing)]
    pub flows: Arc<Flows>,
    #[serde(skip_serializing)]
    pub recoveries: Arc<Recoveries>,
    #[serde(skip_serializing)]
    pub schemas: Arc<Schemas>,
    #[serde(skip_serializing)]
    pub history: History,
    #[serde(skip_serializing)]
    pub hold: HoldParts,
    #[serde(skip_serializing)]
    pub purges: Purges,
    #[serde(skip_serializing)]
    pub sets: Sets,
    #[serde(skip_serializing)]
    pub sign_outs: Arc<SignOuts>,
    /// Index by name. Derived from `topics`, so it is not stored.
    #[serde(skip_serializing)]
    pub topic_ids: OrdMap<String, TopicId>,
    /// The partitions that each broker is a replica of. Thanks to this index, fencing a broker looks at its own
    /// partitions only. Derived from `topics`, so it is not stored.
    #[serde(skip_serializing)]
    pub replicas_on: OrdMap<BrokerId, OrdSet<TopicPartition>>,
}

impl Image {
    pub fn topic_by_name(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topic_ids.get(name).and_then(|id| self.topics.get(id))
    }

    pub fn topic(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics.get(&id)
    }

    /// Returns the broker that coordinates a group; `None` while there is none.
    pub fn group_coordinator(&self, group: &str) -> Option<BrokerId> {
        self.partition(self.offsets_partition_of(group)?)?.leader
    }

    /// Returns the partition of `__consumer_offsets` that holds a group's progress.
    pub fn offsets_partition_of(&self, group: &str) -> Option<TopicPartition> {
        let topic = self.topic_by_name(OFFSETS_TOPIC)?;
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        Some(TopicPartition::new(topic.id, partition_for(group, count.max(1))))
    }

    pub fn partition_by_name(&self, topic: &str, partition: i32) -> Option<&Partition> {
        self.partition(TopicPartition::new(self.topic_by_name(topic)?.id, partition))
    }

    pub fn partition(&self, id: TopicPartition) -> Option<&Partition> {
        self.topics.get(&id.topic)?.partitions.get(usize::try_from(id.partition).ok()?)
    }

    /// The partitions that `broker` is a replica of.
    pub fn partitions_on(&self, broker: BrokerId) -> impl Iterator<Item = TopicPartition> + '_ {
        self.replicas_on.get(&broker).into_iter().flat_map(|set| set.iter().copied())
    }

    /// Whether the broker may lead and join an ISR: registered, unfenced, not shutting down.
    pub fn is_active(&self, broker: BrokerId) -> bool {
        self.brokers.get(&broker).is_some_and(Broker::is_active)
    }

    /// Whether the broker is registered and unfenced. It may be shutting down.
    pub fn is_alive(&self, broker: BrokerId) -> bool {
        self.brokers.get(&broker).is_some_and(|b| !b.fenced)
    }

    /// Whether an operator asked that the broker lead nothing.
    pub fn is_draining(&self, broker: BrokerId) -> bool {
        self.brokers.get(&broker).is_some_and(|b| b.draining)
    }

    /// The minimum ISR in force: min(min.insync.replicas, replica count), the same on every node (replication.md, rule
    /// 2). During a move `replicas` is [`counted_replicas`](super::topics::Partition::counted_replicas).
    pub fn effective_min_isr(&self, topic: &str, replicas: usize) -> usize {
        self.configs.min_insync_replicas(topic, replicas).min(replicas).max(1)
    }

    pub(super) fn index_replicas(&mut self, partition: TopicPartition, replicas: &[BrokerId]) {
        for broker in replicas {
            self.replicas_on.entry(*broker).or_default().insert(partition);
        }
    }

    pub(super) fn unindex_replicas(&mut self, partition: TopicPartition, replicas: &[BrokerId]) {
        for broker in replicas {
            if let Some(set) = self.replicas_on.get_mut(broker) {
                set.remove(&partition);
                if set.is_empty() {
                    self.replicas_on.remove(broker);
                }
            }
        }
    }
}

/// The stored form of an image in a snapshot, with the fields in the order in which `Image` serializes them.
#[derive(Deserialize)]
struct Stored {
    index: RaftIndex,
    cluster_id: ClusterId,
    brokers: BTreeMap<BrokerId, Broker>,
    topics: BTreeMap<TopicId, Arc<Topic>>,
    configs: Configs,
    groups: Groups,
    next_producer_id: i64,
    features: BTreeMap<String, i16>,
}

impl From<Stored> for Image {
    fn from(stored: Stored) -> Image {
        let mut image = Image {
            index: stored.index,
            cluster_id: stored.cluster_id,
            brokers: stored.brokers.into_iter().collect(),
            topics: stored.topics.into_iter().collect(),
            configs: stored.configs,
            groups: stored.groups,
            next_producer_id: stored.next_producer_id,
            features: stored.features.into_iter().collect(),
            ..Image::default()
        };
        for topic in image.topics.clone().values() {
            image.topic_ids.insert(topic.name.clone(), topic.id);
            for (number, partition) in (0..).zip(topic.partitions.iter()) {
                image.index_replicas(TopicPartition::new(topic.id, number), &partition.replicas);
            }
        }
        image
    }
}
