//! The state of one group, and the changes of its members and its topology.

use super::holders::Holders;
use super::member::{Member, ParkedHeartbeat};
use super::plan::Plan;
use super::requests::Endpoints;
use crate::assignment_pace::AssignmentPace;
use crate::causes::Causes;
use crate::draft::Draft;
use crate::effect::{Attempt, Effect, Ticket};
use crate::error::GroupError;
use crate::settings::Rules;
use crate::timers::Millis;
use bytes::Bytes;
use highwater_config::streams::StreamsSettings;
use highwater_metadata::group_change::{BlobId, Rebalance, RebalanceReason};
use highwater_metadata::image::Image;
use highwater_metadata::streams_group::{StreamsMember, Topology};
use highwater_wire::streams::topology_description::TopologyDescription;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A streams group, as its coordinator holds it.
///
/// Invariants: `holders` mirrors the members' assigned and revoking tasks. Each parked heartbeat belongs to a member.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub(super) name: String,
    pub(super) rules: Rules,
    /// The metadata image that the current event sees, for topics and configs.
    pub(super) image: Arc<Image>,
    pub(super) epoch: i32,
    pub(super) topology: Arc<Topology>,
    /// The pieces of the encoded topology, which the draft holds.
    pub(super) topology_blobs: Vec<BlobId>,
    pub(super) topology_bytes: usize,
    /// The last description of the topology that a member pushed to this coordinator.
    pub(super) description: Option<Arc<TopologyDescription>>,
    pub(super) description_bytes: usize,
    pub(super) plan: Plan,
    /// Whether the node has memory for more tasks during the current event.
    pub may_grow: bool,
    /// The number of tasks of each subtopology that the members' targets were computed for.
    pub(super) target_counts: BTreeMap<u16, i32>,
    pub(super) standby_replicas: i32,
    /// A hash of the tasks and standbys that the members' targets were computed for; 0 during the initial delay.
    pub(super) targets_hash: u64,
    pub(super) members: BTreeMap<String, Member>,
    pub(super) member_bytes: usize,
    pub(super) holders: Holders,
    /// The endpoints with their epoch; `None` if they must be collected again.
    pub(super) endpoints: Option<(i32, Arc<Endpoints>)>,
    /// The member that asked all instances to stop. The request stands until the group is empty.
    pub(super) shutdown_by: Option<String>,
    /// The end of the initial delay, during which the group assigns no tasks.
    pub(super) delay_until: Option<Millis>,
    pub(super) draft: Draft,
    /// The reasons for a new epoch; `None` if none is needed.
    pub(super) causes: Option<Causes>,
    pub(super) pace: AssignmentPace,
    /// The latest rebalance, until a write that holds it is known to be committed.
    pub(super) rebalance: Option<Rebalance>,
    /// The state has changes that no write holds yet.
    pub(super) is_dirty: bool,
    pub(super) writing: Option<Attempt>,
    pub(super) parked: BTreeMap<String, ParkedHeartbeat>,
    pub(super) leavers: Vec<Leaver>,
    /// When to write again after a write failed.
    pub(super) retry_at: Option<Millis>,
    pub(super) empty_check: Option<Millis>,
    /// No member's deadline is earlier than this.
    pub(super) earliest_deadline: Option<Millis>,
    /// The metadata image may hold this group, because a write of it was tried.
    pub(super) is_stored: bool,
    pub(super) end_error: Option<GroupError>,
    pub(super) effects: Vec<Effect>,
}

/// A member that has left, and waits until its departure is committed.
#[derive(Clone, Debug)]
pub(super) struct Leaver {
    pub ticket: Ticket,
    pub member: String,
    /// The epoch by which the member left.
    pub epoch: i32,
    /// The write that is under way holds the departure.
    pub is_written: bool,
}

