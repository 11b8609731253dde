//! Keeps a deposed coordinator from refusing a member for good. Its groups lack the changes that its successor made.

use crate::context::RequestContext;
use highwater_group::error::GroupError;
use highwater_ids::{LeaderEpoch, TopicPartition};
use highwater_metadata::group_partition::{OFFSETS_TOPIC, partition_for};

pub(crate) type Leadership = (TopicPartition, LeaderEpoch);

/// Runs a request of the group. A refusal that rests on the group's state stands only if this broker proves that it
/// still coordinates the group. Otherwise the client is sent to look for the coordinator.
pub(crate) async fn unless_deposed<T>(
    context: &RequestContext,
    group: &str,
    request: impl Future<Output = Result<T, GroupError>>,
) -> Result<T, GroupError> {
    let leadership = leadership_of(context, group);
    match request.await {
        Err(error) if rests_on_state(&error) => match leadership {
            Some((partition, epoch)) if context.services.leadership.leads(partition, epoch).await => Err(error),
            _ => Err(GroupError::NotCoordinator),
        },
        outcome => outcome,
    }
}

/// As [`unless_deposed`], for the outcomes of many groups. They share one proof, because proofs are rate limited. Each
/// outcome comes with [`leadership_of`] its group from before the request ran.
pub(crate) async fn withdraw_if_deposed(
    context: &RequestContext,
    outcomes: &mut [(Option<Leadership>, Result<(), GroupError>)],
) {
    let is_final = |outcome: &Result<(), GroupError>| outcome.as_ref().is_err_and(rests_on_state);
    if !outcomes.iter().any(|(_, outcome)| is_final(outcome)) {
        return;
    }
    let proof = &context.services.leadership;
    let is_current = proof.catch_up().await;
    for (leadership, outcome) in outcomes {
        let leads = || is_current && leadership.is_some_and(|(partition, epoch)| proof.is_shown(partition, epoch));
        if is_final(outcome) && !leads() {
            *outcome = Err(GroupError::NotCoordinator);
        }
    }
}

/// Returns the group's offsets partition with its present leader epoch; `None` while the topic does not exist.
pub(crate) fn leadership_of(context: &RequestContext, group: &str) -> Option<Leadership> {
    let image = context.services.quorum.image();
    let topic = image.topic_by_name(OFFSETS_TOPIC)?;
    let number = partition_for(group, i32::try_from(topic.partitions.len()).ok()?.max(1));
    let partition = TopicPartition::new(topic.id, number);
    Some((partition, image.partition(partition)?.leader_epoch))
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
            | FencedTopology
            | OtherTopology
            | GroupFull
            | NonEmptyGroup
            | WaitingLetters(_)
            | GroupNotFound
            | OtherType(_)
            | FencedMemberEpoch
            | UnreleasedInstance
            | StaleMemberEpoch
            | SubscribedToTopic
            | UnsupportedVersion
            | OpenTransaction
            | FencedProducer
    )
}
