//! The `Groups` service. A group's coordinator answers calls about it: this node, or another to whose admin port the
//! call is forwarded.

use self::queues::SHARE;
use crate::context::errors::{self, Reply};
use crate::context::nodes::{CallTerms, join_each};
use crate::context::parts::AdminParts;
use crate::context::views;
use crate::{hidden, schedules};
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_admin_api::role::Role;
use highwater_group::coordinator::Coordinator;
use highwater_group::error::GroupError;
use highwater_ids::BrokerId;
use highwater_metadata::access::acl::Operation;
use highwater_metadata::group_partition::OFFSETS_TOPIC;
use highwater_metadata::image::Image;
use highwater_platform::clock;
use highwater_proto::admin::groups_server::Groups;
use highwater_proto::admin::*;
use highwater_proto::rpc;
use highwater_security::acl::resource::Resource;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Code, Request, Response, Status};

pub(crate) mod queues;
mod reset_offsets;
mod visible;

/// How long the other coordinators may take to list their groups.
const LIST_CALL: CallTerms = CallTerms::wait(Duration::from_secs(1));
const SILENCE: &str = "the group's coordinator did not answer; retry";
const SILENCE_AFTER_CHANGE: &str =
    "the group's coordinator did not answer; check whether the change was made before you retry";

#[derive(Clone)]
pub(crate) struct GroupsService {
    pub parts: Arc<AdminParts>,
}

/// The coordinator of a group: this node or another.
enum CoordinatorLocation<'a> {
    Here(&'a Coordinator),
    There(BrokerId),
}

impl GroupsService {
    async fn describe_whole(&self, mut request: DescribeGroupRequest) -> Reply<DescribeGroupResponse> {
        match self.coordinator_location(&request.name, request.local_only)? {
            CoordinatorLocation::There(broker) => {
                request.local_only = true;
                self.parts.nodes.forward(broker, rpc::groups::DESCRIBE, request, SILENCE).await
            }
            CoordinatorLocation::Here(groups) => {
                let image = self.parts.image();
                let told = views::groups::describe(groups, &image, self.parts.me(), &request.name).await;
                let mut told = told.map_err(|error| errors::of_group(&request.name, &error))?;
                if told.r#type == SHARE {
                    queues::add_to_description(&self.parts, &mut told, groups, &image).await;
                }
                let is_read = |topic: &str| told.partitions.iter().any(|row| row.topic == topic);
                told.schedules = schedules::around(&self.parts, &image, is_read).await;
                Ok(Response::new(told))
            }
        }
    }

    /// Returns the partitions of a group, hidden ones too. A group that does not exist has none.
    pub(crate) async fn partitions_of(&self, group: &str) -> Result<Vec<GroupPartition>, Status> {
        match self.describe_whole(DescribeGroupRequest { name: group.into(), local_only: false }).await {
            Err(status) if status.code() == Code::NotFound => Ok(Vec::new()),
            described => Ok(described?.into_inner().partitions),
        }
    }

    /// Selects the partitions with offsets in the topics that the caller may describe, as Kafka's tools would. The
    /// coordinator cannot do that, because it does not know the caller.
    async fn visible_offsets(&self, acls: &CallerAcls, group: &str) -> Result<Vec<TopicSelection>, Status> {
        let (mut by_topic, image) = (BTreeMap::<_, Vec<_>>::new(), self.parts.image());
        for row in self.partitions_of(group).await? {
            if row.committed.is_some() && image.topic_ids.contains_key(&row.topic) && acls.sees_topic(&row.topic) {
                acls.require(Operation::Read, Resource::Topic(&row.topic), Some(Role::Operator))?;
                by_topic.entry(row.topic).or_default().push(row.partition);
            }
        }
        if by_topic.is_empty() {
            return Err(reset_offsets::no_offsets());
        }
        Ok(by_topic.into_iter().map(|(topic, partitions)| TopicSelection { topic, partitions }).collect())
    }

    fn coordinator_location(&self, group: &str, local_only: bool) -> Result<CoordinatorLocation<'_>, Status> {
        let image = self.parts.image();
        let moving = || Status::unavailable(format!("group '{group}' has no coordinator right now; retry"));
        let coordinator = match image.group_coordinator(group) {
            Some(coordinator) => coordinator,
            // The offsets topic is created with the first group, so without it there are no groups.
            None if is_without_groups(&image) => return Err(errors::of_group(group, &GroupError::GroupNotFound)),
            None => return Err(moving()),
        };
        if coordinator == self.parts.me() {
            return self.parts.groups.get().map(CoordinatorLocation::Here).ok_or_else(moving);
        }
        if local_only {
            return Err(Status::unavailable(format!("broker {coordinator} coordinates group '{group}' now; retry")));
        }
        Ok(CoordinatorLocation::There(coordinator))
    }
}

fn is_without_groups(image: &Image) -> bool {
    image.topic_by_name(OFFSETS_TOPIC).is_none() && image.groups.groups.is_empty()
}

