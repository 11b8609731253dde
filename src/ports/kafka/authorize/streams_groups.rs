//! The permissions to join and to see streams groups, and to have their internal topics created.

use super::proof::{Permitted, Scope};
use super::rights::Rights;
use super::verdict::{Authorize, Verdict, denial, take_denied};
use crate::context::RequestContext;
use crate::handlers::operations::NOT_ASKED;
use highwater_metadata::access::acl::Operation::{Describe, Read};
use highwater_security::acl::resource::Resource;
use highwater_wire::streams::describe::{DescribedGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};
use highwater_wire::streams::heartbeat::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use highwater_wire::streams::topology_description::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};

impl Authorize for StreamsGroupHeartbeatRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<StreamsGroupHeartbeatResponse> {
        let subtopologies = self.topology.iter().flat_map(|topology| &topology.subtopologies);
        let mut topics = subtopologies.flat_map(|subtopology| subtopology.topics());
        let checked = rights
            .require(Read, Resource::Group(&self.group_id))
            .and_then(|()| topics.try_for_each(|name| rights.require(Describe, Resource::Topic(name))));
        Verdict::whole(checked, |error_code| StreamsGroupHeartbeatResponse {
            error_code,
            error_message: Some(denial().to_string()),
            ..StreamsGroupHeartbeatResponse::default()
        })
    }
}

impl Scope<StreamsGroupHeartbeatRequest> {
    /// Splits missing internal topics into those that the member may create, and the others.
    pub(crate) fn creatable(
        &self,
        context: &RequestContext,
        names: Vec<String>,
    ) -> (Permitted<Vec<String>>, Vec<String>) {
        let rights = Rights { context, permissions: self.permissions.clone() };
        let (allowed, denied) = names.into_iter().partition(|name| rights.may_create_topic(name));
        (Permitted(allowed), denied)
    }
}

impl Authorize for StreamsGroupDescribeRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<StreamsGroupDescribeResponse> {
        let denied = take_denied(
            &mut self.group_ids,
            |group| rights.require(Describe, Resource::Group(group)),
            |group, code| DescribedGroup::refused(group.clone(), code, denial().to_string()),
        );
        Verdict::amend(move |response: &mut StreamsGroupDescribeResponse, rights| {
            for group in &mut response.groups {
                if group.authorized_operations != NOT_ASKED {
                    group.authorized_operations = rights.operations(Resource::Group(&group.group_id));
                }
                let subtopologies = group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
                let checked = subtopologies
                    .flat_map(|subtopology| subtopology.topics())
                    .chain(group.topology_description.iter().flat_map(|description| description.topics()))
                    .try_for_each(|name| rights.require(Describe, Resource::Topic(name)));
                if let Err(code) = checked {
                    *group = DescribedGroup::refused(group.group_id.clone(), code.code(), denial().to_string());
                }
            }
            response.groups.extend(denied);
        })
    }
}

impl Authorize for StreamsGroupTopologyDescriptionUpdateRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<StreamsGroupTopologyDescriptionUpdateResponse> {
        Verdict::whole(rights.require(Read, Resource::Group(&self.group_id)), |error_code| {
            StreamsGroupTopologyDescriptionUpdateResponse {
                throttle_time_ms: 0,
                error_code,
                error_message: Some(denial().to_string()),
            }
        })
    }
}
