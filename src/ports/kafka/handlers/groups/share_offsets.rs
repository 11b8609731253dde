//! The start offsets of share groups for operators: Describe-, Alter- and DeleteShareGroupOffsets.

use super::deposed::unless_deposed;
use super::share_redrive;
use crate::authorize::proof::Authorized;
use crate::authorize::share_groups::redrive_in;
use crate::context::RequestContext;
use crate::errors::{self, Code};
use crate::names::text;
use crate::repeated::{each_partition_once, first_of_each};
use crate::wording::responses::SHARE_GROUPS;
use crate::wording::sentences::reworded;
use bytes::Bytes;
use highwater_group::error::GroupError;
use highwater_group::log_ends::Question;
use highwater_group::share::states::PartitionState;
use highwater_ids::{Offset, TopicId, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::share_state::NO_START;
use highwater_wire::dead_letters::REDRIVE_TAG;
use highwater_wire::share::offsets::*;
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};

type States = BTreeMap<TopicPartition, PartitionState>;

pub(crate) async fn describe(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<DescribeShareGroupOffsetsRequest>,
) -> DescribeShareGroupOffsetsResponse {
    let groups = first_of_each(request.groups, |asked| asked.group_id.clone());
    let bytes = groups.iter().map(|asked| context.services.groups.offsets_bytes(&asked.group_id)).sum();
    let _lease = context.services.groups.lease_response(bytes).await;
    let (coordinator, image) = (&context.services.groups, context.services.quorum.image());
    let mut found = Vec::new();
    for asked in groups {
        let mut group = DescribedGroup { group_id: asked.group_id.0, ..DescribedGroup::default() };
        let states: States = match coordinator.share_states(&group.group_id) {
            Ok(states) => states.into_iter().collect(),
            // As in Kafka, a missing group has no offsets.
            Err(GroupError::GroupNotFound | GroupError::OtherType(_)) => States::new(),
            Err(error) => {
                (group.error_code, group.error_message) = (errors::group(&error), message(&error));
                found.push((group, States::new()));
                continue;
            }
        };
        group.topics = asked.topics.map_or_else(|| all_topics(&image, &states), |topics| named_topics(&image, topics));
        found.push((group, states));
    }
    let partitions: BTreeSet<TopicPartition> = found.iter().flat_map(|(_, states)| states.keys().copied()).collect();
    let ends = coordinator.log_ends(partitions.into_iter().map(Question::of).collect()).await;
    for (group, states) in &mut found {
        for topic in &mut group.topics {
            for row in &mut topic.partitions {
                let id = TopicPartition::new(TopicId(topic.topic_id), row.partition_index);
                let Some(state) = states.get(&id).filter(|state| state.start != NO_START) else { continue };
                (row.start_offset, row.leader_epoch) = (state.start.0, state.leader_epoch.0);
                row.lag = ends.get(&id).map_or(-1, |ends| state.lag(ends.log_start, ends.log_end));
            }
        }
    }
    DescribeShareGroupOffsetsResponse {
        throttle_time_ms: 0,
        groups: found.into_iter().map(|(group, _)| group).collect(),
    }
}

/// Returns blank rows for the partitions that the group has states in.
fn all_topics(image: &Image, states: &States) -> Vec<DescribedTopic> {
    let mut by_topic = BTreeMap::<TopicId, Vec<DescribedPartition>>::new();
    for id in states.keys() {
        by_topic.entry(id.topic).or_default().push(DescribedPartition::unknown(id.partition));
    }
    let topics = by_topic.into_iter().filter_map(|(id, partitions)| {
        Some(DescribedTopic { topic_name: text(&image.topic(id)?.name), topic_id: id.0, partitions })
    });
    topics.collect()
}

