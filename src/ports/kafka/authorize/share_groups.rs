//! The permissions to join and see share groups, and to see and change their offsets.

use super::rights::Rights;
use super::verdict::{Authorize, Verdict, denial, name_of_topic, take_denied};
use crate::errors::Code;
use crate::handlers::operations::NOT_ASKED;
use highwater_metadata::access::acl::Operation::{ClusterAction, Delete, Describe, Read};
use highwater_metadata::share_state::partition_of;
use highwater_proto::metadata::RedriveRequest;
use highwater_security::acl::resource::Resource;
use highwater_wire::dead_letters::REDRIVE_TAG;
use highwater_wire::share::offsets::{self, DescribedPartition, DescribedTopic};
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use kafka_protocol::messages::share_group_describe_response::DescribedGroup;
use kafka_protocol::messages::*;
use prost::Message;
use std::collections::{BTreeSet, HashMap};

impl Authorize for ShareGroupHeartbeatRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<ShareGroupHeartbeatResponse> {
        let mut topics = self.subscribed_topic_names.iter().flatten();
        let checked = rights
            .require(Read, Resource::Group(&self.group_id))
            .and_then(|()| topics.try_for_each(|name| rights.require(Describe, Resource::Topic(name))));
        Verdict::whole(checked, |code| {
            ShareGroupHeartbeatResponse::default().with_error_code(code).with_error_message(Some(denial()))
        })
    }
}

impl Authorize for ShareGroupDescribeRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<ShareGroupDescribeResponse> {
        let refusal = |group: &GroupId, code: i16| {
            DescribedGroup::default()
                .with_group_id(group.clone())
                .with_error_code(code)
                .with_error_message(Some(denial()))
        };
        let denied =
            take_denied(&mut self.group_ids, |group| rights.require(Describe, Resource::Group(group)), refusal);
        Verdict::amend(move |response: &mut ShareGroupDescribeResponse, rights| {
            for group in &mut response.groups {
                if group.authorized_operations != NOT_ASKED {
                    group.authorized_operations = rights.operations(Resource::Group(&group.group_id));
                }
                let checked = group.members.iter().try_for_each(|member| {
                    let assigned = member.assignment.topic_partitions.iter().map(|topic| &topic.topic_name);
                    let mut names = assigned.chain(&member.subscribed_topic_names);
                    names.try_for_each(|name| rights.require(Describe, Resource::Topic(name)))
                });
                if let Err(code) = checked {
                    *group = refusal(&group.group_id, code.code());
                }
            }
            response.groups.extend(denied);
        })
    }
}

impl Authorize for offsets::DescribeShareGroupOffsetsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<offsets::DescribeShareGroupOffsetsResponse> {
        let denied_groups = take_denied(
            &mut self.groups,
            |group| rights.require(Describe, Resource::Group(&group.group_id)),
            |group, error_code| offsets::DescribedGroup {
                group_id: group.group_id.0.clone(),
                error_code,
                ..Default::default()
            },
        );
        let mut denied_topics = HashMap::new();
        for group in &mut self.groups {
            let Some(topics) = &mut group.topics else { continue };
            let denied = take_denied(
                topics,
                |topic| rights.require(Describe, Resource::Topic(&topic.topic_name)),
                |topic, error_code| {
                    let row = |index: &i32| DescribedPartition { error_code, ..DescribedPartition::unknown(*index) };
                    let partitions = topic.partitions.iter().map(row).collect();
                    DescribedTopic { topic_name: topic.topic_name.0.clone(), partitions, ..Default::default() }
                },
            );
            denied_topics.entry(group.group_id.0.clone()).or_insert(denied);
        }
        Verdict::amend(move |response: &mut offsets::DescribeShareGroupOffsetsResponse, rights| {
            for group in &mut response.groups {
                group.topics.retain(|topic| rights.sees_topic(&topic.topic_name));
                group.topics.extend(denied_topics.remove(&group.group_id).unwrap_or_default());
            }
            response.groups.extend(denied_groups);
        })
    }
}

