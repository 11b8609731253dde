//! A member's side of the consumer protocol (KIP-848) and of streams groups (KIP-1071), which have only heartbeats.

use super::member::Member;
use crate::clients::group_member::{Assignment, JOIN, Protocol, SESSION_MS, Told};
use crate::machine::now_ms;
use crate::report;
use highwater_client::messages::text;
use kafka_protocol::error::ResponseError::{FencedMemberEpoch, UnknownMemberId, UnreleasedInstanceId};

pub struct Consumer {
    /// Whether an earlier process of the seat may still hold the instance id.
    may_find_instance_held: bool,
    /// The partitions that the coordinator knows the member to own. After a failure the member sends all fields.
    reported: Option<Assignment>,
    /// Whether a heartbeat has failed since the member joined. The coordinator may have raised its epoch then.
    may_lack_epoch: bool,
    revocation: Option<Revocation>,
}

/// An assignment that a slow member takes only later.
struct Revocation {
    assignment: Assignment,
    broker: Option<i32>,
    due_ms: u32,
}

impl Consumer {
    pub fn new(member: &mut Member) -> Consumer {
        let (identity, mut chance) = (&mut member.identity, member.client.chance());
        identity.uses_pattern = chance.one_in(3);
        identity.assignor = *chance.choose(&[None, None, Some("uniform"), Some("range")]);
        let may_ask_for_id = identity.protocol == Protocol::Consumer && identity.instance.is_none();
        if !(may_ask_for_id && !identity.uses_pattern && chance.one_in(4)) {
            identity.id = text(&member.client.name);
        }
        let may_find_instance_held = member.seat.is_instance_held.replace(true);
        Consumer { may_find_instance_held, reported: None, may_lack_epoch: false, revocation: None }
    }

    /// Sends a heartbeat, and follows its response. Returns whether the member is in the group.
    pub async fn step(&mut self, member: &mut Member) -> bool {
        self.finish_revocation(member).await;
        let (owned, reported, sent_ms) = (member.owned(), self.reported.take(), now_ms());
        let is_joining = member.identity.epoch == JOIN;
        let changed = Some(&owned).filter(|owned| reported.as_ref() != Some(*owned));
        let attempt = member.identity.heartbeat(&member.coordinator, changed, reported.is_none());
        let outcome = if is_joining { member.first_join(attempt).await } else { attempt.await };
        member.has_strays |= member.coordinator.has_abandoned.get();
        let Some((error, told)) = outcome else {
            self.may_lack_epoch = true;
            return false;
        };
        match error {
            None => {
                self.may_lack_epoch &= !is_joining;
                (self.reported, self.may_find_instance_held) = (Some(owned), false);
                self.follow(member, told, sent_ms).await;
            }
            Some(error @ FencedMemberEpoch) if !self.may_lack_epoch && !member.may_be_disturbed() => {
                let (name, epoch) = (&member.client.name, member.identity.epoch);
                report::fail("member expelled", format_args!("{name} got {error:?} for {epoch}, its last epoch"));
            }
            Some(error @ (UnknownMemberId | FencedMemberEpoch)) if !is_joining => {
                member.meet_expulsion(error, "a heartbeat", error == FencedMemberEpoch);
                (member.identity.epoch, self.revocation) = (JOIN, None);
            }
            // The application ends, and is started again until the former session is over.
            Some(UnreleasedInstanceId) if self.may_find_instance_held || member.seat.strays.get() > 0 => {
                if !self.may_find_instance_held {
                    // A coordinator cannot tell a late join from that of a new process.
                    report::excuse("instance id held by a late join");
                }
                member.client.pause(200, 600).await;
            }
            Some(error) => member.meet_fatal_error(error, "a heartbeat"),
        }
        error.is_none()
    }

    pub async fn leave(&mut self, member: &mut Member) {
        if !member.identity.id.is_empty() && member.identity.leave(&member.coordinator).await {
            member.seat.is_instance_held.set(false);
        }
    }

    async fn follow(&mut self, member: &mut Member, told: Told, sent_ms: u32) {
        let broker = member.coordinator.broker.get();
        (member.identity.id, member.identity.epoch) = (told.id, told.epoch);
        let Some(assignment) = told.assignment else {
            member.quiet_heartbeat = self.revocation.is_none().then_some((broker, sent_ms));
            return;
        };
        let must_revoke = !member.owned().is_within(&assignment);
        let due_ms = match self.revocation.take() {
            Some(revocation) if must_revoke => revocation.due_ms,
            _ if !(must_revoke && member.group.has_faults() && member.client.chance().one_in(3)) => 0,
            // This member never gives its partitions up, so the coordinator must expel it.
            _ if member.client.chance().one_in(4) => u32::MAX,
            _ => now_ms() + member.client.chance().between(1, SESSION_MS as u64) as u32,
        };
        self.revocation = Some(Revocation { assignment, broker, due_ms });
        self.finish_revocation(member).await;
    }

    /// Commits the offsets of the partitions that the member must give up, and takes its assignment once that is due.
    async fn finish_revocation(&mut self, member: &mut Member) {
        if let Some(Revocation { assignment, broker, .. }) = self.revocation.take_if(|it| it.due_ms <= now_ms()) {
            if !member.owned().partitions.is_subset(&assignment.partitions) {
                member.commit().await;
            }
            member.assign(assignment, broker);
        }
        member.seat.is_revoking.set(self.revocation.is_some());
    }
}