/// Returns blank rows for the partitions of a request.
fn named_topics(image: &Image, mut asked: Vec<DescribeShareGroupOffsetsRequestTopic>) -> Vec<DescribedTopic> {
    each_partition_once(&mut asked, |topic| topic.topic_name.clone(), |topic| &mut topic.partitions);
    let topics = asked.into_iter().map(|topic| DescribedTopic {
        topic_id: topic_id(image, &topic.topic_name).0,
        topic_name: topic.topic_name.0,
        partitions: topic.partitions.into_iter().map(DescribedPartition::unknown).collect(),
    });
    topics.collect()
}

pub(crate) async fn alter(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<AlterShareGroupOffsetsRequest>,
) -> AlterShareGroupOffsetsResponse {
    if let Some(redrive) = redrive_in(&request) {
        let response = AlterShareGroupOffsetsResponse::default().with_unknown_tagged_field(REDRIVE_TAG, Bytes::new());
        return match share_redrive::apply(context, &request.group_id, redrive).await {
            Ok(()) => response,
            Err(error) => response.with_error_code(error.code.code()).with_error_message(Some(text(&error.message))),
        };
    }
    let image = context.services.quorum.image();
    let (mut starts, mut responses) = (Vec::new(), Vec::new());
    for topic in request.topics {
        let id = topic_id(&image, &topic.topic_name);
        let rows = topic.partitions.iter().map(|asked| {
            let row = AlterShareGroupOffsetsResponsePartition::default().with_partition_index(asked.partition_index);
            let partition = TopicPartition::new(id, asked.partition_index);
            if image.partition(partition).is_none() {
                let error = GroupError::UnknownTopicOrPartition;
                return row.with_error_code(errors::group(&error)).with_error_message(message(&error));
            }
            starts.push((partition, Offset(asked.start_offset)));
            row
        });
        let response = AlterShareGroupOffsetsResponseTopic::default().with_partitions(rows.collect());
        responses.push(response.with_topic_name(topic.topic_name).with_topic_id(id.0));
    }
    let reset = context.services.groups.reset_share_offsets(&request.group_id, starts);
    let response = AlterShareGroupOffsetsResponse::default();
    match unless_deposed(context, &request.group_id, reset).await {
        Ok(()) => response.with_responses(responses),
        Err(error) => response.with_error_code(errors::group(&error)).with_error_message(message(&error)),
    }
}

pub(crate) async fn delete(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<DeleteShareGroupOffsetsRequest>,
) -> DeleteShareGroupOffsetsResponse {
    let image = context.services.quorum.image();
    let topics = first_of_each(request.topics, |topic| topic.topic_name.clone());
    let ids: Vec<TopicId> = topics.iter().map(|topic| topic_id(&image, &topic.topic_name)).collect();
    let deletion = context.services.groups.delete_share_offsets(&request.group_id, &ids);
    let response = DeleteShareGroupOffsetsResponse::default();
    let were_known = match unless_deposed(context, &request.group_id, deletion).await {
        Ok(were_known) => were_known,
        Err(error) => {
            let code = errors::group(&error);
            let message = reworded(code, &error.to_string(), SHARE_GROUPS, &request.group_id);
            return response.with_error_code(code).with_error_message(Some(text(&message)));
        }
    };
    let rows = topics.into_iter().zip(ids).zip(were_known).map(|((topic, id), was_known)| {
        let row = DeleteShareGroupOffsetsResponseTopic::default().with_topic_name(topic.topic_name).with_topic_id(id.0);
        if was_known {
            return row;
        }
        let why = if image.topic(id).is_some() { "the group has no offsets in this topic" } else { "unknown topic" };
        row.with_error_code(Code::UnknownTopicOrPartition.code()).with_error_message(Some(text(why)))
    });
    response.with_responses(rows.collect())
}

/// Returns the id of a topic; all zeros if there is no such topic.
fn topic_id(image: &Image, name: &str) -> TopicId {
    image.topic_ids.get(name).copied().unwrap_or_default()
}

fn message(error: &GroupError) -> Option<StrBytes> {
    Some(text(&error.to_string()))
}