/// Returns the redrive that the request starts or cancels instead of a reset. A malformed one has no id.
pub(crate) fn redrive_in(request: &AlterShareGroupOffsetsRequest) -> Option<RedriveRequest> {
    Some(RedriveRequest::decode(&request.unknown_tagged_fields.get(&REDRIVE_TAG)?[..]).unwrap_or_default())
}

/// A redrive needs Read on the topics of its records and of its letters. The leaders check that again at each step.
fn require_redriven_topics(rights: &Rights<'_>, redrive: &RedriveRequest) -> Result<(), Code> {
    let letters = redrive.partitions.iter().flat_map(|part| &part.job).flat_map(|job| &job.letters);
    let keys = letters.map(|range| &range.partition).chain(redrive.partitions.iter().map(|part| &part.partition));
    let topics: BTreeSet<_> = keys.filter_map(partition_of).map(|partition| partition.topic.0).collect();
    topics.into_iter().try_for_each(|id| rights.require(Read, Resource::Topic(&name_of_topic(rights, id)?)))
}

impl Authorize for AlterShareGroupOffsetsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<AlterShareGroupOffsetsResponse> {
        let of_redrive = |()| redrive_in(self).map_or(Ok(()), |redrive| require_redriven_topics(rights, &redrive));
        if let Err(code) = rights.require(Read, Resource::Group(&self.group_id)).and_then(of_redrive) {
            return Verdict::Refused(AlterShareGroupOffsetsResponse::default().with_error_code(code.code()));
        }
        let denied = take_denied(
            &mut self.topics,
            |topic| rights.require(Read, Resource::Topic(&topic.topic_name)),
            |topic, code| {
                let row = AlterShareGroupOffsetsResponsePartition::default().with_error_code(code);
                let rows = topic.partitions.iter().map(|asked| row.clone().with_partition_index(asked.partition_index));
                AlterShareGroupOffsetsResponseTopic::default()
                    .with_topic_name(topic.topic_name.clone())
                    .with_partitions(rows.collect())
            },
        );
        // The handler would create the group.
        if self.topics.is_empty() && !denied.is_empty() {
            return Verdict::Refused(AlterShareGroupOffsetsResponse::default().with_responses(denied));
        }
        Verdict::amend(move |response: &mut AlterShareGroupOffsetsResponse, _| response.responses.extend(denied))
    }
}

impl Authorize for DeleteShareGroupOffsetsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<DeleteShareGroupOffsetsResponse> {
        if let Err(code) = rights.require(Delete, Resource::Group(&self.group_id)) {
            return Verdict::Refused(DeleteShareGroupOffsetsResponse::default().with_error_code(code.code()));
        }
        let denied = take_denied(
            &mut self.topics,
            |topic| rights.require(Read, Resource::Topic(&topic.topic_name)),
            |topic, code| {
                DeleteShareGroupOffsetsResponseTopic::default()
                    .with_topic_name(topic.topic_name.clone())
                    .with_error_code(code)
            },
        );
        if self.topics.is_empty() && !denied.is_empty() {
            return Verdict::Refused(DeleteShareGroupOffsetsResponse::default().with_responses(denied));
        }
        Verdict::amend(move |response: &mut DeleteShareGroupOffsetsResponse, _| response.responses.extend(denied))
    }
}

/// Only the replica listener serves this and the next request, and it has no ACLs.
impl Authorize for ReadShareGroupStateRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<ReadShareGroupStateResponse> {
        Verdict::whole(rights.require(ClusterAction, Resource::Cluster), |_| ReadShareGroupStateResponse::default())
    }
}

impl Authorize for WriteShareGroupStateRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<WriteShareGroupStateResponse> {
        Verdict::whole(rights.require(ClusterAction, Resource::Cluster), |_| WriteShareGroupStateResponse::default())
    }
}
