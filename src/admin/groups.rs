//! The `Groups` service. A group's coordinator answers calls about it: this node, or another to whose admin port the
//! call is forwarded.

use self::queues::{Queues, SHARE};
use futures::future::join_all;
use highwater_admin_context::errors;
use highwater_admin_context::group_views;
use highwater_admin_context::parts::LocalGroups;
use highwater_admin_context::peers::{self, forwarded};
use highwater_group::coordinator::Coordinator;
use highwater_group::error::GroupError;
use highwater_ids::BrokerId;
use highwater_metadata::group_partition::OFFSETS_TOPIC;
use highwater_metadata::image::Image;
use highwater_metadata::quorum::Quorum;
use highwater_platform::clock;
use highwater_platform::tls::connector::Connector;
use highwater_proto::admin::groups_client::GroupsClient;
use highwater_proto::admin::groups_server::Groups;
use highwater_proto::admin::*;
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

pub(super) mod queues;
mod reset_offsets;

/// How long the other coordinators may take to list their groups.
const LIST_TIMEOUT: Duration = Duration::from_secs(1);
const SILENCE: &str = "the group's coordinator did not answer; check whether the change was made before you retry";

#[derive(Clone)]
pub struct GroupsService {
    pub node: BrokerId,
    pub quorum: Quorum,
    pub connector: Connector,
    pub groups: LocalGroups,
    pub queues: Queues,
}

/// The coordinator of a group: this node or another.
enum CoordinatorLocation<'a> {
    Here(&'a Coordinator),
    There(GroupsClient<Channel>),
}

impl GroupsService {
    fn coordinator_location(&self, group: &str, local_only: bool) -> Result<CoordinatorLocation<'_>, Status> {
        let image = self.quorum.image();
        let moving = || Status::unavailable(format!("group '{group}' has no coordinator right now; retry"));
        let coordinator = match image.group_coordinator(group) {
            Some(coordinator) => coordinator,
            // The offsets topic is created with the first group, so without it there are no groups.
            None if is_without_groups(&image) => return Err(errors::of_group(group, &GroupError::GroupNotFound)),
            None => return Err(moving()),
        };
        if coordinator == self.node {
            return self.groups.get().map(CoordinatorLocation::Here).ok_or_else(moving);
        }
        if local_only {
            return Err(Status::unavailable(format!("broker {coordinator} coordinates group '{group}' now; retry")));
        }
        Ok(CoordinatorLocation::There(client(&self.connector, &image, coordinator).ok_or_else(moving)?))
    }
}

fn is_without_groups(image: &Image) -> bool {
    image.topic_by_name(OFFSETS_TOPIC).is_none() && image.groups.groups.is_empty()
}

/// Returns a client that connects when it is first used.
fn client(connector: &Connector, image: &Image, broker: BrokerId) -> Option<GroupsClient<Channel>> {
    Some(
        GroupsClient::new(peers::channel(connector, image, broker)?)
            .max_decoding_message_size(peers::MESSAGE_BYTES_MAX),
    )
}

impl Groups for GroupsService {
    async fn list(&self, request: Request<ListGroupsRequest>) -> Result<Response<ListGroupsResponse>, Status> {
        let request = request.into_inner();
        let image = self.quorum.image();
        let mut told = match self.groups.get() {
            Some(groups) => group_views::local(groups, &image, self.node, clock::wall_ms()),
            None => Vec::new(),
        };
        let (mut silent, mut incomplete) = (Vec::new(), false);
        if let Some(groups) = self.groups.get() {
            queues::add_stored(&mut told, groups, &image);
            incomplete = groups.is_loading();
        }
        if !request.local_only {
            let others = image.brokers.iter().filter(|(id, broker)| **id != self.node && !broker.fenced);
            let asked = others.map(|(id, _)| {
                let client = client(&self.connector, &image, *id);
                async move {
                    let mut client = client?;
                    let request = ListGroupsRequest { local_only: true, ..ListGroupsRequest::default() };
                    let answer = tokio::time::timeout(LIST_TIMEOUT, client.list(request)).await;
                    answer.ok()?.ok().map(Response::into_inner)
                }
            });
            let answers = join_all(asked).await;
            let others = image.brokers.iter().filter(|(id, broker)| **id != self.node && !broker.fenced);
            for ((id, _), answer) in others.zip(answers) {
                match answer {
                    Some(answer) => {
                        incomplete |= answer.incomplete;
                        told.extend(answer.groups);
                    }
                    None => silent.push(id.0),
                }
            }
            let offsets_topic = image.topic_by_name(OFFSETS_TOPIC);
            incomplete |= offsets_topic.is_some_and(|topic| topic.partitions.iter().any(|one| one.leader.is_none()));
            group_views::add_unanswered(&mut told, &image);
        }
        let mut groups = group_views::filtered(told, &request.states, &request.types);
        if !request.local_only {
            self.queues.add_to_list(&mut groups, &image).await;
        }
        Ok(Response::new(ListGroupsResponse { groups, silent_brokers: silent, incomplete }))
    }

