//! Runs a rebalance: begins a group epoch, computes the members' targets, and moves each member towards its own.

use super::assignor::{self, Candidate};
use super::group::Group;
use super::reconcile;
use crate::causes::Causes;
use crate::timers::Millis;
use highwater_config::assignment_interval::Protocol;
use highwater_metadata::group_change::RebalanceReason;
use highwater_metadata::raft::types::digest;
use highwater_metadata::streams_group::{STREAMS_ASSIGNOR, StreamsMember, Task};

impl Group {
    /// Completes an event: begins a new epoch if there is a reason for one, moves waiting members towards their
    /// targets, and then writes the changes or responds. While a write is under way, this does nothing. It is called
    /// again once the write is committed.
    pub(super) fn process_changes(&mut self, now: Millis) {
        self.delay_until = self.delay_until.filter(|until| *until > now);
        if self.end_error.is_some() || self.writing.is_some() {
            return;
        }
        if self.delay_until.is_none()
            && let Some(causes) = self.take_due_causes(now)
        {
            self.begin_epoch(&causes);
        }
        let waiting: Vec<String> = self.parked.keys().cloned().collect();
        for id in &waiting {
            self.reconcile(id, now);
        }
        if self.is_dirty {
            self.write();
        }
        for id in &waiting {
            let is_unsaved = self.members.get(id).is_some_and(|member| member.unsaved.is_some());
            match self.parked.get_mut(id) {
                Some(parked) if is_unsaved => parked.is_written = true,
                _ => self.respond(id, now),
            }
        }
    }

    /// Asks for a new epoch if the group's number of standbys has changed.
    pub(super) fn follow_standby_config(&mut self) {
        let replicas = self.settings().standby_replicas;
        if std::mem::replace(&mut self.standby_replicas, replicas) != replicas {
            self.rebalance_if_outdated(RebalanceReason::AssignorChanged(STREAMS_ASSIGNOR.to_string()));
        }
    }

    /// Asks for a new epoch if the targets were computed for other tasks or standbys.
    pub(super) fn rebalance_if_outdated(&mut self, reason: RebalanceReason) {
        if !self.members.is_empty() && self.causes.is_none() && self.targets_hash != self.inputs_hash() {
            self.add_rebalance_cause(reason);
        }
    }

    /// Hashes the assignor's input apart from the members. The result is never 0.
    fn inputs_hash(&self) -> u64 {
        digest(&(self.admitted_task_counts(), self.standby_replicas)).max(1)
    }

    /// Takes the reasons for a new epoch, unless the assignment interval postpones it.
    fn take_due_causes(&mut self, now: Millis) -> Option<Causes> {
        self.causes.take_if(|causes| {
            let interval_ms = self.rules.assignment_intervals.in_force(Protocol::Streams, &self.name, &self.image);
            self.pace.admits(causes.is_urgent, self.members.len(), interval_ms, now)
        })
    }

    fn begin_epoch(&mut self, causes: &Causes) {
        self.epoch = self.epoch.saturating_add(1);
        self.retarget();
        self.targets_hash = self.inputs_hash();
        self.is_dirty = true;
        let unwritten = self.rebalance.take().map_or(0, |rebalance| rebalance.others.saturating_add(1));
        let mut rebalance = causes.rebalance(self.epoch, self.members.len());
        rebalance.others = rebalance.others.saturating_add(unwritten);
        self.rebalance = Some(rebalance);
    }

    fn retarget(&mut self) {
        let (mut tasks, mut stateful) = (Vec::new(), Vec::new());
        for ((subtopology, shape), count) in self.topology.indexed().zip(self.admitted_task_counts()) {
            let own = (0..count).map(|partition| Task { subtopology, partition });
            if !shape.changelogs.is_empty() {
                stateful.extend(own.clone());
            }
            tasks.extend(own);
        }
        let stored = self.members.values().map(|member| &member.stored);
        let candidates: Vec<Candidate<'_>> =
            stored.map(|member| Candidate { process: &member.process_id, previous: &member.target }).collect();
        let replicas = usize::try_from(self.standby_replicas).unwrap_or(0);
        let targets = assignor::assign(&candidates, &tasks, &stateful, replicas);
        let changed = self.members.iter().zip(targets).filter(|((_, member), target)| member.stored.target != *target);
        let changed: Vec<(String, StreamsMember)> = changed
            .map(|((id, member), target)| (id.clone(), StreamsMember { target, ..member.stored.clone() }))
            .collect();
        for (id, stored) in changed {
            self.store(&id, stored);
        }
        self.count_targets();
    }

    /// Moves a member one step towards its target, if there is a step to take.
    fn reconcile(&mut self, id: &str, now: Millis) {
        let Some(member) = self.members.get_mut(id).filter(|member| !member.is_reconciled(self.epoch)) else { return };
        let owned = self.parked.get(id).and_then(|parked| parked.owned.as_ref());
        let is_free = |task: &Task, as_active| self.holders.is_free(task, as_active, id, &member.stored.process_id);
        let Some(next) = reconcile::next(&member.stored, self.epoch, owned, is_free) else { return };
        member.needs_assignment |= next.assigned != member.stored.assigned;
        self.store(id, next);
        self.restart_deadlines(id, now);
    }
}
