//! A member's side of the classic protocol: JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

use super::assignor::{self, PartitionCounts};
use super::group::{GROUP, JOIN_TIMEOUT, REQUEST_TIMEOUT, SESSION_MS, SIDE_TOPIC, TOPIC};
use super::member::Member;
use super::side_topic;
use crate::machine::now_ms;
use crate::report;
use highwater_client::messages::text;
use highwater_wire::embedded::{self, CONSUMER, Named};
use kafka_protocol::error::ResponseError::{self, *};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::{
    GroupId, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use std::collections::BTreeSet;

#[derive(Default)]
pub struct Classic {
    /// Whether the member has its assignment, and knows of no reason to join again.
    is_stable: bool,
    /// The generation of the member's last assignment.
    synced_generation: i32,
    /// The partitions that the member has dealt out as the leader. Empty if it does not know them to be all.
    dealt: Option<PartitionCounts>,
}

impl Classic {
    /// Sends a heartbeat, or joins. Returns whether the member is in the group with an assignment.
    pub async fn step(&mut self, member: &mut Member) -> bool {
        if self.is_stable {
            return self.heartbeat(member).await;
        }
        if !member.group.is_cooperative {
            member.drop_partitions();
        }
        if let Some(joined) = self.join(member).await {
            self.sync(member, &joined).await;
        }
        self.is_stable
    }

    pub async fn leave(&mut self, member: &mut Member) {
        if member.seat.instance.is_none() && !member.id.is_empty() {
            let leaver = MemberIdentity::default().with_member_id(member.id.clone());
            let request = LeaveGroupRequest::default().with_group_id(GroupId(text(GROUP))).with_members(vec![leaver]);
            member.coordinator.attempt(5, &request, REQUEST_TIMEOUT, |response| response.error_code).await;
        }
    }

    async fn heartbeat(&mut self, member: &mut Member) -> bool {
        let request = HeartbeatRequest::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_member_id(member.id.clone())
            .with_group_instance_id(member.instance())
            .with_generation_id(member.epoch);
        let sent_ms = now_ms();
        match member.coordinator.attempt(4, &request, REQUEST_TIMEOUT, |response| response.error_code).await {
            None => return false,
            Some((None, _)) => member.quiet_heartbeat = Some((member.coordinator.broker.get(), sent_ms)),
            Some((Some(RebalanceInProgress), _)) => self.is_stable = false,
            Some((Some(error), _)) => self.meet_error(member, error, "Heartbeat"),
        }
        if self.dealt.is_some() && member.client.chance().one_in(4) {
            self.is_stable &= partition_counts(member).await.is_none_or(|counts| Some(counts) == self.dealt);
        }
        if !self.is_stable {
            member.commit().await;
        }
        self.is_stable
    }

    async fn join(&mut self, member: &mut Member) -> Option<JoinGroupResponse> {
        let subscription = assignor::subscription(member.group.topics(), &owned(member));
        let protocol = JoinGroupRequestProtocol::default().with_name(text("in-turn")).with_metadata(subscription);
        let request = JoinGroupRequest::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_member_id(member.id.clone())
            .with_group_instance_id(member.instance())
            .with_session_timeout_ms(SESSION_MS)
            .with_rebalance_timeout_ms(SESSION_MS)
            .with_protocol_type(text(CONSUMER))
            .with_protocols(vec![protocol]);
        let attempt = member.coordinator.attempt(9, &request, JOIN_TIMEOUT, |response| response.error_code);
        let (error, joined) = if member.id.is_empty() { member.first_join(attempt).await } else { attempt.await }?;
        match error {
            None => {
                (member.id, member.epoch) = (joined.member_id.clone(), joined.generation_id);
                return Some(joined);
            }
            Some(MemberIdRequired) => member.id = joined.member_id,
            Some(error) => self.meet_error(member, error, "JoinGroup"),
        }
        None
    }

    async fn sync(&mut self, member: &mut Member, joined: &JoinGroupResponse) {
        let mut request = SyncGroupRequest::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_member_id(member.id.clone())
            .with_group_instance_id(member.instance())
            .with_generation_id(member.epoch)
            .with_protocol_type(joined.protocol_type.clone())
            .with_protocol_name(joined.protocol_name.clone());
        self.dealt = (joined.leader == member.id).then(PartitionCounts::new);
        if self.dealt.is_some() && !joined.skip_assignment {
            let Some(counts) = partition_counts(member).await else { return };
            let (assignments, is_complete) = assignor::assign(&joined.members, &counts);
            request.assignments = assignments;
            self.dealt = Some(if is_complete { counts } else { PartitionCounts::new() });
        }
        let synced = match member.coordinator.attempt(5, &request, JOIN_TIMEOUT, |response| response.error_code).await {
            None => return,
            Some((Some(error), _)) => return self.meet_error(member, error, "SyncGroup"),
            Some((None, synced)) => synced,
        };
        let Some(assigned) = embedded::read_assignment(&synced.assignment) else {
            report::fail("malformed response", format_args!("{} got no assignment in SyncGroup", member.client.name));
        };
        let of = |named: &Named, topic| BTreeSet::from_iter(named.get(topic).into_iter().flatten().copied());
        let claimed = owned(member);
        self.is_stable = [TOPIC, SIDE_TOPIC].iter().all(|topic| of(&claimed, *topic).is_subset(&of(&assigned, *topic)));
        // Others may have had the member's partitions in a generation that it has missed.
        if member.epoch > std::mem::replace(&mut self.synced_generation, member.epoch) + 1 {
            member.drop_partitions();
        }
        if !self.is_stable {
            member.commit().await;
        }
        member.seat.is_instance_held.set(false);
        member.assign(&of(&assigned, TOPIC), &of(&assigned, SIDE_TOPIC).into_iter().map(|it| (None, it)).collect());
    }

    fn meet_error(&mut self, member: &mut Member, error: ResponseError, request: &str) {
        self.is_stable = false;
        match error {
            RebalanceInProgress => {}
            UnknownMemberId | IllegalGeneration => {
                member.client.tell(format_args!("got {error:?} for {request} in generation {}", member.epoch));
                member.drop_partitions();
                // Clients differ in whether they keep their id after ILLEGAL_GENERATION.
                if error == UnknownMemberId || member.client.chance().one_in(2) {
                    member.id = text("");
                }
            }
            error => member.meet_fatal_error(error, request),
        }
    }
}

fn owned(member: &Member) -> Named {
    let side = member.seat.side.borrow().keys().map(|(_, partition)| *partition).collect();
    let all = [(TOPIC.to_string(), Vec::from_iter(member.held.keys().copied())), (SIDE_TOPIC.to_string(), side)];
    all.into_iter().filter(|(_, partitions)| !partitions.is_empty()).collect()
}

async fn partition_counts(member: &Member) -> Option<PartitionCounts> {
    let mut counts = PartitionCounts::from([(TOPIC.to_string(), member.group.traffic.partitions)]);
    if member.group.has_side_topic {
        let side = side_topic::describe(&member.client).await.ok()?;
        counts.extend(side.map(|(_, count)| (SIDE_TOPIC.to_string(), count)));
    }
    Some(counts)
}
