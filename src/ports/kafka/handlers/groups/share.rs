//! The members of share groups on the wire: ShareGroupHeartbeat and ShareGroupDescribe.

use super::deposed::unless_deposed;
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors;
use crate::handlers::operations::{GROUP_OPERATIONS, NOT_ASKED};
use crate::names::{text, topic_name};
use crate::repeated::first_of_each;
use highwater_group::share::requests::{ASSIGNOR, Heartbeat};
use highwater_metadata::group_change::ShareMember;
use highwater_metadata::image::Image;
use highwater_metadata::levels::Feature;
use highwater_proto::metadata::RedriveStatus;
use highwater_wire::dead_letters::REDRIVE_TAG;
use kafka_protocol::messages::share_group_describe_response as describe_response;
use kafka_protocol::messages::share_group_heartbeat_response as heartbeat_response;
use kafka_protocol::messages::*;
use prost::Message;

pub(crate) async fn heartbeat(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<ShareGroupHeartbeatRequest>,
) -> ShareGroupHeartbeatResponse {
    let beat = Heartbeat {
        group: request.group_id.to_string(),
        member: request.member_id.to_string(),
        epoch: request.member_epoch,
        rack: request.rack_id.map(|rack| rack.to_string()),
        topics: request.subscribed_topic_names.map(|names| names.iter().map(|name| name.to_string()).collect()),
        client_id: context.client_id.clone(),
        client_host: format!("/{}", context.peer.ip()),
    };
    let response = ShareGroupHeartbeatResponse::default();
    let answer = match unless_deposed(context, &request.group_id, context.services.groups.share_heartbeat(beat)).await {
        Ok(answer) => answer,
        Err(error) => {
            return response.with_error_code(errors::group(&error)).with_error_message(Some(text(&error.to_string())));
        }
    };
    let assignment = answer.assignment.map(|assigned| {
        let topics = assigned.into_iter().map(|(topic, partitions)| {
            heartbeat_response::TopicPartitions::default().with_topic_id(topic.0).with_partitions(partitions)
        });
        heartbeat_response::Assignment::default().with_topic_partitions(topics.collect())
    });
    response
        .with_member_id(Some(request.member_id))
        .with_member_epoch(answer.epoch)
        .with_heartbeat_interval_ms(answer.interval_ms)
        .with_assignment(assignment)
}

pub(crate) async fn describe(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<ShareGroupDescribeRequest>,
) -> ShareGroupDescribeResponse {
    let bytes = context.services.groups.description_bytes(request.group_ids.iter().map(|group| group.as_str()));
    let _lease = context.services.groups.lease_response(bytes).await;
    let image = context.services.quorum.image();
    let operations = if request.include_authorized_operations { GROUP_OPERATIONS } else { NOT_ASKED };
    let revives_mirrored = image.allows(Feature::JobPositions);
    let wants_redrive = request.unknown_tagged_fields.contains_key(&REDRIVE_TAG);
    let groups = first_of_each(request.group_ids, Clone::clone).into_iter().map(|group| {
        let outcome = context.services.groups.describe_share(&group);
        let status = wants_redrive.then(|| context.services.groups.redrive_status(&group).ok()).flatten();
        let mut described = describe_response::DescribedGroup::default().with_group_id(group);
        let status = status
            .map(|partitions| (REDRIVE_TAG, RedriveStatus { partitions, revives_mirrored }.encode_to_vec().into()));
        described.unknown_tagged_fields.extend(status);
        match outcome {
            Err(error) => {
                described.with_error_code(errors::group(&error)).with_error_message(Some(text(&error.to_string())))
            }
            Ok(found) => described
                .with_group_state(text(found.phase.name()))
                .with_group_epoch(found.epoch)
                .with_assignment_epoch(found.epoch)
                .with_assignor_name(text(ASSIGNOR))
                .with_members(
                    found.members.into_iter().map(|(id, member)| described_member(&image, &id, member)).collect(),
                )
                .with_authorized_operations(operations),
        }
    });
    ShareGroupDescribeResponse::default().with_groups(groups.collect())
}

fn described_member(image: &Image, id: &str, member: ShareMember) -> describe_response::Member {
    let topics = member.assigned.into_iter().filter_map(|(topic, partitions)| {
        let row = describe_response::TopicPartitions::default().with_topic_id(topic.0).with_partitions(partitions);
        Some(row.with_topic_name(topic_name(&image.topic(topic)?.name)))
    });
    describe_response::Member::default()
        .with_member_id(text(id))
        .with_rack_id(member.rack_id.as_deref().map(text))
        .with_member_epoch(member.member_epoch)
        .with_client_id(text(&member.client_id))
        .with_client_host(text(&member.client_host))
        .with_subscribed_topic_names(member.subscribed_topics.iter().map(|name| topic_name(name)).collect())
        .with_assignment(describe_response::Assignment::default().with_topic_partitions(topics.collect()))
}