impl Group {
    /// Creates a group without members and topology. Its epochs continue from `epoch`.
    pub(crate) fn new(name: &str, rules: Rules, epoch: i32, image: &Arc<Image>, now: Millis) -> Group {
        Group {
            name: name.to_string(),
            rules,
            image: image.clone(),
            epoch,
            topology: Arc::default(),
            topology_blobs: Vec::new(),
            topology_bytes: 0,
            description: None,
            description_bytes: 0,
            plan: Plan::default(),
            may_grow: true,
            target_counts: BTreeMap::new(),
            standby_replicas: 0,
            targets_hash: 0,
            members: BTreeMap::new(),
            member_bytes: 0,
            holders: Holders::default(),
            endpoints: None,
            shutdown_by: None,
            delay_until: None,
            draft: Draft::default(),
            causes: None,
            pace: AssignmentPace::default(),
            rebalance: None,
            is_dirty: false,
            writing: None,
            parked: BTreeMap::new(),
            leavers: Vec::new(),
            retry_at: None,
            empty_check: Some(now + rules.empty_check_ms),
            earliest_deadline: None,
            is_stored: false,
            end_error: None,
            effects: Vec::new(),
        }
    }

    /// Sets the metadata image that the next event sees. It is called before each event.
    pub(crate) fn set_image(&mut self, image: &Arc<Image>) {
        if self.image.index != image.index {
            self.image = image.clone();
        }
    }

    pub(super) fn settings(&self) -> StreamsSettings {
        self.rules.streams.for_group(self.image.configs.own_of_group(&self.name))
    }

    pub(super) fn check_alive(&self) -> Result<(), GroupError> {
        self.end_error.clone().map_or(Ok(()), Err)
    }

    pub(super) fn add_rebalance_cause(&mut self, reason: RebalanceReason) {
        Causes::add(&mut self.causes, reason, None);
    }

    /// Replaces the topology of a group without members. `pieces` are its encoding.
    pub(super) fn set_topology(&mut self, topology: Topology, pieces: &[Bytes]) {
        let blobs = pieces.iter().map(|piece| self.draft.acquire(piece)).collect();
        for former in std::mem::replace(&mut self.topology_blobs, blobs) {
            self.draft.release(former);
        }
        self.topology_bytes = pieces.iter().map(Bytes::len).sum();
        self.topology = Arc::new(topology);
        (self.description, self.description_bytes) = (None, 0);
        self.plan = Plan::of(&self.topology, &self.image);
    }

    /// Adds a member or replaces its stored state, and marks it for the next write.
    pub(super) fn store(&mut self, id: &str, stored: StreamsMember) {
        let member = self.members.entry(id.to_string()).or_default();
        self.holders.remove(id, &member.stored);
        self.holders.add(id, &stored);
        member.stored = stored;
        let bytes = member.bytes(id);
        self.member_bytes = self.member_bytes + bytes - std::mem::replace(&mut member.counted_bytes, bytes);
        member.unsaved = Some(self.draft.next());
        self.empty_check = None;
        self.mark_changed(id);
    }

    /// Removes a member and frees its tasks.
    pub(super) fn remove_member(&mut self, id: &str, reason: RebalanceReason, now: Millis) {
        if self.take_member(id).is_none() {
            return;
        }
        if self.members.is_empty() {
            (self.shutdown_by, self.delay_until) = (None, None);
            self.empty_check = Some(now + self.rules.empty_check_ms);
        }
        self.add_rebalance_cause(reason);
    }

    /// Takes a member out of the group without a rebalance.
    pub(super) fn take_member(&mut self, id: &str) -> Option<StreamsMember> {
        let member = self.members.remove(id)?;
        self.holders.remove(id, &member.stored);
        self.member_bytes -= member.counted_bytes;
        if let Some(parked) = self.parked.remove(id) {
            self.refuse(parked.ticket, GroupError::UnknownMember);
        }
        self.mark_changed(id);
        Some(member.stored)
    }

    pub(super) fn mark_changed(&mut self, id: &str) {
        self.draft.mark_changed(id);
        self.is_dirty = true;
        self.endpoints = None;
    }

    pub(super) fn refuse(&mut self, ticket: Ticket, why: GroupError) {
        self.effects.push(Effect::StreamsAnswered(ticket, Err(why)));
    }

    pub(super) fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// Returns the size of the topology and of all members, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.topology_bytes + self.description_bytes + self.member_bytes
    }

    pub(crate) fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn rules(&self) -> &Rules {
        &self.rules
    }
}
