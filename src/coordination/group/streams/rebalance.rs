//! Runs a rebalance: begins a group epoch, computes the members' targets, and moves each member towards its own.

use super::assignor::{self, Candidate};
use super::group::Group;
use super::plan::Plan;
use super::reconcile;
use crate::effect::Effect;
use crate::timers::Millis;
use crate::upkeep::Upkeep;
use highwater_metadata::group_change::RebalanceReason;
use highwater_metadata::raft::types::digest;
use highwater_metadata::streams_group::{STREAMS_ASSIGNOR, StreamsMember, Task};

impl Group {
    /// Plans again after topics were created, deleted or given more partitions, and rebalances if the tasks changed.
    pub(crate) fn topics_changed(&mut self, now: Millis) -> Vec<Effect> {
        if self.core.end_error.is_some() {
            return Vec::new();
        }
        let plan = Plan::of(&self.topology, &self.core.image);
        // With the same plan, the node may now have memory for tasks that it withheld.
        let topic = plan.difference(&self.plan).or(plan.partitions.keys().next()).cloned().unwrap_or_default();
        if plan != self.plan {
            (self.plan, self.endpoints) = (plan, None);
        }
        self.rebalance_if_outdated(RebalanceReason::PartitionsChanged(topic));
        // Continue even if no topic changed, because a restored group may already need a new epoch.
        self.process_changes(now);
        self.core.take_effects()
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
        if !self.members.is_empty() && self.core.causes.is_none() && self.targets_hash != self.inputs_hash() {
            self.core.add_cause(reason);
        }
    }

    /// Hashes the assignor's input apart from the members. The result is never 0.
    fn inputs_hash(&self) -> u64 {
        digest(&(self.admitted_task_counts(), self.standby_replicas)).max(1)
    }

    /// Computes every member's target for a new epoch.
    pub(super) fn retarget(&mut self) {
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
        self.targets_hash = self.inputs_hash();
    }

    /// Moves a member one step towards its target, if there is a step to take.
    pub(super) fn reconcile(&mut self, id: &str, now: Millis) {
        let Some(member) = self.members.get_mut(id).filter(|member| !member.is_reconciled(self.core.epoch)) else {
            return;
        };
        let owned = self.core.parked.get(id).and_then(|parked| parked.report.owned.as_ref());
        let is_free = |task: &Task, as_active| self.holders.is_free(task, as_active, id, &member.stored.process_id);
        let Some(next) = reconcile::next(&member.stored, self.core.epoch, owned, is_free) else { return };
        member.needs_assignment |= next.assigned != member.stored.assigned;
        self.store(id, next);
        self.restart_deadlines(id, now);
    }
}
