//! Finds the replica and the rules for each partition of a produce, in one image.

use super::entry::{Entry, RequestedTopic, Resolved};
use super::failure::{Failure, Unverified};
use crate::authorize::produce::{AuthorizedProduce, BY_ID, Denied};
use crate::context::RequestContext;
use crate::names::text;
use highwater_group::topic::is_internal;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Topic;
use highwater_platform::clock;
use highwater_replica::error::PartitionError;
use highwater_replica::partition::Partition;
use highwater_replica::produce::checks::UncheckedRecords;
use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::produce_request::TopicProduceData;
use std::iter::repeat_n;
use std::sync::Arc;

/// Returns the topics, and one entry for each partition, in the order of the request.
pub(crate) fn resolve(
    context: &RequestContext,
    request: &mut AuthorizedProduce,
) -> (Vec<RequestedTopic>, Vec<Entry<Resolved>>) {
    let (services, version) = (&context.services, context.version);
    let (image, now_ms) = (services.quorum.image(), clock::wall_ms());
    let acks = request.acks();
    let decided = request.decided_topics(context);
    let (mut topics, mut entries) = (Vec::with_capacity(decided.len()), Vec::with_capacity(decided.len()));
    for (data, denied) in decided {
        let known = find(&image, version, data);
        let mut rules = None;
        entries.extend(data.partition_data.iter().map(|partition_data| {
            let index = partition_data.index;
            let outcome = allowed_topic(known, version, acks, denied).and_then(|topic| {
                let partition = writable(context, topic, index)?;
                let config = &services.config;
                let look_up = || services.state.topic_rules.of(&image, topic, &config.kafka, config.node_id);
                let (bytes, rules) = (partition_data.records.clone(), *rules.get_or_insert_with(look_up));
                let (bytes, is_from_broker) = (bytes.unwrap_or_default(), context.is_replica_listener);
                let records = UncheckedRecords { version, bytes, rules, now_ms, is_from_broker };
                Ok(Resolved { partition, records })
            });
            Entry { index, id: known.map(|topic| TopicPartition::new(topic.id, index)), outcome }
        }));
        // The name is copied, because the request's own string would keep the whole frame in memory.
        let name = TopicName(text(&data.name));
        topics.push(RequestedTopic { name, id: data.topic_id, entry_count: data.partition_data.len() });
    }
    (topics, entries)
}

pub(crate) fn find<'a>(image: &'a Image, version: i16, topic: &TopicProduceData) -> Option<&'a Topic> {
    let found = if version >= BY_ID { image.topic(TopicId(topic.topic_id)) } else { image.topic_by_name(&topic.name) };
    found.map(Arc::as_ref)
}

/// Returns the topic if it exists and the client may write to it. The failures come in Kafka's order.
fn allowed_topic(known: Option<&Topic>, version: i16, acks: i16, denied: Option<Denied>) -> Result<&Topic, Failure> {
    match denied {
        Some(denied @ (Denied::TransactionalId | Denied::NoTransactionalId)) => Err(failure_of(denied)),
        _ if !(-1..=1).contains(&acks) => Err(Failure::Acks),
        Some(denied) => Err(failure_of(denied)),
        None => known.ok_or(if version >= BY_ID { Failure::UnknownTopicId } else { Failure::UnknownTopic }),
    }
}

/// Fails the partitions of the topics that are denied.
pub(crate) fn refuse<T>(topics: &[RequestedTopic], entries: &mut [Entry<T>], denials: Vec<Option<Denied>>) {
    let by_entry = topics.iter().zip(denials).flat_map(|(topic, denied)| repeat_n(denied, topic.entry_count));
    for (entry, denied) in entries.iter_mut().zip(by_entry) {
        if let Some(denied) = denied {
            entry.outcome = Err(failure_of(denied));
        }
    }
}

fn failure_of(denied: Denied) -> Failure {
    match denied {
        Denied::TransactionalId => Failure::TransactionDenied,
        Denied::NoTransactionalId => Unverified::NoTransactionalId.into(),
        Denied::Topic => Failure::TopicDenied,
        Denied::UnknownTopicId => Failure::UnknownTopicId,
    }
}

/// Returns the partition that a produce may append to, if this broker hosts it.
fn writable(context: &RequestContext, topic: &Topic, index: i32) -> Result<Arc<Partition>, Failure> {
    // The records of internal topics have formats of their own, which only the coordinators write.
    if is_internal(&topic.name) {
        return Err(Failure::InternalTopic);
    }
    if usize::try_from(index).map_or(true, |index| index >= topic.partitions.len()) {
        return Err(Failure::NoSuchPartition);
    }
    let partition = context.services.local_partitions.get(TopicPartition::new(topic.id, index));
    Ok(partition.ok_or(PartitionError::NotHosted)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_denial_fails_all_partitions_of_its_topic_and_no_other() {
        let topic = |entry_count| RequestedTopic { name: TopicName::default(), id: uuid::Uuid::nil(), entry_count };
        let mut entries = Vec::from_iter((0..4).map(|index| Entry { index, id: None, outcome: Ok(()) }));
        refuse(&[1, 2, 1].map(topic), &mut entries, vec![None, Some(Denied::Topic)]);
        let denied = Vec::from_iter(entries.iter().map(|entry| matches!(entry.outcome, Err(Failure::TopicDenied))));
        assert_eq!(denied, [false, true, true, false]);
    }
}
