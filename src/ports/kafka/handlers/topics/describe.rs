//! DescribeTopicPartitions (KIP-966): describes topics in pages, with the replicas that may still be elected.
//!
//! ```text
//! request ─→ names from the cursor on, sorted ─→ rows up to the limit of partitions ─→ response, and where to go on
//! ```

use super::metadata::image_after_fencing;
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::endpoints::ListenerRef;
use crate::errors::Code;
use crate::handlers::operations::TOPIC_OPERATIONS;
use crate::names::{is_valid_topic, topic_name};
use highwater_group::topic::is_internal;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::{Partition, Topic};
use kafka_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};
use std::collections::BTreeSet;

/// The most partitions in one response, even if the client asks for more. Kafka has the same default for
/// `max.request.partition.size.limit`.
const PARTITIONS_MAX: usize = 2_000;

pub(crate) async fn handle(
    context: &RequestContext,
    Authorized { request, scope }: Authorized<DescribeTopicPartitionsRequest>,
) -> DescribeTopicPartitionsResponse {
    let image = image_after_fencing(&context.services).await;
    page(&image, ListenerRef::of(context), &request, |name| scope.sees(name))
}

/// The first partition that the client asks for.
struct Start<'a> {
    topic: &'a str,
    partition: usize,
}

fn page(
    image: &Image,
    listener: ListenerRef<'_>,
    request: &DescribeTopicPartitionsRequest,
    is_visible: impl Fn(&str) -> bool,
) -> DescribeTopicPartitionsResponse {
    let asked: BTreeSet<&str> = request.topics.iter().map(|topic| topic.name.as_str()).collect();
    let start = match &request.cursor {
        None => Start { topic: "", partition: 0 },
        Some(cursor) => match usize::try_from(cursor.partition_index) {
            Ok(partition) if asked.is_empty() || asked.contains(cursor.topic_name.as_str()) => {
                Start { topic: &cursor.topic_name, partition }
            }
            _ => return refused(&asked),
        },
    };
    let limit = usize::try_from(request.response_partition_limit).unwrap_or(0).clamp(1, PARTITIONS_MAX);
    if asked.is_empty() {
        let names = image.topic_ids.range(start.topic.to_string()..).map(|(name, _)| name.as_str());
        // Hidden topics are left out before the page is cut, so that the cursor never names one.
        rows(image, listener, &start, limit, names.filter(|name| is_visible(name)))
    } else {
        rows(image, listener, &start, limit, asked.range(start.topic..).copied())
    }
}

/// Refuses a cursor that names no partition, or a topic that was not asked for.
fn refused(asked: &BTreeSet<&str>) -> DescribeTopicPartitionsResponse {
    let topics = asked.iter().map(|name| failed(name, Code::InvalidRequest)).collect();
    DescribeTopicPartitionsResponse::default().with_topics(topics)
}

fn rows<'a>(
    image: &Image,
    listener: ListenerRef<'_>,
    start: &Start<'_>,
    limit: usize,
    names: impl Iterator<Item = &'a str>,
) -> DescribeTopicPartitionsResponse {
    let mut response = DescribeTopicPartitionsResponse::default();
    let mut left = limit;
    for name in names {
        if left == 0 {
            return response.with_next_cursor(Some(cursor(name, 0)));
        }
        let Some(topic) = image.topic_by_name(name) else {
            let code = if is_valid_topic(name) { Code::UnknownTopicOrPartition } else { Code::InvalidTopicException };
            response.topics.push(failed(name, code));
            continue;
        };
        let first = if name == start.topic { start.partition } else { 0 };
        let partitions: Vec<_> = (0..)
            .zip(&topic.partitions)
            .skip(first)
            .take(left)
            .map(|(index, partition)| described(image, listener, index, partition))
            .collect();
        left -= partitions.len();
        let next = first + partitions.len();
        response.topics.push(of_topic(topic).with_partitions(partitions));
        if next < topic.partitions.len() {
            return response.with_next_cursor(Some(cursor(name, next)));
        }
    }
    response
}

fn cursor(topic: &str, partition: usize) -> Cursor {
    let partition = i32::try_from(partition).unwrap_or(i32::MAX);
    Cursor::default().with_topic_name(topic_name(topic)).with_partition_index(partition)
}

/// Returns the row of a topic that is not described.
pub(crate) fn failed(name: &str, code: Code) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::default()
        .with_name(Some(topic_name(name)))
        .with_error_code(code.code())
        .with_is_internal(is_internal(name))
}

fn of_topic(topic: &Topic) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::default()
        .with_name(Some(topic_name(&topic.name)))
        .with_topic_id(topic.id.0)
        .with_is_internal(is_internal(&topic.name))
        .with_topic_authorized_operations(TOPIC_OPERATIONS)
}

