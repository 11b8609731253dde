//! Lets a produce with acks=0 wait a moment for partitions that are about to open here. Its producer cannot be told to
//! retry, and it may have learned of a new topic from another broker a moment before this one did.

use super::resolve::find;
use crate::authorize::produce::AuthorizedProduce;
use crate::context::RequestContext;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_platform::clock;
use kafka_protocol::messages::produce_request::TopicProduceData;
use std::time::Duration;

const WAIT_MAX: Duration = Duration::from_millis(500);
const CHECK_EVERY: Duration = Duration::from_millis(5);

/// Returns whether the produce has waited.
pub(crate) async fn wait(context: &RequestContext, request: &AuthorizedProduce) -> bool {
    if request.acks() != 0 || !is_early(context, request) {
        return false;
    }
    let deadline = clock::now() + WAIT_MAX;
    while is_early(context, request) && clock::now() < deadline {
        Box::pin(tokio::time::sleep(CHECK_EVERY)).await;
    }
    true
}

fn is_early(context: &RequestContext, request: &AuthorizedProduce) -> bool {
    let services = &context.services;
    let (image, me) = (services.quorum.image(), services.config.node_id);
    let leader_by_replica = |id| services.local_partitions.get(id).and_then(|partition| partition.known_leader());
    request.awaitable_topics().any(|topic| will_lead_soon(&image, me, context.version, topic, leader_by_replica))
}

/// Whether this broker is about to lead any of the partitions. Either the topic is not known yet, or the metadata
/// made this broker the leader and its replica has not followed. Partitions that another broker leads are not worth a
/// wait.
fn will_lead_soon(
    image: &Image,
    me: BrokerId,
    version: i16,
    topic: &TopicProduceData,
    leader_by_replica: impl Fn(TopicPartition) -> Option<BrokerId>,
) -> bool {
    let Some(known) = find(image, version, topic) else { return true };
    topic.partition_data.iter().any(|data| {
        let id = TopicPartition::new(known.id, data.index);
        let leader = image.partition(id).and_then(|partition| partition.leader);
        leader == Some(me) && leader_by_replica(id) != Some(me)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing;
    use crate::names::topic_name;
    use kafka_protocol::messages::produce_request::PartitionProduceData;

    #[test]
    fn only_partitions_that_this_broker_will_lead_are_waited_for() {
        let (image, me, other) = (testing::image(), BrokerId(1), BrokerId(2));
        let expected = |name: &str, index, by_replica: Option<BrokerId>| {
            let data = vec![PartitionProduceData::default().with_index(index)];
            let topic = TopicProduceData::default().with_name(topic_name(name)).with_partition_data(data);
            will_lead_soon(&image, me, 9, &topic, |_| by_replica)
        };
        assert!(expected("new", 0, None), "the topic may be new");
        assert!(expected("orders", 0, None), "led by this broker, not opened yet");
        assert!(expected("orders", 0, Some(other)), "led by this broker, which its replica does not know yet");
        assert!(!expected("orders", 0, Some(me)));
        assert!(!expected("orders", 1, None), "nobody leads it");
        assert!(!expected("orders", 2, None), "another broker leads it");
        assert!(!expected("orders", 99, None), "the partition does not exist");
    }
}
