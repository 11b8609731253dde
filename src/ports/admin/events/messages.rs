//! Translates events of the metadata log into messages for watchers.

use crate::context::views::ids;
use highwater_ids::RaftIndex;
use highwater_metadata::command::{ConfigResource, ElectionReason, FenceReason};
use highwater_metadata::event::{Event, IndexedEvent};
use highwater_proto::admin::event::Kind;
use highwater_proto::admin::{self as proto, WatchResponse};
use highwater_security::acl::resource::Resource;

/// Events in one message. A log index with more events, such as the fencing of a broker with many partitions, takes
/// several messages.
const EVENTS_PER_MESSAGE: usize = 1_000;

/// Returns the messages for the events of one index.
pub(crate) fn messages(index: RaftIndex, events: Vec<proto::Event>) -> impl Iterator<Item = WatchResponse> {
    let mut rest = events;
    let mut ended = false;
    std::iter::from_fn(move || {
        if ended {
            return None;
        }
        let tail = rest.split_off(EVENTS_PER_MESSAGE.min(rest.len()));
        let events = std::mem::replace(&mut rest, tail);
        ended = rest.is_empty();
        Some(WatchResponse { index: index.0, events, partial: !ended, stale_ms: None })
    })
}

/// Returns a message without events, which says that this node has reached `index`.
pub(crate) fn progress(index: RaftIndex) -> WatchResponse {
    WatchResponse { index: index.0, events: Vec::new(), partial: false, stale_ms: None }
}

/// Returns the topic or group that an event is about.
pub(crate) fn subject_of(event: &proto::Event) -> Option<Resource<'_>> {
    let topic = match event.kind.as_ref()? {
        Kind::GroupChanged(it) => return Some(Resource::Group(&it.group)),
        Kind::ConfigChanged(it) => match it.resource.split_once(' ')? {
            ("group", name) => return Some(Resource::Group(name)),
            ("topic", name) => name,
            _ => return None,
        },
        Kind::TopicCreated(it) => &it.topic,
        Kind::TopicDeleted(it) => &it.topic,
        Kind::PartitionsAdded(it) => &it.topic,
        Kind::LeaderElected(it) => &it.topic,
        Kind::IsrChanged(it) => &it.topic,
        Kind::ReassignmentBegan(it) => &it.topic,
        Kind::ReassignmentCompleted(it) => &it.topic,
        Kind::ReassignmentCancelled(it) => &it.topic,
        Kind::ReplicaDamaged(it) => &it.topic,
        Kind::MirrorChanged(it) => &it.topic,
        Kind::BrokerRegistered(_)
        | Kind::BrokerFenced(_)
        | Kind::BrokerUnfenced(_)
        | Kind::BrokerShuttingDown(_)
        | Kind::BrokerUnregistered(_)
        | Kind::BrokerDraining(_)
        | Kind::FeatureFinalized(_)
        | Kind::ControllerElected(_) => return None,
    };
    (!topic.is_empty()).then_some(Resource::Topic(topic))
}

fn fence_reason(reason: FenceReason) -> proto::FenceReason {
    match reason {
        FenceReason::SessionExpired => proto::FenceReason::SessionExpired,
        FenceReason::ConnectionLost => proto::FenceReason::ConnectionLost,
        FenceReason::Shutdown => proto::FenceReason::Shutdown,
        FenceReason::Restarted => proto::FenceReason::Restarted,
    }
}

fn election_reason(reason: ElectionReason) -> (proto::ElectionReason, proto::FenceReason) {
    let plain = |reason| (reason, proto::FenceReason::Unspecified);
    match reason {
        ElectionReason::Created => plain(proto::ElectionReason::Created),
        ElectionReason::Fenced(why) => (proto::ElectionReason::Fenced, fence_reason(why)),
        ElectionReason::Shutdown => plain(proto::ElectionReason::Shutdown),
        ElectionReason::Preferred => plain(proto::ElectionReason::Preferred),
        ElectionReason::Returned => plain(proto::ElectionReason::Returned),
        ElectionReason::Unclean => plain(proto::ElectionReason::Unclean),
        ElectionReason::Reassigned => plain(proto::ElectionReason::Reassigned),
        ElectionReason::Drained => plain(proto::ElectionReason::Drained),
        ElectionReason::Damaged => plain(proto::ElectionReason::Damaged),
        ElectionReason::Durability => plain(proto::ElectionReason::Durability),
        ElectionReason::Mirror => plain(proto::ElectionReason::Mirror),
    }
}

fn resource(resource: &ConfigResource) -> String {
    match resource {
        ConfigResource::Topic(name) => format!("topic {name}"),
        ConfigResource::Broker(id) => format!("broker {id}"),
        ConfigResource::BrokerDefault => "brokers".to_string(),
        ConfigResource::Group(name) => format!("group {name}"),
        ConfigResource::ClientMetrics(name) => format!("client-metrics subscription {name}"),
    }
}

