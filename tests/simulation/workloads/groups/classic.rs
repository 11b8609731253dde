//! A member's side of the classic protocol.

use super::assignor::{self, PartitionCounts};
use super::group::SIDE_TOPIC;
use super::member::Member;
use super::side_topic;
use crate::clients::group_member::{Assignment, Protocol};
use crate::machine::now_ms;
use crate::report;
use highwater_client::messages::text;
use highwater_wire::embedded;
use kafka_protocol::error::ResponseError::{self, *};
use kafka_protocol::messages::JoinGroupResponse;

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
            member.assign(Assignment::default(), None);
        }
        if let Some(joined) = self.join(member).await {
            self.sync(member, &joined).await;
        }
        self.is_stable
    }

    pub async fn leave(&mut self, member: &mut Member) {
        let is_for_good = member.seat.instance.is_none() || member.client.chance().one_in(4);
        if is_for_good && !member.identity.id.is_empty() {
            member.identity.leave(&member.coordinator).await;
        }
    }

    async fn heartbeat(&mut self, member: &mut Member) -> bool {
        let sent_ms = now_ms();
        match member.identity.classic_heartbeat(&member.coordinator).await {
            None => return false,
            Some((None, ())) => member.quiet_heartbeat = Some((member.coordinator.broker.get(), sent_ms)),
            Some((Some(error), ())) => self.meet_error(member, error, "Heartbeat"),
        }
        if self.dealt.is_some() && member.client.chance().one_in(4) {
            self.is_stable &= partition_counts(member).await.is_none_or(|counts| Some(counts) == self.dealt);
        }
        if !self.is_stable {
            // A slow member finishes its records first.
            if member.group.has_faults() && member.client.chance().one_in(8) {
                member.client.pause(100, 3_000).await;
            }
            member.commit().await;
        }
        self.is_stable
    }

    async fn join(&mut self, member: &mut Member) -> Option<JoinGroupResponse> {
        let owned = member.owned();
        let attempt = member.identity.join(&member.coordinator, &owned);
        let outcome = if member.identity.id.is_empty() { member.first_join(attempt).await } else { attempt.await };
        member.has_strays |= member.coordinator.has_abandoned.get();
        let (error, joined) = outcome?;
        match error {
            None => {
                (member.identity.id, member.identity.epoch) = (joined.member_id.clone(), joined.generation_id);
                return Some(joined);
            }
            Some(MemberIdRequired) => member.identity.id = joined.member_id,
            Some(error) => self.meet_error(member, error, "JoinGroup"),
        }
        None
    }

    async fn sync(&mut self, member: &mut Member, joined: &JoinGroupResponse) {
        let mut assignments = Vec::new();
        self.dealt = (joined.leader == member.identity.id).then(PartitionCounts::new);
        if self.dealt.is_some() && !joined.skip_assignment {
            let Some(counts) = partition_counts(member).await else { return };
            let is_complete;
            (assignments, is_complete) = assignor::assign(&joined.members, &counts);
            self.dealt = Some(if is_complete { counts } else { PartitionCounts::new() });
        }
        let outcome = member.identity.sync(&member.coordinator, assignments).await;
        member.has_strays |= member.coordinator.has_abandoned.get();
        let (bytes, broker) = match outcome {
            None => return,
            Some((Some(error), _)) => return self.meet_error(member, error, "SyncGroup"),
            Some((None, bytes)) => (bytes, member.coordinator.broker.get()),
        };
        let Some(named) = embedded::read_assignment(&bytes) else {
            report::fail("malformed response", format_args!("{} got no assignment in SyncGroup", member.client.name));
        };
        let of = |topic: &str| named.get(topic).cloned().unwrap_or_default().into_iter();
        let (partitions, side) = (of(member.group.name).collect(), of(SIDE_TOPIC).map(|it| (None, it)).collect());
        let assignment = Assignment { partitions, side, ..Assignment::default() };
        self.is_stable = member.owned().is_within(&assignment);
        // Others may have had the member's partitions in a generation that it has missed.
        if member.identity.epoch > std::mem::replace(&mut self.synced_generation, member.identity.epoch) + 1 {
            member.assign(Assignment::default(), None);
        }
        if !self.is_stable {
            member.commit().await;
        }
        member.seat.is_instance_held.set(false);
        member.assign(assignment, broker);
    }

    fn meet_error(&mut self, member: &mut Member, error: ResponseError, request: &str) {
        // A new coordinator lacks a generation without an assignment, and a change of the protocol renumbers them.
        let is_generation_sure = self.is_stable && member.group.protocols == [Protocol::Classic];
        self.is_stable = false;
        match error {
            RebalanceInProgress => {}
            UnknownMemberId | IllegalGeneration => {
                member.meet_expulsion(error, request, error == IllegalGeneration && !is_generation_sure);
                // Clients differ in whether they keep their id after ILLEGAL_GENERATION.
                if error == UnknownMemberId || member.client.chance().one_in(2) {
                    member.identity.id = text("");
                }
            }
            error => member.meet_fatal_error(error, request),
        }
    }
}

async fn partition_counts(member: &Member) -> Option<PartitionCounts> {
    let mut counts = PartitionCounts::from([(member.group.name.to_string(), member.group.traffic.partitions)]);
    if member.group.has_side_topic {
        let side = side_topic::describe(&member.client, SIDE_TOPIC).await.ok()?;
        counts.extend(side.map(|(_, count)| (SIDE_TOPIC.to_string(), count)));
    }
    Some(counts)
}
