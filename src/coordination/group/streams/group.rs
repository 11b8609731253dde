//! The state of one group, and the changes of its members and its topology.

use super::holders::Holders;
use super::member::{Member, Report};
use super::plan::Plan;
use super::requests::Endpoints;
use crate::error::GroupError;
use crate::group_core::GroupCore;
use crate::settings::Rules;
use crate::timers::{Millis, to_millis};
use bytes::Bytes;
use highwater_config::streams::StreamsSettings;
use highwater_metadata::group_change::{BlobId, GroupHeader};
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
    pub core: GroupCore<Report>,
    pub(super) topology: Arc<Topology>,
    /// The pieces of the encoded topology, which the draft holds.
    pub(super) topology_blobs: Vec<BlobId>,
    pub(super) topology_bytes: usize,
    /// The last description of the topology that a member pushed to this coordinator.
    pub(super) description: Option<Arc<TopologyDescription>>,
    pub(super) description_bytes: usize,
    pub(super) plan: Plan,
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
}

impl Group {
    /// Creates a group without members and topology. Its epochs continue from `epoch`.
    pub(crate) fn new(name: &str, rules: Rules, epoch: i32, image: &Arc<Image>, now: Millis) -> Group {
        let mut core = GroupCore::new(name, rules, epoch, image.clone());
        core.note_empty(now);
        Group {
            core,
            topology: Arc::default(),
            topology_blobs: Vec::new(),
            topology_bytes: 0,
            description: None,
            description_bytes: 0,
            plan: Plan::default(),
            target_counts: BTreeMap::new(),
            standby_replicas: 0,
            targets_hash: 0,
            members: BTreeMap::new(),
            member_bytes: 0,
            holders: Holders::default(),
            endpoints: None,
            shutdown_by: None,
        }
    }

    pub(super) fn settings(&self) -> StreamsSettings {
        self.core.rules.streams.for_group(self.core.image.configs.own_of_group(&self.core.name))
    }

    pub(super) fn header(&self) -> GroupHeader {
        GroupHeader::Streams {
            epoch: self.core.epoch,
            topology: self.topology_blobs.clone(),
            targets_hash: self.core.pace.hash_to_store(self.targets_hash),
            shutdown_by: self.shutdown_by.clone(),
            is_whole: true,
        }
    }

    pub(super) fn refresh_session(&mut self, id: &str, now: Millis) {
        let deadline = now + to_millis(self.settings().session_timeout_ms);
        let Some(member) = self.members.get_mut(id) else { return };
        member.session_deadline = deadline;
        self.core.note_deadline(member.revocation_deadline.map_or(deadline, |revocation| revocation.min(deadline)));
    }

    /// Replaces the topology of a group without members. `pieces` are its encoding.
    pub(super) fn set_topology(&mut self, topology: Topology, pieces: &[Bytes]) {
        let blobs = pieces.iter().map(|piece| self.core.draft.acquire(piece)).collect();
        for former in std::mem::replace(&mut self.topology_blobs, blobs) {
            self.core.draft.release(former);
        }
        self.topology_bytes = pieces.iter().map(Bytes::len).sum();
        self.topology = Arc::new(topology);
        (self.description, self.description_bytes) = (None, 0);
        self.plan = Plan::of(&self.topology, &self.core.image);
    }

    /// Adds a member or replaces its stored state, and marks it for the next write.
    pub(super) fn store(&mut self, id: &str, stored: StreamsMember) {
        let member = self.members.entry(id.to_string()).or_default();
        self.holders.remove(id, &member.stored);
        self.holders.add(id, &stored);
        member.stored = stored;
        let bytes = member.bytes(id);
        self.member_bytes = self.member_bytes + bytes - std::mem::replace(&mut member.counted_bytes, bytes);
        self.core.empty_check = None;
        self.mark_changed(id);
    }

    /// Takes a member out without a rebalance, and frees its tasks.
    pub(super) fn take_member(&mut self, id: &str) -> Option<StreamsMember> {
        let member = self.members.remove(id)?;
        self.holders.remove(id, &member.stored);
        self.member_bytes -= member.counted_bytes;
        self.core.refuse_parked(id, &GroupError::UnknownMember);
        self.mark_changed(id);
        Some(member.stored)
    }

    pub(super) fn mark_changed(&mut self, id: &str) {
        self.core.mark_changed(id);
        self.endpoints = None;
    }

    /// Returns the size of the topology and of all members, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.topology_bytes + self.description_bytes + self.member_bytes
    }

    pub(crate) fn member_count(&self) -> usize {
        self.members.len()
    }
}
