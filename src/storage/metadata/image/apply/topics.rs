//! Commands about topics: creating, deleting, adding partitions.

use super::Change;
use crate::command::*;
use crate::event::Event;
use crate::group_partition::has_fixed_partitions;
use crate::hold_parts::HoldPart;
use crate::image::topics::{Partition, Topic};
use crate::levels::Feature;
use highwater_ids::*;
use imbl::Vector;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Change<'_> {
    pub(super) fn create_topics(&mut self, topics: &[NewTopic]) -> Answer {
        Answer::Topics(topics.iter().map(|topic| self.create_topic(topic, LeaderEpoch(0))).collect())
    }

    /// Creates a topic whose partitions begin in leader epoch `epoch`.
    pub(super) fn create_topic(&mut self, new: &NewTopic, epoch: LeaderEpoch) -> Result<TopicId, MetadataError> {
        if new.name.is_empty() {
            return Err(MetadataError::Invalid("a topic needs a name".into()));
        }
        if self.image.topic_ids.contains_key(&new.name) || self.image.topics.contains_key(&new.id) {
            return Err(MetadataError::TopicExists(new.name.clone()));
        }
        let partitions = self.first_partitions(&new.assignments)?;
        let topic = Topic { id: new.id, name: new.name.clone(), partitions: Vector::new() };
        self.image.topics.insert(new.id, Arc::new(topic));
        self.image.topic_ids.insert(new.name.clone(), new.id);
        self.events.push(Event::TopicCreated {
            topic: new.id,
            name: new.name.clone(),
            partitions: i32::try_from(partitions.len()).expect("checked to fit"),
        });
        if !new.configs.is_empty() {
            let resource = ConfigResource::Topic(new.name.clone());
            self.image.configs.change(&resource, new.configs.iter().map(|(name, value)| (name, Some(value))));
            self.events.push(Event::ConfigChanged { resource, names: new.configs.keys().cloned().collect() });
        }
        self.add_partitions(new.id, &new.name, partitions, epoch);
        Ok(new.id)
    }

    pub(super) fn create_partitions(&mut self, topics: &[NewPartitions]) -> Answer {
        let mut grow = |more: &NewPartitions| match self.image.mirrors.is_read_only(more.topic) {
            true => Err(MetadataError::MirrorRefused("a mirror topic gets its partitions from its source".into())),
            false => self.grow_topic(more),
        };
        Answer::Topics(topics.iter().map(&mut grow).collect())
    }

    pub(super) fn grow_topic(&mut self, more: &NewPartitions) -> Result<TopicId, MetadataError> {
        let topic = self.image.topic(more.topic).ok_or(MetadataError::UnknownTopic)?.clone();
        if has_fixed_partitions(&topic.name) {
            return Err(MetadataError::Invalid(format!("topic '{}' keeps its number of partitions", topic.name)));
        }
        let from = i32::try_from(topic.partitions.len()).expect("checked to fit when they were added");
        if from != more.expected_count {
            return Err(MetadataError::PartitionCountChanged);
        }
        let partitions = self.first_partitions(&more.assignments)?;
        let to = i32::try_from(partitions.len()).ok().and_then(|added| from.checked_add(added));
        let to = to.ok_or_else(|| MetadataError::Invalid("too many partitions".into()))?;
        self.events.push(Event::PartitionsAdded { topic: topic.id, name: topic.name.clone(), from, to });
        let epoch = self.image.mirrors.topics.get(&topic.id).map_or(LeaderEpoch(0), |mirror| mirror.epoch_floor);
        self.add_mirror_partitions(topic.id, partitions.len());
        self.add_partitions(topic.id, &topic.name, partitions, epoch);
        Ok(topic.id)
    }

    pub(super) fn delete_topics(&mut self, topics: &[TopicId]) -> Answer {
        Answer::Topics(topics.iter().map(|id| self.delete_topic(*id)).collect())
    }

    pub(super) fn delete_topic(&mut self, id: TopicId) -> Result<TopicId, MetadataError> {
        let name = self.image.topic(id).ok_or(MetadataError::UnknownTopic)?.name.clone();
        self.image.require_unprotected(&name, "it cannot be deleted")?;
        self.image.forget_flows_into(&name);
        self.image.remember_flows(&ConfigResource::Topic(name));
        let topic = self.image.topics.remove(&id).ok_or(MetadataError::UnknownTopic)?;
        self.image.topic_ids.remove(&topic.name);
        self.forget_mirror_topic(id, &topic.name);
        self.forget_tiers(id);
        self.image.hold.0.remove(&HoldPart::Topic(id));
        // A topic created later under the same name starts with configs of its own.
        self.image.configs.overrides.remove(&ConfigResource::Topic(topic.name.clone()));
        for (number, partition) in (0..).zip(topic.partitions.iter()) {
            self.image.unindex_replicas(TopicPartition::new(id, number), &partition.replicas);
            self.image.history.forget(TopicPartition::new(id, number));
            self.image.purges.0.remove(&TopicPartition::new(id, number));
        }
        let partitions = i32::try_from(topic.partitions.len()).expect("checked to fit when they were added");
        self.events.push(Event::TopicDeleted { topic: id, name: topic.name.clone(), partitions });
        Ok(id)
    }

    /// Builds new partitions from their assignments. Every active replica is in sync, because there are no records yet.
    fn first_partitions(&self, assignments: &[Vec<BrokerId>]) -> Result<Vec<Partition>, MetadataError> {
        if assignments.is_empty() {
            return Err(MetadataError::Invalid("no partitions were assigned".into()));
        }
        if i32::try_from(assignments.len()).is_err() {
            return Err(MetadataError::Invalid("too many partitions".into()));
        }
        assignments.iter().map(|replicas| self.first_partition(replicas)).collect()
    }

    pub(super) fn first_partition(&self, replicas: &[BrokerId]) -> Result<Partition, MetadataError> {
        if replicas.iter().collect::<BTreeSet<_>>().len() != replicas.len() {
            return Err(MetadataError::Invalid("an assignment names a broker twice".into()));
        }
        if let Some(unknown) = replicas.iter().find(|b| !self.image.brokers.contains_key(*b)) {
            return Err(MetadataError::UnknownBroker(*unknown));
        }
        let isr: Vec<BrokerId> = replicas.iter().copied().filter(|b| self.image.is_active(*b)).collect();
        let leader = isr.iter().copied().find(|b| !self.image.is_draining(*b)).or(isr.first().copied());
        if leader.is_none() {
            return Err(MetadataError::Invalid("no broker of an assignment is alive".into()));
        }
        Ok(Partition {
            replicas: replicas.to_vec(),
            isr,
            elr: Vec::new(),
            leader,
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            unclean_epoch: None,
            reassignment: None,
        })
    }

    /// Returns the ELR of a new partition (replication.md, rule 8). No record is committed until the ISR has reached its
    /// minimum, so up to then the replicas that are away lack none. A restored partition has its records in the bucket,
    /// from where every leader goes on.
    ///
    /// Records that only had `acks=1` are lost if one of these replicas leads next.
    fn first_elr(&self, id: TopicPartition, topic: &str, Partition { replicas, isr, .. }: &Partition) -> Vec<BrokerId> {
        let is_below_minimum = isr.len() < self.image.effective_min_isr(topic, replicas.len());
        let is_empty = self.image.tiers.partitions.get(&id).is_none_or(|tiered| tiered.covered_end() == Offset::ZERO);
        let is_eligible =
            if is_empty { !self.image.is_below_level_5() } else { self.image.allows(Feature::EligibleFromRestore) };
        if is_below_minimum && is_eligible {
            replicas.iter().copied().filter(|b| !isr.contains(b)).collect()
        } else {
            Vec::new()
        }
    }

    /// Adds partitions to a topic, which must have its configs already.
    pub(super) fn add_partitions(&mut self, id: TopicId, name: &str, partitions: Vec<Partition>, epoch: LeaderEpoch) {
        for partition in partitions {
            let topic = self.image.topic(id).expect("the caller added or found the topic");
            let partition_id = TopicPartition::new(id, i32::try_from(topic.partitions.len()).expect("checked to fit"));
            let (elr, partition_epoch) = (self.first_elr(partition_id, name, &partition), PartitionEpoch(epoch.0));
            let partition = Partition { elr, leader_epoch: epoch, partition_epoch, ..partition };
            let topic = self.image.topics.get_mut(&id).expect("it was just found");
            Arc::make_mut(topic).partitions.push_back(partition.clone());
            self.image.index_replicas(partition_id, &partition.replicas);
            self.events.push(Event::LeaderElected {
                partition: partition_id,
                topic: name.to_string(),
                old: None,
                new: partition.leader,
                epoch: partition.leader_epoch,
                reason: ElectionReason::Created,
            });
        }
    }
}
