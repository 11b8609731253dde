//! Reads and resets this cluster's consumer groups, through the `Groups` service.

use crate::groups::GroupsService;
use futures::future::join_all;
use highwater_ids::Offset;
use highwater_proto::admin::groups_server::Groups;
use highwater_proto::admin::reset_offsets_request::To;
use highwater_proto::admin::{
    DescribeGroupRequest, DescribeGroupResponse, ListGroupsRequest, ResetOffsetsRequest, TopicSelection,
};
use tonic::{Code, Request, Status};

const GROUPS_AT_ONCE: usize = 16;

/// Returns the names of all groups. Fails if some may be missing.
pub(crate) async fn names(groups: &GroupsService) -> Result<Vec<String>, Status> {
    let listed = groups.list(Request::new(ListGroupsRequest::default())).await?.into_inner();
    if listed.incomplete || !listed.silent_brokers.is_empty() {
        return Err(Status::unavailable("some groups have no coordinator in this cluster right now; retry"));
    }
    Ok(listed.groups.into_iter().map(|group| group.name).collect())
}

/// Describes the groups in their order. A group that does not exist has no offsets and no members.
pub(crate) async fn describe(groups: &GroupsService, names: &[String]) -> Vec<Result<DescribeGroupResponse, Status>> {
    let mut described = Vec::with_capacity(names.len());
    for names in names.chunks(GROUPS_AT_ONCE) {
        described.extend(join_all(Vec::from_iter(names.iter().map(|name| describe_one(groups, name)))).await);
    }
    described
}

async fn describe_one(groups: &GroupsService, name: &str) -> Result<DescribeGroupResponse, Status> {
    match groups.describe(Request::new(DescribeGroupRequest { name: name.into(), local_only: false })).await {
        Ok(described) => Ok(described.into_inner()),
        Err(status) if status.code() == Code::NotFound => {
            Ok(DescribeGroupResponse { name: name.into(), ..Default::default() })
        }
        Err(status) => Err(status),
    }
}

/// Resets one offset of a group without members. Returns whether the offset lies below the log start.
pub(crate) async fn reset(
    groups: &GroupsService,
    name: &str,
    (topic, partition): (&str, i32),
    to: Offset,
) -> Result<bool, Status> {
    let request = ResetOffsetsRequest {
        name: name.into(),
        topics: vec![TopicSelection { topic: topic.into(), partitions: vec![partition] }],
        to: Some(To::Offset(to.0)),
        execute: true,
        allow_below_start: true,
        ..Default::default()
    };
    let reset = groups.reset_offsets(Request::new(request)).await?.into_inner();
    Ok(reset.offsets.first().is_some_and(|row| row.log_start > Some(to.0)))
}
