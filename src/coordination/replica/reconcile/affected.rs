//! The partitions and configs that a change of the image concerns, by its events.

use highwater_ids::*;
use highwater_metadata::command::{ConfigResource, FenceReason};
use highwater_metadata::event::Event;
use std::collections::BTreeSet;

/// The partitions and configs that a change of the image may concern.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Affected {
    pub partitions: BTreeSet<TopicPartition>,
    /// Topics whose configs changed.
    pub topics: BTreeSet<String>,
    pub all_configs: bool,
    /// Brokers whose session expired.
    pub expired: BTreeSet<BrokerId>,
}

impl Affected {
    /// Adds the partitions and configs that one event concerns. `me` is this broker.
    pub(crate) fn add(&mut self, event: &Event, me: BrokerId) {
        let mut range = |topic: TopicId, from: i32, to: i32| {
            self.partitions.extend((from..to).map(|number| TopicPartition::new(topic, number)));
        };
        match event {
            Event::LeaderElected { partition, .. }
            | Event::IsrChanged { partition, .. }
            | Event::ReassignmentBegan { partition, .. }
            | Event::ReassignmentCompleted { partition, .. }
            | Event::ReassignmentCancelled { partition, .. }
            | Event::ReplicaDamaged { partition, .. } => {
                self.partitions.insert(*partition);
            }
            Event::TopicCreated { topic, partitions, .. } | Event::TopicDeleted { topic, partitions, .. } => {
                range(*topic, 0, *partitions);
            }
            Event::PartitionsAdded { topic, from, to, .. } => range(*topic, *from, *to),
            Event::ConfigChanged { resource, names } => match resource {
                ConfigResource::Topic(name) => {
                    self.topics.insert(name.clone());
                }
                ConfigResource::BrokerDefault => self.all_configs = true,
                // Protected topics obey the retention of other brokers too.
                ConfigResource::Broker(broker) => {
                    self.all_configs |= *broker == me || names.iter().any(|name| name.starts_with("log."))
                }
                ConfigResource::Group(_) | ConfigResource::ClientMetrics(_) => {}
            },
            Event::MirrorChanged { topic, .. } => {
                self.topics.insert(topic.clone());
            }
            Event::BrokerFenced { broker, reason: FenceReason::SessionExpired, .. } => {
                self.expired.insert(*broker);
            }
            Event::BrokerUnfenced { broker, .. } => {
                self.expired.remove(broker);
            }
            Event::BrokerRegistered { .. }
            | Event::BrokerFenced { .. }
            | Event::BrokerShuttingDown { .. }
            | Event::BrokerUnregistered { .. }
            | Event::BrokerDraining { .. }
            | Event::GroupChanged { .. }
            | Event::FeatureFinalized { .. }
            | Event::ControllerElected { .. } => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    #[test]
    fn events_name_the_affected_partitions_and_configs() {
        let topic = TopicId(Uuid::from_u128(7));
        let mut affected = Affected::default();
        let events = [
            Event::TopicCreated { topic, name: "t".into(), partitions: 2 },
            Event::PartitionsAdded { topic, name: "t".into(), from: 2, to: 4 },
            Event::ConfigChanged { resource: ConfigResource::Topic("t".into()), names: vec![] },
            Event::ConfigChanged { resource: ConfigResource::Broker(BrokerId(2)), names: vec![] },
            Event::BrokerUnregistered { broker: BrokerId(1) },
        ];
        events.iter().for_each(|event| affected.add(event, BrokerId(1)));
        let ids: Vec<i32> = affected.partitions.iter().map(|id| id.partition).collect();
        assert_eq!(ids, vec![0, 1, 2, 3]);
        assert_eq!(affected.topics.len(), 1);
        assert!(!affected.all_configs, "another broker's configs do not concern this one");
    }
}
