//! ShareAcknowledge.

use super::acknowledging::{Acknowledging, ByPartition};
use super::checks::{current_leader, error_fields, session_key};
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::endpoints::{ListenerRef, NamedLeaders};
use crate::errors::ErrorReply;
use crate::names::text;
use highwater_ids::*;
use highwater_wire::share::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use kafka_protocol::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};

pub(crate) async fn handle(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<ShareAcknowledgeRequest>,
) -> ShareAcknowledgeResponse {
    acknowledge(context, &request).await.unwrap_or_else(|error| {
        let (error_code, error_message) = error_fields(Some(&error));
        ShareAcknowledgeResponse { error_code, error_message, ..ShareAcknowledgeResponse::default() }
    })
}

async fn acknowledge(
    context: &RequestContext,
    request: &ShareAcknowledgeRequest,
) -> Result<ShareAcknowledgeResponse, ErrorReply> {
    let (shares, quorum, epoch) = (&context.services.shares, &context.services.quorum, request.share_session_epoch);
    let key = session_key(request.group_id.as_deref(), request.member_id.as_deref())?;
    shares.advance_session(&key, epoch)?;
    let rules = shares.rules(&quorum.image(), &key.group);
    let acknowledging =
        Acknowledging::apply(context, &key, epoch, &by_partition(request), request.is_renew_ack, &rules);
    let results = acknowledging.confirm().await;

    let (image, mut named) = (quorum.image(), NamedLeaders::default());
    let mut row = |(id, error): &(TopicPartition, Option<ErrorReply>)| {
        let (code, message) = error_fields(error.as_ref());
        let (leader, epoch) = current_leader(&image, *id, error.as_ref(), ListenerRef::of(context), &mut named);
        PartitionData::default()
            .with_partition_index(id.partition)
            .with_error_code(code)
            .with_error_message(message)
            .with_current_leader(LeaderIdAndEpoch::default().with_leader_id(leader).with_leader_epoch(epoch))
    };
    let topics = results.chunk_by(|one, next| one.0.topic == next.0.topic).map(|topic| {
        ShareAcknowledgeTopicResponse::default()
            .with_topic_id(topic[0].0.topic.0)
            .with_partitions(topic.iter().map(&mut row).collect())
    });
    let responses = topics.collect();
    let nodes = named.into_nodes().into_iter().map(|node| {
        NodeEndpoint::default()
            .with_node_id(node.id.0.into())
            .with_host(text(&node.host))
            .with_port(node.port)
            .with_rack(node.rack.as_deref().map(text))
    });
    Ok(ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: i32::try_from(rules.lock_duration.as_millis()).unwrap_or(i32::MAX),
        responses,
        node_endpoints: nodes.collect(),
        ..ShareAcknowledgeResponse::default()
    })
}

fn by_partition(request: &ShareAcknowledgeRequest) -> ByPartition<'_> {
    let mut batches = ByPartition::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let sent = partition.acknowledgement_batches.iter();
            let id = TopicPartition::new(TopicId(topic.topic_id), partition.partition_index);
            batches
                .entry(id)
                .or_default()
                .extend(sent.map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..])));
        }
    }
    batches
}