/// Translates one event.
pub(crate) fn event(indexed: &IndexedEvent) -> proto::Event {
    let kind = match &indexed.event {
        Event::BrokerRegistered { broker, epoch, restarted } => {
            Kind::BrokerRegistered(proto::BrokerRegistered { broker: broker.0, epoch: epoch.0, restarted: *restarted })
        }
        Event::BrokerFenced { broker, epoch, reason } => Kind::BrokerFenced(proto::BrokerFenced {
            broker: broker.0,
            epoch: epoch.0,
            reason: fence_reason(*reason).into(),
        }),
        Event::BrokerUnfenced { broker, epoch } => {
            Kind::BrokerUnfenced(proto::BrokerUnfenced { broker: broker.0, epoch: epoch.0 })
        }
        Event::BrokerShuttingDown { broker } => {
            Kind::BrokerShuttingDown(proto::BrokerShuttingDown { broker: broker.0 })
        }
        Event::BrokerUnregistered { broker } => {
            Kind::BrokerUnregistered(proto::BrokerUnregistered { broker: broker.0 })
        }
        Event::TopicCreated { topic, name, partitions } => Kind::TopicCreated(proto::TopicCreated {
            topic: name.clone(),
            topic_id: topic.to_string(),
            partitions: *partitions,
        }),
        Event::TopicDeleted { topic, name, partitions } => Kind::TopicDeleted(proto::TopicDeleted {
            topic: name.clone(),
            topic_id: topic.to_string(),
            partitions: *partitions,
        }),
        Event::PartitionsAdded { topic, name, from, to } => Kind::PartitionsAdded(proto::PartitionsAdded {
            topic: name.clone(),
            topic_id: topic.to_string(),
            from: *from,
            to: *to,
        }),
        Event::LeaderElected { partition, topic, old, new, epoch, reason } => {
            let (reason, why) = election_reason(*reason);
            Kind::LeaderElected(proto::LeaderElected {
                topic: topic.clone(),
                topic_id: partition.topic.to_string(),
                partition: partition.partition,
                old_leader: old.map(|broker| broker.0),
                new_leader: new.map(|broker| broker.0),
                leader_epoch: epoch.0,
                reason: reason.into(),
                fence_reason: why.into(),
            })
        }
        Event::IsrChanged { partition, topic, old, new, elr, epoch } => Kind::IsrChanged(proto::IsrChanged {
            topic: topic.clone(),
            topic_id: partition.topic.to_string(),
            partition: partition.partition,
            old_isr: ids(old),
            new_isr: ids(new),
            elr: ids(elr),
            partition_epoch: epoch.0,
        }),
        Event::ConfigChanged { resource: changed, names } => {
            Kind::ConfigChanged(proto::ConfigChanged { resource: resource(changed), names: names.clone() })
        }
        Event::GroupChanged { group, generation, members } => {
            Kind::GroupChanged(proto::GroupChanged { group: group.clone(), generation: *generation, members: *members })
        }
        Event::FeatureFinalized { name, level } => {
            Kind::FeatureFinalized(proto::FeatureFinalized { name: name.clone(), level: i32::from(*level) })
        }
        Event::ControllerElected { controller, term } => Kind::ControllerElected(proto::ControllerElected {
            controller: controller.map(|broker| broker.0),
            term: *term,
        }),
        Event::ReassignmentBegan { partition, topic, from, to } => Kind::ReassignmentBegan(proto::ReassignmentBegan {
            topic: topic.clone(),
            topic_id: partition.topic.to_string(),
            partition: partition.partition,
            from: ids(from),
            to: ids(to),
        }),
        Event::ReassignmentCompleted { partition, topic, replicas } => {
            Kind::ReassignmentCompleted(proto::ReassignmentCompleted {
                topic: topic.clone(),
                topic_id: partition.topic.to_string(),
                partition: partition.partition,
                replicas: ids(replicas),
            })
        }
        Event::ReassignmentCancelled { partition, topic, replicas } => {
            Kind::ReassignmentCancelled(proto::ReassignmentCancelled {
                topic: topic.clone(),
                topic_id: partition.topic.to_string(),
                partition: partition.partition,
                replicas: ids(replicas),
            })
        }
        Event::BrokerDraining { broker, draining } => {
            Kind::BrokerDraining(proto::BrokerDraining { broker: broker.0, draining: *draining })
        }
        Event::ReplicaDamaged { partition, topic, broker, from } => Kind::ReplicaDamaged(proto::ReplicaDamaged {
            topic: topic.clone(),
            topic_id: partition.topic.to_string(),
            partition: partition.partition,
            broker: broker.0,
            from_offset: from.0,
        }),
        Event::MirrorChanged { link, topic, state } => {
            Kind::MirrorChanged(proto::MirrorChanged { link: link.clone(), topic: topic.clone(), state: state.clone() })
        }
    };
    proto::Event { kind: Some(kind), at_ms: indexed.at_ms }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::BrokerId;

    fn stopping() -> proto::Event {
        let stopping = Event::BrokerShuttingDown { broker: BrokerId(1) };
        event(&IndexedEvent { index: RaftIndex(9), at_ms: Some(5), event: stopping })
    }

    #[test]
    fn a_large_index_takes_several_messages_and_only_the_last_is_a_place_to_resume() {
        let many = vec![stopping(); 2 * EVENTS_PER_MESSAGE + 1];
        let told: Vec<_> = messages(RaftIndex(9), many).collect();
        assert_eq!(told.iter().map(|message| message.events.len()).collect::<Vec<_>>(), [1_000, 1_000, 1]);
        assert_eq!(told.iter().map(|message| message.partial).collect::<Vec<_>>(), [true, true, false]);
        assert!(told.iter().all(|message| message.index == 9));
    }

    #[test]
    fn a_full_message_is_not_followed_by_an_empty_one() {
        let exactly = vec![stopping(); EVENTS_PER_MESSAGE];
        let told: Vec<_> = messages(RaftIndex(9), exactly).collect();
        assert_eq!(told.len(), 1);
        assert!(!told[0].partial);
    }
}
