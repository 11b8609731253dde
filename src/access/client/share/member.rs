//! Joins a share group, stays in it and leaves it.

use crate::errors::code_name;
use crate::group::coordinator::Coordinator;
use crate::messages::{text, topic_name};
use crate::metadata::Metadata;
use anyhow::{bail, ensure};
use highwater_platform::random;
use highwater_wire::error_code::ErrorCode;
use kafka_protocol::messages::{
    ApiVersionsRequest, GroupId, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicName,
};
use kafka_protocol::protocol::{Request, StrBytes};
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

const VERSION: i16 = 1;
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// A member without partitions asks this often, so that it starts soon.
const UNASSIGNED_INTERVAL: Duration = Duration::from_millis(200);

pub struct ShareMember {
    pub group: StrBytes,
    pub id: StrBytes,
    /// The id of the topic, and the assigned partitions.
    pub assignment: Option<(Uuid, Vec<i32>)>,
    topic: TopicName,
    coordinator: Coordinator,
    epoch: i32,
    heartbeat_at: Instant,
}

impl ShareMember {
    pub fn new(metadata: &Metadata, group: &str) -> ShareMember {
        let group = text(group);
        ShareMember {
            coordinator: Coordinator::new(metadata.clone(), group.clone()),
            group,
            id: StrBytes::from_string(random::uuid().to_string()),
            assignment: None,
            topic: topic_name(&metadata.topic),
            epoch: JOIN_EPOCH,
            heartbeat_at: Instant::now(),
        }
    }

    /// Fails if the coordinator lacks share groups. It would only close the connection of a heartbeat.
    pub async fn check_served(&mut self) -> anyhow::Result<()> {
        let served = self.coordinator.call(0, &ApiVersionsRequest::default(), CALL_TIMEOUT, |_| 0).await?;
        let is_served = served.api_keys.iter().any(|api| api.api_key == ShareGroupHeartbeatRequest::KEY);
        ensure!(is_served, "the cluster has no share groups; upgrade all of its nodes");
        Ok(())
    }

    /// Sends a heartbeat if one is due. Joins the group first, and again after the group has dropped this member.
    pub async fn stay(&mut self) -> anyhow::Result<()> {
        while Instant::now() >= self.heartbeat_at {
            let response = self.heartbeat(self.epoch).await?;
            match ErrorCode::try_from_code(response.error_code) {
                None => {}
                Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) if self.epoch != JOIN_EPOCH => {
                    self.epoch = JOIN_EPOCH;
                    continue;
                }
                _ => {
                    let detail = response.error_message.map(|text| format!(": {text}")).unwrap_or_default();
                    bail!("cannot join share group '{}': {}{detail}", self.group, code_name(response.error_code));
                }
            }
            self.epoch = response.member_epoch;
            if let Some(assignment) = response.assignment {
                let topic = assignment.topic_partitions.into_iter().find(|topic| !topic.partitions.is_empty());
                self.assignment = topic.map(|topic| (topic.topic_id, topic.partitions));
            }
            let interval = Duration::from_millis(response.heartbeat_interval_ms.max(1).unsigned_abs().into());
            self.heartbeat_at = Instant::now() + if self.assignment.is_some() { interval } else { UNASSIGNED_INTERVAL };
        }
        Ok(())
    }

    pub async fn leave(&mut self) -> anyhow::Result<()> {
        self.heartbeat(LEAVE_EPOCH).await.map(drop)
    }

    async fn heartbeat(&mut self, epoch: i32) -> anyhow::Result<ShareGroupHeartbeatResponse> {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(self.group.clone()))
            .with_member_id(self.id.clone())
            .with_member_epoch(epoch)
            .with_subscribed_topic_names(Some(vec![self.topic.clone()]));
        self.coordinator.call(VERSION, &request, CALL_TIMEOUT, |response| response.error_code).await
    }
}
