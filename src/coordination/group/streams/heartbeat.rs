//! Handles StreamsGroupHeartbeat: admits members with their topology, and lets them leave. A refused heartbeat changes
//! nothing.

use super::group::Group;
use super::member::Report;
use super::requests::{Heartbeat, HeartbeatResponse, NamedTasks};
use crate::consumer::requests::{JOIN, LEAVE, LEAVE_STATIC};
use crate::effect::{Effect, Request, Ticket};
use crate::error::GroupError;
use crate::group_core::Parked;
use crate::limits::refuses;
use crate::timers::{Millis, to_millis};
use crate::upkeep::Upkeep;
use highwater_metadata::group_change::RebalanceReason;
use highwater_metadata::streams_group::{StreamsMember, Task, Tasks, Topology};
use highwater_telemetry::limits;
use std::collections::BTreeSet;

impl Group {
    /// Handles a heartbeat that has passed [`Heartbeat::check`].
    pub(crate) fn heartbeat(
        &mut self,
        ticket: Ticket,
        beat: Heartbeat,
        now: Millis,
    ) -> Result<Vec<Effect>, GroupError> {
        self.core.check_alive()?;
        let replaced = self.check_instance(&beat)?;
        if beat.epoch != JOIN && !self.members.contains_key(&beat.member) {
            return Err(GroupError::UnknownMember);
        }
        if matches!(beat.epoch, LEAVE | LEAVE_STATIC) {
            self.note_shutdown_request(&beat);
            // A shutdown lasts until the group is empty. Static members that restart would make it last for ever.
            if beat.epoch == LEAVE_STATIC && self.shutdown_by.is_none() {
                self.mark_away(&beat.member, now);
            } else {
                self.remove_member(&beat.member, RebalanceReason::MemberLeft(beat.member.clone()), now);
            }
            let left = HeartbeatResponse { member: beat.member, epoch: beat.epoch, ..HeartbeatResponse::default() };
            self.core.add_leaver(Request::StreamsHeartbeat(ticket), Effect::StreamsAnswered(ticket, Ok(left)));
        } else {
            self.take_heartbeat(ticket, beat, replaced.as_deref(), now)?;
        }
        self.process_changes(now);
        Ok(self.core.take_effects())
    }

    fn take_heartbeat(
        &mut self,
        ticket: Ticket,
        mut beat: Heartbeat,
        replaced: Option<&str>,
        now: Millis,
    ) -> Result<(), GroupError> {
        let owned = beat.owned.as_ref().map(|owned| self.resolve(&beat.member, owned)).transpose()?;
        self.check_member(&beat, owned.as_ref())?;
        self.check_size(&beat, replaced.unwrap_or(&beat.member))?;
        if let Some(topology) = beat.topology.take() {
            self.take_topology(topology)?;
        }
        if self.members.is_empty() {
            self.begin_initial_delay(now);
        }
        if let Some(stored) = replaced.and_then(|id| self.take_member(id)) {
            self.store(&beat.member, stored);
        }
        self.store_description(&beat);
        self.note_shutdown_request(&beat);
        self.follow_standby_config();
        self.refresh_session(&beat.member, now);
        let Some(member) = self.members.get_mut(&beat.member) else { return Ok(()) };
        // A member that may have missed a response is told its tasks again.
        let has_other = owned.as_ref().is_some_and(|owned| *owned != member.stored.assigned);
        member.needs_assignment |= has_other || beat.epoch == JOIN || beat.epoch != member.stored.member_epoch;
        let has_no_news = !self.core.draft.is_changed(&beat.member) && member.is_reconciled(self.core.epoch);
        let report = Report { owned, endpoints_epoch: beat.endpoints_epoch };
        self.core
            .park(&beat.member, Parked { request: Request::StreamsHeartbeat(ticket), report, awaits_write: false });
        if has_no_news && self.core.writing.is_some() {
            self.respond(&beat.member, now);
        }
        Ok(())
    }

    /// Finds the tasks that a member reports. A task beyond the plan passes while the member holds it, because a topic
    /// may have been recreated with fewer partitions.
    fn resolve(&self, id: &str, named: &NamedTasks) -> Result<Tasks, GroupError> {
        let holds = |task: &Task| {
            let stored = self.members.get(id).map(|member| &member.stored);
            stored.is_some_and(|stored| stored.assigned.contains(task) || stored.revoking.contains(task))
        };
        let resolve = |lists: &[(String, Vec<i32>)]| {
            let unknown = GroupError::InvalidRequest("the member reports a task that the topology does not have");
            let mut tasks = BTreeSet::new();
            for (subtopology, partitions) in lists {
                let subtopology = self.topology.index_of(subtopology).ok_or_else(|| unknown.clone())?;
                let count = self.plan.task_counts.get(usize::from(subtopology)).copied().unwrap_or(i32::MAX);
                for task in partitions.iter().map(|partition| Task { subtopology, partition: *partition }) {
                    if !(0..count).contains(&task.partition) && !holds(&task) {
                        return Err(unknown);
                    }
                    tasks.insert(task);
                }
            }
            Ok(tasks)
        };
        Ok(Tasks { active: resolve(&named.active)?, standby: resolve(&named.standby)? })
    }

