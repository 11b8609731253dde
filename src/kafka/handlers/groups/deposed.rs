//! Keeps a deposed coordinator from refusing a member for good. Its groups lack the changes that its successor made.

use crate::group::error::GroupError;
use crate::ids::TopicPartition;
use crate::kafka::context::RequestContext;
use crate::metadata::group_partition::{OFFSETS_TOPIC, partition_for};

/// Runs a request of the group. A refusal that rests on the group's state stands only if this broker proves that it
/// still coordinates the group. Otherwise the client is sent to look for the coordinator.
pub async fn unless_deposed<T>(
    context: &RequestContext,
    group: &str,
    request: impl Future<Output = Result<T, GroupError>>,
) -> Result<T, GroupError> {
    let image = context.services.quorum.image();
    // The request may wait long for a rebalance, and must not keep the image alive.
    let leadership = image.topic_by_name(OFFSETS_TOPIC).and_then(|topic| {
        let number = partition_for(group, i32::try_from(topic.partitions.len()).ok()?.max(1));
        let partition = TopicPartition::new(topic.id, number);
        Some((partition, image.partition(partition)?.leader_epoch))
    });
    drop(image);
    match request.await {
        Err(error) if rests_on_state(&error) => match leadership {
            Some((partition, epoch)) if context.services.leadership.leads(partition, epoch).await => Err(error),
            _ => Err(GroupError::NotCoordinator),
        },
        outcome => outcome,
    }
}

/// Whether the refusal costs a client its partitions, its transaction or its life, and a newer state could lack it.
fn rests_on_state(error: &GroupError) -> bool {
    use GroupError::*;
    matches!(
        error,
        UnknownMember
            | IllegalGeneration
            | InconsistentProtocol
            | FencedInstance
            | GroupFull
            | NonEmptyGroup
            | GroupNotFound
            | FencedMemberEpoch
            | UnreleasedInstance
            | StaleMemberEpoch
            | SubscribedToTopic
            | UnsupportedVersion
            | OpenTransaction
            | FencedProducer
    )
}
