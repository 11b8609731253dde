//! Continues a group from the metadata image when its coordinator moves, and from or as an empty group of another type.

use super::group::Group;
use super::plan::Plan;
use crate::classic::Handover;
use crate::draft::Draft;
use crate::effect::Effect;
use crate::error::GroupError;
use crate::group_core::GroupCore;
use crate::settings::Rules;
use crate::timers::Millis;
use crate::upkeep::Upkeep;
use highwater_metadata::group_change::{GroupHeader, GroupMember, RebalanceReason};
use highwater_metadata::image::{Image, groups};
use highwater_metadata::streams_group::StreamsMember;
use std::sync::Arc;

impl Group {
    /// Restores a group from its stored state. Members, epochs and tasks stay the same, and sessions start again. The
    /// caller calls [`Group::topics_changed`] next, which begins a new epoch if one is needed.
    pub(crate) fn restore(name: &str, rules: Rules, stored: &groups::Group, image: &Arc<Image>, now: Millis) -> Group {
        let mut group = Group::new(name, rules, stored.header.epoch(), image, now);
        group.core.is_stored = true;
        group.core.draft = Draft::restore(stored);
        let GroupHeader::Streams { topology: blobs, targets_hash, shutdown_by, is_whole, .. } = &stored.header else {
            return group;
        };
        // A torn write may lack pieces of a new topology. The group had no members before that write.
        let topology = stored.topology();
        let mut rewritten = Vec::new();
        for (id, member) in &stored.members {
            match &**member {
                GroupMember::Streams(member) if topology.is_some() => {
                    rewritten.extend(group.restore_member(id, member))
                }
                _ => rewritten.push(id.clone()),
            }
        }
        group.core.draft.forget_changes();
        group.core.is_dirty = false;
        for id in &rewritten {
            group.mark_changed(id);
        }
        if let Some(topology) = topology {
            group.topology_blobs = blobs.iter().copied().filter(|blob| group.core.draft.adopt(*blob)).collect();
            group.topology_bytes = blobs.iter().map(|blob| group.core.draft.bytes(*blob).len()).sum();
            group.plan = Plan::of(&topology, image);
            group.topology = Arc::new(topology);
        }
        group.shutdown_by = shutdown_by.clone().filter(|_| !group.members.is_empty());
        group.standby_replicas = group.settings().standby_replicas;
        group.targets_hash = *targets_hash;
        group.count_targets();
        group.restart_sessions(now);
        if !is_whole {
            group.core.add_cause(RebalanceReason::CoordinatorMoved);
        }
        group.rebalance_if_outdated(RebalanceReason::CoordinatorMoved);
        group
    }

    /// Adds a stored member. Returns its id if it lost tasks that another member holds, and so must be written again.
    ///
    /// Only a torn write leaves such a pair: the former owner's release is missing, and the new owner has not been told.
    /// Neither runs the task, so either may keep it.
    fn restore_member(&mut self, id: &str, stored: &StreamsMember) -> Option<String> {
        let mut kept = stored.clone();
        for tasks in [&mut kept.assigned, &mut kept.revoking] {
            tasks.active.retain(|task| self.holders.is_free(task, true, id, &stored.process_id));
            tasks.standby.retain(|task| self.holders.is_free(task, false, id, &stored.process_id));
        }
        kept.active_since.retain(|task, _| kept.assigned.active.contains(task) || kept.revoking.active.contains(task));
        let is_changed = kept != *stored;
        self.store(id, kept);
        self.members.get_mut(id)?.needs_assignment = true;
        is_changed.then(|| id.to_string())
    }

    /// Continues an empty group of another type.
    pub(crate) fn take_over(name: &str, rules: Rules, handover: Handover, image: &Arc<Image>, now: Millis) -> Group {
        let mut group = Group::new(name, rules, handover.highest_issued_epoch.max(handover.epoch), image, now);
        (group.core.draft, group.core.is_stored) = (handover.draft, handover.is_stored);
        group
    }

    /// Returns the error for a heartbeat of the consumer protocol. A late member of an empty group is told to join.
    pub(crate) fn refusal_of_others(&self) -> GroupError {
        let refusal =
            if self.members.is_empty() { GroupError::UnknownMember } else { GroupError::OtherType("streams") };
        self.core.end_error.clone().unwrap_or(refusal)
    }

    pub(crate) fn refusal_of_classic_join(&self) -> GroupError {
        match self.refusal_of_others() {
            GroupError::OtherType(_) => GroupError::InconsistentProtocol,
            other => other,
        }
    }

    /// Hands an empty group over to another type. The next write of that group holds the departures that still wait.
    pub(crate) fn hand_over(mut self) -> (Handover, Vec<Effect>) {
        for blob in std::mem::take(&mut self.topology_blobs) {
            self.core.draft.release(blob);
        }
        let effects = self.core.dismiss_leavers();
        let GroupCore { epoch, draft, is_stored, .. } = self.core;
        let handover = Handover { epoch, highest_issued_epoch: epoch, members: Vec::new(), draft, is_stored };
        (handover, effects)
    }
}
