//! The brokers, topics and leaders of a source, as one Metadata response shows them.

use super::error::SourceError;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::mirror_change::TopicOrigin;
use highwater_platform::address::host_and_port;
use highwater_wire::codec::HOLD_TAG;
use highwater_wire::error_code::ErrorCode;
use kafka_protocol::messages::MetadataResponse;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use std::collections::BTreeMap;

/// Bounds the addresses that one call tries, and the fetchers of one link.
const BROKERS_MAX: usize = 1_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceMetadata {
    pub cluster_id: String,
    /// The address of each live broker, as `host:port`.
    pub brokers: BTreeMap<BrokerId, String>,
    pub topics: BTreeMap<String, SourceTopic>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceTopic {
    /// All zeros if the source has no topic ids.
    pub id: TopicId,
    /// Kafka's error code; 0 for none.
    pub error: i16,
    pub is_internal: bool,
    is_held: bool,
    /// Indexed by partition number.
    pub partitions: Vec<SourcePartition>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourcePartition {
    leader: Option<BrokerId>,
    epoch: LeaderEpoch,
    replicas: usize,
    /// The live in-sync replicas.
    pub(super) in_sync: Vec<BrokerId>,
}

impl SourceMetadata {
    pub fn of(response: MetadataResponse) -> Result<SourceMetadata, SourceError> {
        if response.brokers.len() > BROKERS_MAX {
            return Err(SourceError::malformed(format!("it names {} brokers", response.brokers.len())));
        }
        let brokers: BTreeMap<BrokerId, String> = response
            .brokers
            .iter()
            .map(|broker| (BrokerId(broker.node_id.0), host_and_port(&broker.host, broker.port)))
            .collect();
        let mut topics = BTreeMap::new();
        for topic in response.topics {
            if let Some(name) = topic.name.as_ref().map(|name| name.0.to_string()) {
                let topic = SourceTopic::of(&name, topic, &brokers)?;
                topics.insert(name, topic);
            }
        }
        let cluster_id = response.cluster_id.map(|id| id.to_string()).unwrap_or_default();
        Ok(SourceMetadata { cluster_id, brokers, topics })
    }

    /// Whether the source has put the deletions in this topic on hold, because its configs may be outdated.
    pub(crate) fn holds(&self, topic: &str) -> bool {
        self.topics.get(topic).is_some_and(|topic| topic.is_held)
    }

    /// Whether this name now belongs to another topic than the one that was copied. The copy stops only seconds later.
    /// Values that were read by name are proven only by metadata that was read after them.
    pub(crate) fn has_replaced(&self, image: &Image, topic: &str) -> bool {
        let copy = image.topic_ids.get(topic).and_then(|id| image.mirrors.topics.get(id));
        copy.zip(self.topics.get(topic)).is_some_and(|(copy, theirs)| !theirs.may_have_id(copy.source_topic_id))
    }

    /// Returns the leader of a partition, and its epoch.
    pub fn leader(&self, topic: &str, partition: i32) -> Result<(BrokerId, LeaderEpoch), SourceError> {
        let failed = |code: i16| SourceError::code(code, format!("{topic}-{partition}"));
        let unknown = || failed(ErrorCode::UnknownTopicOrPartition.code());
        let found = self.topics.get(topic).ok_or_else(unknown)?;
        if found.error != 0 {
            return Err(failed(found.error));
        }
        let found = usize::try_from(partition).ok().and_then(|at| found.partitions.get(at)).ok_or_else(unknown)?;
        found.leader.map(|leader| (leader, found.epoch)).ok_or_else(|| failed(ErrorCode::LeaderNotAvailable.code()))
    }

    /// Whether the metadata of `broker` has no newer leader of the topic, and shows that broker the leaderships that it
    /// has here.
    pub(super) fn is_confirmed_by(&self, topic: &str, broker: BrokerId, theirs: &SourceMetadata) -> bool {
        let (ours, theirs) = (self.partitions(topic), theirs.partitions(topic));
        let agrees = |(number, ours): (usize, &SourcePartition)| {
            let epoch = theirs.get(number).map(|theirs| theirs.epoch);
            if ours.leader == Some(broker) { epoch == Some(ours.epoch) } else { epoch <= Some(ours.epoch) }
        };
        theirs.len() <= ours.len() && ours.iter().enumerate().all(agrees)
    }

    pub(super) fn partitions(&self, topic: &str) -> &[SourcePartition] {
        self.topics.get(topic).map_or(&[], |topic| &topic.partitions)
    }
}

impl SourceTopic {
    fn of(
        name: &str,
        mut topic: MetadataResponseTopic,
        brokers: &BTreeMap<BrokerId, String>,
    ) -> Result<SourceTopic, SourceError> {
        topic.partitions.sort_by_key(|partition| partition.partition_index);
        if (0..).zip(&topic.partitions).any(|(number, partition)| partition.partition_index != number) {
            return Err(SourceError::malformed(format!("the partitions of '{name}' are not numbered from 0 on")));
        }
        let partitions = topic.partitions.iter().map(|partition| SourcePartition {
            leader: Some(BrokerId(partition.leader_id.0)).filter(|leader| brokers.contains_key(leader)),
            epoch: LeaderEpoch(partition.leader_epoch.max(-1)),
            replicas: partition.replica_nodes.len(),
            in_sync: partition
                .isr_nodes
                .iter()
                .map(|id| BrokerId(id.0))
                .filter(|id| brokers.contains_key(id))
                .collect(),
        });
        let (id, error, is_internal) = (TopicId(topic.topic_id), topic.error_code, topic.is_internal);
        let is_held = topic.unknown_tagged_fields.contains_key(&HOLD_TAG);
        Ok(SourceTopic { id, error, is_internal, is_held, partitions: partitions.collect() })
    }

    /// Whether this may be the topic that had this id. Topics of a ZooKeeper cluster have none until it is upgraded to
    /// the protocol of Kafka 2.8, and then keep their records. The comparison of the logs tells the rest.
    pub fn may_have_id(&self, id: TopicId) -> bool {
        self.id == id || self.id.0.is_nil() || id.0.is_nil()
    }

    pub fn origin(&self) -> TopicOrigin {
        let source_epoch = self.partitions.iter().map(|partition| partition.epoch).max().unwrap_or_default();
        TopicOrigin { source_topic_id: self.id, source_epoch }
    }
}
