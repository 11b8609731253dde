//! The requests of the classic protocol.

use super::identity::{Assignment, Identity, REQUEST_TIMEOUT, SESSION_MS};
use crate::clients::group_coordinator::{GroupCoordinator, Outcome};
use bytes::Bytes;
use highwater_client::messages::text;
use highwater_wire::embedded::{self, CONSUMER, Named};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    GroupId, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use std::time::Duration;

const ASSIGNOR: &str = "in-turn";
/// A join waits for the other members, and then for the controller.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);

impl Identity {
    pub async fn join(&self, coordinator: &GroupCoordinator, owned: &Assignment) -> Outcome<JoinGroupResponse> {
        let protocol = JoinGroupRequestProtocol::default().with_name(text(ASSIGNOR));
        let request = JoinGroupRequest::default()
            .with_group_id(GroupId(text(coordinator.group)))
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance.clone())
            .with_session_timeout_ms(SESSION_MS)
            .with_rebalance_timeout_ms(SESSION_MS)
            .with_protocol_type(text(CONSUMER))
            .with_protocols(vec![protocol.with_metadata(self.subscription(owned))]);
        // Below version 9 a static leader that returns does not learn that it leads, and misses new partitions.
        let oldest = self.oldest_version(0, if self.topics.len() > 1 { 9 } else { 5 });
        coordinator.attempt(coordinator.version(oldest, 9), &request, JOIN_TIMEOUT, |it| it.error_code).await
    }

    /// Returns the member's own assignment.
    pub async fn sync(&self, coordinator: &GroupCoordinator, all: Vec<SyncGroupRequestAssignment>) -> Outcome<Bytes> {
        let request = SyncGroupRequest::default()
            .with_group_id(GroupId(text(coordinator.group)))
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance.clone())
            .with_generation_id(self.epoch)
            .with_protocol_type(Some(text(CONSUMER)))
            .with_protocol_name(Some(text(ASSIGNOR)))
            .with_assignments(all);
        let version = coordinator.version(self.oldest_version(0, 3), 5);
        let (error, synced) = coordinator.attempt(version, &request, JOIN_TIMEOUT, |it| it.error_code).await?;
        Some((error, synced.assignment))
    }

    pub async fn classic_heartbeat(&self, coordinator: &GroupCoordinator) -> Outcome<()> {
        let request = HeartbeatRequest::default()
            .with_group_id(GroupId(text(coordinator.group)))
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance.clone())
            .with_generation_id(self.epoch);
        let version = coordinator.version(self.oldest_version(0, 3), 4);
        Some((coordinator.attempt(version, &request, REQUEST_TIMEOUT, |it| it.error_code).await?.0, ()))
    }

    pub(super) async fn classic_leave(&self, coordinator: &GroupCoordinator) -> Outcome<()> {
        let version = coordinator.version(self.oldest_version(0, 3), 5);
        let request = LeaveGroupRequest::default().with_group_id(GroupId(text(coordinator.group)));
        let leaver = MemberIdentity::default().with_member_id(self.id.clone());
        let request = match version {
            ..3 => request.with_member_id(self.id.clone()),
            _ => request.with_members(vec![leaver.with_group_instance_id(self.instance.clone())]),
        };
        Some((coordinator.attempt(version, &request, REQUEST_TIMEOUT, |it| it.error_code).await?.0, ()))
    }

    fn subscription(&self, owned: &Assignment) -> Bytes {
        let lists = [Vec::from_iter(owned.partitions.iter().copied()), owned.side.iter().map(|it| it.1).collect()];
        let mut owned = Named::from_iter(self.topics.iter().map(|topic| topic.to_string()).zip(lists));
        owned.retain(|_, partitions| !partitions.is_empty());
        let (plain, assignment) = (embedded::plain_subscription(&self.topics), embedded::assignment(0, &owned));
        // A plain subscription ends with an empty list of owned partitions. An assignment has such a list behind its
        // version, and before its user data.
        [&plain[..plain.len() - 4], &assignment[2..assignment.len() - 4]].concat().into()
    }
}