    /// Checks a known member's epoch and process. The previous epoch passes too, because the response with the new one
    /// may have got lost. In that case the member must report its tasks, and they must be assigned to it.
    fn check_member(&self, beat: &Heartbeat, owned: Option<&Tasks>) -> Result<(), GroupError> {
        let Some(member) = self.members.get(&beat.member).filter(|_| beat.epoch != JOIN) else { return Ok(()) };
        let stored = &member.stored;
        if beat.process.as_ref().is_some_and(|process| *process != stored.process_id) {
            return Err(GroupError::InvalidRequest("a member cannot move to another process; it must join again"));
        }
        // The lost response may have asked for a revocation, too.
        let held = || Tasks {
            active: &stored.assigned.active | &stored.revoking.active,
            standby: &stored.assigned.standby | &stored.revoking.standby,
        };
        let is_replay = || beat.epoch == stored.previous_epoch && owned.is_some_and(|owned| owned.is_within(&held()));
        if beat.epoch == stored.member_epoch || is_replay() { Ok(()) } else { Err(GroupError::FencedMemberEpoch) }
    }

    /// `place` is the id under which the group knows the member so far.
    fn check_size(&self, beat: &Heartbeat, place: &str) -> Result<(), GroupError> {
        if beat.member_bytes() == 0 {
            return Ok(());
        }
        let others = || self.members.iter().filter(|(id, _)| **id != place);
        let (count, max) = (others().count() + 1, self.core.rules.streams.group_size_max);
        let topology_bytes = if self.members.is_empty() { beat.topology_bytes() } else { self.topology_bytes };
        let described: usize = others().map(|(id, member)| member.description_bytes(id)).sum();
        let (bytes, bytes_max) = (topology_bytes + described + beat.member_bytes(), self.core.rules.limits.group_bytes);
        let is_new = !self.members.contains_key(place);
        let is_full = (is_new && refuses(&limits::STREAMS_GROUP_SIZE, &self.core.name, "another member", count, max))
            || refuses(&limits::GROUP_BYTES, &self.core.name, "another member", bytes, bytes_max);
        if is_full { Err(GroupError::GroupFull) } else { Ok(()) }
    }

    /// Takes the topology of a member that joins. Only a group without members changes its topology.
    fn take_topology(&mut self, topology: Topology) -> Result<(), GroupError> {
        if self.members.is_empty() {
            let pieces = topology.to_pieces().map_err(|error| GroupError::InvalidTopology(error.to_string()))?;
            self.set_topology(topology, &pieces);
        } else if topology.epoch < self.topology.epoch {
            return Err(GroupError::FencedTopology);
        } else if topology != *self.topology {
            return Err(GroupError::OtherTopology);
        }
        Ok(())
    }

    /// Lets the instances that start together join before any of them restores state. The members need an epoch
    /// meanwhile, because epoch 0 means a join.
    fn begin_initial_delay(&mut self, now: Millis) {
        let delay = to_millis(self.settings().initial_delay_ms);
        if delay > 0 {
            self.core.delay_until = Some(now + delay);
            self.core.epoch = self.core.epoch.saturating_add(1);
            self.targets_hash = 0;
        }
    }

    /// Stores the fields by which a member describes itself. A member that joins again has lost its tasks, but keeps
    /// its target.
    fn store_description(&mut self, beat: &Heartbeat) {
        let known = self.members.get(&beat.member).map(|member| &member.stored);
        let mut stored = match known {
            Some(known) if beat.epoch != JOIN => known.clone(),
            _ => StreamsMember {
                process_id: beat.process.clone().unwrap_or_else(|| beat.member.clone()),
                target: known.map(|known| known.target.clone()).unwrap_or_default(),
                ..StreamsMember::default()
            },
        };
        stored.client_id.clone_from(&beat.client_id);
        stored.client_host.clone_from(&beat.client_host);
        stored.rack_id = beat.rack.clone().or(stored.rack_id);
        stored.endpoint = beat.endpoint.clone().or(stored.endpoint);
        stored.client_tags = beat.client_tags.clone().unwrap_or(stored.client_tags);
        stored.instance_id = beat.instance.clone().or_else(|| known?.instance_id.clone());
        stored.rebalance_timeout_ms = beat.rebalance_timeout_ms.unwrap_or(stored.rebalance_timeout_ms);
        let is_changed = known != Some(&stored);
        if known.is_none_or(|known| known.process_id != stored.process_id) {
            self.core.add_cause(RebalanceReason::MemberJoined(beat.member.clone()));
        }
        if is_changed {
            self.store(&beat.member, stored);
        }
        if let Some(member) = self.members.get_mut(&beat.member).filter(|_| beat.epoch == JOIN) {
            member.revocation_deadline = None;
        }
    }

    fn note_shutdown_request(&mut self, beat: &Heartbeat) {
        if beat.requests_shutdown && self.shutdown_by.is_none() {
            logging::warn!(
                group = self.core.name,
                member = beat.member,
                "a member asks all instances of its application to stop"
            );
            self.shutdown_by = Some(beat.member.clone());
            self.core.is_dirty = true;
        }
    }
}
