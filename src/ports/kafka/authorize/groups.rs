//! The rights to join, see and delete groups.

use super::proof::Scope;
use super::rights::Rights;
use super::verdict::{Authorize, Verdict, denial, take_denied};
use crate::audit::lines;
use crate::errors::Code;
use crate::handlers::operations::NOT_ASKED;
use highwater_metadata::access::acl::Operation::{Delete, Describe, Read};
use highwater_security::acl::permissions::Permissions;
use highwater_security::acl::resource::Resource;
use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::*;
use serde_json::json;
use std::sync::Arc;

impl Authorize for JoinGroupRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<JoinGroupResponse> {
        if let Err(code) = rights.require(Read, Resource::Group(&self.group_id)) {
            return Verdict::Refused(JoinGroupResponse::default().with_error_code(code.code()));
        }
        // A group of the consumer protocol checks the subscription of a classic member itself.
        let (group, code) = (self.group_id.clone(), Code::TopicAuthorizationFailed);
        Verdict::amend(move |response: &mut JoinGroupResponse, rights| {
            if response.error_code == code.code() {
                lines::denial(rights.context, code, &group, || json!({ "group": group.as_str() }));
            }
        })
    }
}

impl Scope<JoinGroupRequest> {
    /// Returns the permissions by which a group limits the topics that it assigns to this member.
    pub(crate) fn into_member_permissions(self) -> Option<Arc<Permissions>> {
        self.permissions
    }
}

impl Authorize for SyncGroupRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<SyncGroupResponse> {
        Verdict::whole(rights.require(Read, Resource::Group(&self.group_id)), |code| {
            SyncGroupResponse::default().with_error_code(code)
        })
    }
}

impl Authorize for HeartbeatRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<HeartbeatResponse> {
        Verdict::whole(rights.require(Read, Resource::Group(&self.group_id)), |code| {
            HeartbeatResponse::default().with_error_code(code)
        })
    }
}

impl Authorize for LeaveGroupRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<LeaveGroupResponse> {
        Verdict::whole(rights.require(Read, Resource::Group(&self.group_id)), |code| {
            LeaveGroupResponse::default().with_error_code(code)
        })
    }
}

/// The group itself limits a pattern to the topics that its member may see (`group/consumer/visibility.rs`).
impl Authorize for ConsumerGroupHeartbeatRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<ConsumerGroupHeartbeatResponse> {
        let mut topics = self.subscribed_topic_names.iter().flatten();
        let checked = rights
            .require(Read, Resource::Group(&self.group_id))
            .and_then(|()| topics.try_for_each(|name| rights.require(Describe, Resource::Topic(name))));
        Verdict::whole(checked, |code| {
            ConsumerGroupHeartbeatResponse::default().with_error_code(code).with_error_message(Some(denial()))
        })
    }
}

impl Scope<ConsumerGroupHeartbeatRequest> {
    /// Returns the permissions by which a group limits the pattern of this member.
    pub(crate) fn into_member_permissions(self) -> Option<Arc<Permissions>> {
        self.permissions
    }
}

impl Authorize for DescribeGroupsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<DescribeGroupsResponse> {
        let denied = take_denied(
            &mut self.groups,
            |group| rights.require(Describe, Resource::Group(group)),
            |group, code| {
                describe_groups_response::DescribedGroup::default().with_group_id(group.clone()).with_error_code(code)
            },
        );
        Verdict::amend(move |response: &mut DescribeGroupsResponse, rights| {
            for group in &mut response.groups {
                if group.authorized_operations != NOT_ASKED {
                    group.authorized_operations = rights.operations(Resource::Group(&group.group_id));
                }
            }
            response.groups.extend(denied);
        })
    }
}

impl Authorize for ConsumerGroupDescribeRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<ConsumerGroupDescribeResponse> {
        let denied = take_denied(
            &mut self.group_ids,
            |group| rights.require(Describe, Resource::Group(group)),
            |group, code| DescribedGroup::default().with_group_id(group.clone()).with_error_code(code),
        );
        Verdict::amend(move |response: &mut ConsumerGroupDescribeResponse, rights| {
            for group in &mut response.groups {
                if group.authorized_operations != NOT_ASKED {
                    group.authorized_operations = rights.operations(Resource::Group(&group.group_id));
                }
                if let Err(code) = check_topics(group, rights) {
                    *group = DescribedGroup::default()
                        .with_group_id(group.group_id.clone())
                        .with_error_code(code.code())
                        .with_error_message(Some(denial()));
                }
            }
            response.groups.extend(denied);
        })
    }
}

/// Checks that the client may see every topic that the description of a group names.
fn check_topics(group: &DescribedGroup, rights: &Rights<'_>) -> Result<(), Code> {
    let mut names = group.members.iter().flat_map(|member| {
        let assigned = member.assignment.topic_partitions.iter().chain(&member.target_assignment.topic_partitions);
        assigned.map(|topic| &topic.topic_name).chain(&member.subscribed_topic_names)
    });
    names.try_for_each(|name| rights.require(Describe, Resource::Topic(name)))
}

impl Authorize for ListGroupsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<ListGroupsResponse> {
        if rights.may_quietly(Describe, Resource::Cluster) {
            return Verdict::Passed;
        }
        Verdict::amend(|response: &mut ListGroupsResponse, rights| {
            response.groups.retain(|group| rights.may_quietly(Describe, Resource::Group(&group.group_id)));
        })
    }
}

impl Authorize for DeleteGroupsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<DeleteGroupsResponse> {
        let denied = take_denied(
            &mut self.groups_names,
            |group| rights.require(Delete, Resource::Group(group)),
            |group, code| DeletableGroupResult::default().with_group_id(group.clone()).with_error_code(code),
        );
        Verdict::amend(move |response: &mut DeleteGroupsResponse, _| response.results.extend(denied))
    }
}