    async fn describe(
        &self,
        request: Request<DescribeGroupRequest>,
    ) -> Result<Response<DescribeGroupResponse>, Status> {
        let mut request = request.into_inner();
        match self.coordinator_location(&request.name, request.local_only)? {
            CoordinatorLocation::There(mut client) => {
                request.local_only = true;
                forwarded(client.describe(request), SILENCE).await
            }
            CoordinatorLocation::Here(groups) => {
                let image = self.quorum.image();
                let told = group_views::describe(groups, &image, self.node, &request.name).await;
                let mut told = told.map_err(|error| errors::of_group(&request.name, &error))?;
                if told.r#type == SHARE {
                    self.queues.add_to_description(&mut told, groups, &image).await;
                }
                Ok(Response::new(told))
            }
        }
    }

    async fn describe_queues(
        &self,
        request: Request<DescribeQueuesRequest>,
    ) -> Result<Response<DescribeQueuesResponse>, Status> {
        Ok(Response::new(DescribeQueuesResponse { queues: self.queues.local(request.get_ref().group.as_deref()) }))
    }

    async fn reset_offsets(
        &self,
        request: Request<ResetOffsetsRequest>,
    ) -> Result<Response<ResetOffsetsResponse>, Status> {
        let mut request = request.into_inner();
        let image = self.quorum.image();
        if is_without_groups(&image) {
            // This is the cluster's first group, for which a broker must create the offsets topic.
            let Some(groups) = self.groups.get() else {
                let alive = image.brokers.iter().find(|(_, broker)| !broker.fenced);
                let client = alive.and_then(|(broker, _)| client(&self.connector, &image, *broker));
                let mut client =
                    client.ok_or_else(|| Status::unavailable("no broker is alive; start one and retry"))?;
                return forwarded(client.reset_offsets(request), SILENCE).await;
            };
            groups.locate(&request.name).await.map_err(|_| {
                Status::unavailable(format!("{OFFSETS_TOPIC} cannot be created yet: too few brokers are alive; retry"))
            })?;
        }
        match self.coordinator_location(&request.name, request.local_only)? {
            CoordinatorLocation::There(mut client) => {
                request.local_only = true;
                forwarded(client.reset_offsets(request), SILENCE).await
            }
            CoordinatorLocation::Here(groups) => {
                reset_offsets::reset(groups, &self.quorum.image(), request).await.map(Response::new)
            }
        }
    }

    async fn delete(&self, request: Request<DeleteGroupRequest>) -> Result<Response<DeleteGroupResponse>, Status> {
        let mut request = request.into_inner();
        match self.coordinator_location(&request.name, request.local_only)? {
            CoordinatorLocation::There(mut client) => {
                request.local_only = true;
                forwarded(client.delete(request), SILENCE).await
            }
            CoordinatorLocation::Here(groups) => {
                let deleted = groups.delete_with(&request.name, queues::consent(request.give_up_dead_letters)).await;
                deleted.map_err(|error| errors::of_group(&request.name, &error))?;
                Ok(Response::new(DeleteGroupResponse {}))
            }
        }
    }
}
