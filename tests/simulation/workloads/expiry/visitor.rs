//! A member that stays in a small group for a while. It takes no partitions, and may commit offsets of any.

use super::group::{READ_TOPIC, SmallGroup, some_places};
use crate::clients::group_coordinator::{GroupCoordinator, coordinator_loads};
use crate::clients::group_member::{Assignment, Identity, LEASE_MS, Protocol};
use crate::machine::now_ms;
use highwater_client::messages::text;
use kafka_protocol::error::ResponseError::{self, *};

pub struct Visitor<'a> {
    group: &'a SmallGroup,
    coordinator: &'a GroupCoordinator,
    number: usize,
    identity: Identity,
    /// Whether a classic member has its assignment.
    is_synced: bool,
    /// Whether the member was refused or expelled.
    pub is_out: bool,
}

/// Lets one member after the other join, and then leave or die, until the run stops.
pub async fn visit(group: &SmallGroup) {
    let coordinator = group.coordinator("member");
    let client = &coordinator.client;
    for number in (1..).take_while(|_| !group.run.is_stopping()) {
        let mut visitor = Visitor::new(group, &coordinator, number);
        visitor.identity.uses_pattern = client.chance().one_in(4);
        let steps = *client.chance().choose(&[1, 3, 8, 20]);
        let commits_one_in = *client.chance().choose(&[2, 30]);
        for _ in (0..steps).take_while(|_| !group.run.is_stopping()) {
            if visitor.step().await && client.chance().one_in(commits_one_in) {
                group.commit(&visitor.identity, &coordinator, &some_places(client)).await;
            }
            if visitor.is_out {
                break;
            }
            client.pause(50, 500).await;
        }
        if !client.chance().one_in(4) {
            visitor.leave().await;
        }
        let away_ms_max = *client.chance().choose(&[100, 1_000, 6_000]);
        if !group.run.is_stopping() {
            client.pause(0, away_ms_max).await;
        }
    }
}

impl<'a> Visitor<'a> {
    pub fn new(group: &'a SmallGroup, coordinator: &'a GroupCoordinator, number: usize) -> Visitor<'a> {
        let protocols =
            [Protocol::Classic, Protocol::Classic, Protocol::Consumer, Protocol::Consumer, Protocol::Streams];
        let protocol = *coordinator.client.chance().choose(&protocols);
        let id =
            if protocol == Protocol::Classic { String::new() } else { format!("{}-{number}", coordinator.client.name) };
        coordinator.client.tell(format_args!("starts as number {number}, {protocol:?}"));
        let identity = Identity { protocol, id: text(&id), topics: vec![READ_TOPIC], ..Identity::default() };
        Visitor { group, coordinator, number, identity, is_synced: false, is_out: false }
    }

    /// Joins or sends a heartbeat, and then fetches the offsets. Returns whether the member is in the group.
    pub async fn step(&mut self) -> bool {
        if self.identity.protocol == Protocol::Classic && !self.is_synced {
            self.join().await;
            return false;
        }
        let (sent_ms, loads) = (now_ms(), coordinator_loads());
        let error = match self.identity.protocol {
            Protocol::Classic => self.identity.classic_heartbeat(self.coordinator).await.map(|(error, ())| error),
            _ => self.heartbeat().await,
        };
        if !self.is_accepted(error, "a heartbeat") {
            return false;
        }
        // A stable fetch proves that the broker was not deposed at the heartbeat, unless it has loaded the group since.
        let done_ms = now_ms();
        if self.group.fetch(self.coordinator).await.is_some() && loads == coordinator_loads() {
            self.group.leases.borrow_mut().add(self.number, done_ms, sent_ms + LEASE_MS);
        }
        true
    }

    pub async fn leave(&self) {
        self.group.leases.borrow_mut().end(self.number);
        if !self.identity.id.is_empty() {
            self.coordinator.client.tell("leaves");
            self.identity.leave(self.coordinator).await;
        }
    }

    async fn heartbeat(&mut self) -> Option<Option<ResponseError>> {
        let (error, told) = self.identity.heartbeat(self.coordinator, Some(&Assignment::default()), true).await?;
        if error.is_none() {
            self.identity.epoch = told.epoch;
        }
        Some(error)
    }

    async fn join(&mut self) {
        let Some((error, joined)) = self.identity.join(self.coordinator, &Assignment::default()).await else { return };
        if error == Some(MemberIdRequired) {
            self.identity.id = joined.member_id;
        } else if self.is_accepted(Some(error), "JoinGroup") {
            (self.identity.id, self.identity.epoch) = (joined.member_id, joined.generation_id);
            let error = self.identity.sync(self.coordinator, Vec::new()).await.map(|(error, _)| error);
            self.is_synced = self.is_accepted(error, "SyncGroup");
        }
    }

    fn is_accepted(&mut self, outcome: Option<Option<ResponseError>>, request: &str) -> bool {
        match outcome.flatten() {
            None => {}
            Some(RebalanceInProgress) => self.is_synced = false,
            // The last two tell that a member of another type is still in the group.
            Some(
                UnknownMemberId | IllegalGeneration | FencedMemberEpoch | GroupIdNotFound | InconsistentGroupProtocol,
            ) => {
                self.is_out = true;
            }
            Some(error) => self.coordinator.fail(error, request),
        }
        outcome == Some(None)
    }
}