impl Groups for GroupsService {
    async fn list(&self, request: Request<ListGroupsRequest>) -> Reply<ListGroupsResponse> {
        let (acls, request) = (CallerAcls::of(&request), request.into_inner());
        let _turn = if request.local_only { None } else { self.parts.listings.acquire().await.ok() };
        let image = self.parts.image();
        let mut told = match self.parts.groups.get() {
            Some(groups) => views::groups::local(groups, &image, self.parts.me(), clock::wall_ms()),
            None => Vec::new(),
        };
        let (mut silent, mut incomplete) = (Vec::new(), false);
        if let Some(groups) = self.parts.groups.get() {
            queues::add_stored(&mut told, groups, &image);
            incomplete = groups.is_loading();
        }
        if !request.local_only {
            let others = image.brokers.iter().filter(|(id, broker)| **id != self.parts.me() && !broker.fenced);
            let local_only = || ListGroupsRequest { local_only: true, ..ListGroupsRequest::default() };
            let calls =
                others.map(|(id, _)| (*id, self.parts.nodes.call(*id, rpc::groups::LIST, local_only(), LIST_CALL)));
            for (id, answer) in join_each(calls).await {
                match answer {
                    Ok(answer) => {
                        incomplete |= answer.incomplete;
                        told.extend(answer.groups);
                    }
                    Err(_) => silent.push(id.0),
                }
            }
            let offsets_topic = image.topic_by_name(OFFSETS_TOPIC);
            incomplete |= offsets_topic.is_some_and(|topic| topic.partitions.iter().any(|one| one.leader.is_none()));
            views::groups::add_unanswered(&mut told, &image);
        }
        let mut groups = views::groups::filtered(told, &request.states, &request.types);
        if !request.local_only {
            queues::add_to_list(&self.parts, &mut groups, &image).await;
        }
        if acls.is_limited() {
            visible::limit_list(&self.parts, &acls, &mut groups).await;
        }
        Ok(Response::new(ListGroupsResponse { groups, silent_brokers: silent, incomplete }))
    }

    async fn describe(&self, request: Request<DescribeGroupRequest>) -> Reply<DescribeGroupResponse> {
        let acls = CallerAcls::of(&request);
        let mut response = self.describe_whole(request.into_inner()).await?;
        if acls.is_limited() {
            visible::limit_description(&acls, &self.parts.image(), response.get_mut());
        }
        Ok(response)
    }

    async fn describe_queues(&self, request: Request<DescribeQueuesRequest>) -> Reply<DescribeQueuesResponse> {
        let (acls, DescribeQueuesRequest { group, schedules }) = (CallerAcls::of(&request), request.into_inner());
        let mut response = match schedules.is_empty() {
            true => queues::local(&self.parts, group.as_deref(), &acls),
            false => schedules::local(&self.parts, &schedules),
        };
        hidden::limit_schedules(&acls, &mut response.schedules);
        Ok(Response::new(response))
    }

    async fn reset_offsets(&self, request: Request<ResetOffsetsRequest>) -> Reply<ResetOffsetsResponse> {
        let (acls, mut request) = (CallerAcls::of(&request), request.into_inner());
        if acls.is_limited() && request.all_topics && request.topics.is_empty() {
            (request.topics, request.all_topics) = (self.visible_offsets(&acls, &request.name).await?, false);
        }
        let image = self.parts.image();
        let silence = if request.execute { SILENCE_AFTER_CHANGE } else { SILENCE };
        if is_without_groups(&image) {
            // This is the cluster's first group, for which a broker must create the offsets topic.
            let Some(groups) = self.parts.groups.get() else {
                let alive = image.brokers.iter().find(|(_, broker)| !broker.fenced);
                let (broker, _) =
                    alive.ok_or_else(|| Status::unavailable("no broker is alive; start one and retry"))?;
                return self.parts.nodes.forward(*broker, rpc::groups::RESET_OFFSETS, request, silence).await;
            };
            groups.locate(&request.name).await.map_err(|_| {
                Status::unavailable(format!("{OFFSETS_TOPIC} cannot be created yet: too few brokers are alive; retry"))
            })?;
        }
        match self.coordinator_location(&request.name, request.local_only)? {
            CoordinatorLocation::There(broker) => {
                request.local_only = true;
                self.parts.nodes.forward(broker, rpc::groups::RESET_OFFSETS, request, silence).await
            }
            CoordinatorLocation::Here(groups) => {
                reset_offsets::reset(groups, &self.parts.image(), request).await.map(Response::new)
            }
        }
    }

    async fn delete(&self, request: Request<DeleteGroupRequest>) -> Reply<DeleteGroupResponse> {
        let mut request = request.into_inner();
        match self.coordinator_location(&request.name, request.local_only)? {
            CoordinatorLocation::There(broker) => {
                request.local_only = true;
                self.parts.nodes.forward(broker, rpc::groups::DELETE, request, SILENCE_AFTER_CHANGE).await
            }
            CoordinatorLocation::Here(groups) => {
                let deleted = groups.delete_with(&request.name, queues::consent(request.give_up_dead_letters)).await;
                deleted.map_err(|error| errors::of_group_change(&request.name, &error))?;
                Ok(Response::new(DeleteGroupResponse {}))
            }
        }
    }
}