/// Describes a partition. A leader that this client cannot reach is left out.
fn described(
    image: &Image,
    listener: ListenerRef<'_>,
    index: i32,
    partition: &Partition,
) -> DescribeTopicPartitionsResponsePartition {
    let is_reachable = |id: BrokerId| {
        image.brokers.get(&id).is_some_and(|broker| !broker.fenced && listener.endpoint(broker).is_some())
    };
    let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.0.into()).collect::<Vec<_>>();
    let leader = partition.leader.filter(|id| is_reachable(*id));
    let offline: Vec<BrokerId> = partition.replicas.iter().copied().filter(|id| !image.is_alive(*id)).collect();
    DescribeTopicPartitionsResponsePartition::default()
        .with_partition_index(index)
        .with_leader_id(leader.map_or(-1, |id| id.0).into())
        .with_leader_epoch(partition.leader_epoch.0)
        .with_replica_nodes(ids(&partition.replicas))
        .with_isr_nodes(ids(&partition.isr))
        .with_eligible_leader_replicas(Some(ids(&partition.elr)))
        // A partition always keeps its last in-sync replica in the ISR or the ELR, so there is no list of former ones.
        .with_last_known_elr(Some(Vec::new()))
        .with_offline_replicas(ids(&offline))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing;
    use highwater_wire::apis::DESCRIBE_TOPIC_PARTITIONS;
    use kafka_protocol::messages::describe_topic_partitions_request::{Cursor as AskedCursor, TopicRequest};
    use std::sync::Arc;

    const EXTERNAL: ListenerRef<'_> = ListenerRef { listener: "external", is_replica_listener: false };

    fn ask(names: &[&str], limit: i32, from: Option<(&str, i32)>) -> DescribeTopicPartitionsResponse {
        let mut image = testing::image();
        let mut orders = (*image.topics[&testing::ORDERS]).clone();
        orders.partitions[1].isr = vec![BrokerId(2)];
        orders.partitions[1].elr = vec![BrokerId(3)];
        image.topics.insert(testing::ORDERS, Arc::new(orders));
        let topics = names.iter().map(|name| TopicRequest::default().with_name(topic_name(name))).collect();
        let from = from.map(|(topic, index)| {
            AskedCursor::default().with_topic_name(topic_name(topic)).with_partition_index(index)
        });
        let request = DescribeTopicPartitionsRequest::default()
            .with_topics(topics)
            .with_response_partition_limit(limit)
            .with_cursor(from);
        let response = page(&image, EXTERNAL, &request, |_| true);
        testing::encodes(DESCRIBE_TOPIC_PARTITIONS, 0, &response);
        response
    }

    /// Topics with their partitions' numbers, and the cursor.
    fn told(response: &DescribeTopicPartitionsResponse) -> String {
        let topics = response.topics.iter().map(|topic| {
            let numbers: Vec<_> = topic.partitions.iter().map(|row| row.partition_index).collect();
            format!("{}{numbers:?}e{}", topic.name.as_ref().unwrap().as_str(), topic.error_code)
        });
        let next = response.next_cursor.as_ref();
        let next = next.map(|next| format!("→{}-{}", next.topic_name.as_str(), next.partition_index));
        topics.chain(next).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn pages_go_on_where_the_cursor_says() {
        assert_eq!(told(&ask(&[], 2_000, None)), "__consumer_offsets[0]e0 orders[0, 1, 2]e0");
        assert_eq!(told(&ask(&[], 1, None)), "__consumer_offsets[0]e0 →orders-0");
        assert_eq!(told(&ask(&[], 2, Some(("orders", 0)))), "orders[0, 1]e0 →orders-2");
        assert_eq!(told(&ask(&[], 2, Some(("orders", 2)))), "orders[2]e0");
        assert_eq!(told(&ask(&[], 0, Some(("orders", 2)))), "orders[2]e0", "a limit is at least one");
        assert_eq!(told(&ask(&[], 9, Some(("gone", 7)))), "orders[0, 1, 2]e0", "the cursor's topic was deleted");
        assert_eq!(told(&ask(&["orders", "orders"], 9, Some(("orders", 9)))), "orders[]e0", "it has fewer now");
    }

    #[test]
    fn missing_topics_are_told_only_to_those_who_named_them() {
        assert_eq!(told(&ask(&["orders", "a b", "missing"], 9, None)), "a b[]e17 missing[]e3 orders[0, 1, 2]e0");
        assert_eq!(told(&ask(&["orders"], 9, Some(("other", 0)))), "orders[]e42");
        assert_eq!(told(&ask(&["orders"], 9, Some(("orders", -1)))), "orders[]e42");
    }

    #[test]
    fn eligible_leaders_and_offline_replicas_are_shown() {
        let response = ask(&["orders"], 9, None);
        let row = &response.topics[0].partitions[1];
        let ids = |ids: &[kafka_protocol::messages::BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<_>>();
        assert_eq!((row.leader_id.0, row.leader_epoch, row.error_code), (-1, 6, 0));
        assert_eq!((ids(&row.isr_nodes), ids(&row.offline_replicas)), (vec![2], vec![3]));
        assert_eq!(ids(row.eligible_leader_replicas.as_ref().unwrap()), [3]);
    }
}
