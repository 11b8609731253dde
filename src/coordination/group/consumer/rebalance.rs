//! Runs a rebalance: begins a group epoch, computes the members' targets, and moves each member towards its own.

use super::group::Group;
use super::{bound, reconcile, target};
use crate::causes::Causes;
use crate::timers::Millis;
use highwater_metadata::group_change::{MemberState, TopicPartitions};
use highwater_telemetry::limits;

impl Group {
    pub(super) fn begin_epoch(&mut self, causes: &Causes, now: Millis) {
        self.core.begin_epoch(causes, self.members.len());
        self.retarget();
        self.assignment_epoch = self.core.epoch;
        if self.members.is_empty() {
            self.core.note_empty(now);
        }
    }

    /// Computes every member's target assignment anew.
    fn retarget(&mut self) {
        self.assignor = target::preferred_assignor(self.members.values().map(|member| &member.stored));
        let found = target::compute(&self.members, self.assignor, &self.patterns, &self.core.image, self.counts_max());
        self.assigned_counts = found.partition_counts.clone();
        self.partition_counts = found.partition_counts;
        let mut cut = (0, 0);
        for (id, target) in found.targets {
            let Some(member) = self.members.get_mut(&id) else { continue };
            let (target, left_out) =
                bound::cut_to_fit(&id, &member.stored, target, &self.core.draft, self.core.rules.limits.member_bytes);
            if left_out > 0 {
                logging::debug!(
                    group = self.core.name,
                    member = id,
                    left_out,
                    "the member's target was cut to its limit"
                );
            }
            cut = (cut.0 + usize::from(left_out > 0), cut.1 + left_out);
            if member.stored.target != target {
                member.stored.target = target;
                self.mark_changed(&id);
            }
        }
        if cut.0 > 0 {
            limits::GROUP_MEMBER_BYTES.note_refusal(format_args!(
                "group '{:.255}': {} partitions stay unassigned, because {} members would grow too large",
                self.core.name, cut.1, cut.0
            ));
        }
    }

    /// Returns the partitions that a member's parked request names as owned.
    pub(super) fn reported_partitions(&self, id: &str) -> Option<&TopicPartitions> {
        self.core.parked.get(id)?.report.owned.as_ref()
    }

    /// Moves a member one step towards its target, if there is a step to take.
    pub(super) fn reconcile(&mut self, id: &str, now: Millis) {
        let Some(member) = self.members.get(id) else { return };
        let owned = self.reported_partitions(id);
        let is_free = |topic, partition| self.owners.get(&(topic, partition)).is_none_or(|owner| *owner.member == *id);
        let Some(step) = reconcile::next(&member.stored, self.assignment_epoch, owned, is_free) else { return };
        let stored = &member.stored;
        let is_same = (step.epoch, step.state) == (stored.member_epoch, stored.state)
            && step.assigned == stored.assigned
            && step.pending_revocation == stored.pending_revocation;
        if is_same {
            return;
        }
        let deadline = now + member.rebalance_timeout();
        let is_classic = member.is_classic();
        let had = self.disown(id);
        let member = self.members.get_mut(id).expect("the member was found above");
        member.has_unsent_changes |=
            member.stored.assigned != step.assigned || member.stored.member_epoch != step.epoch;
        // The previous epoch changes only together with the epoch. If all answers of the present epoch were lost, the
        // member still names the previous one.
        if step.epoch != member.stored.member_epoch {
            member.stored.previous_epoch = member.stored.member_epoch;
            member.stored.member_epoch = step.epoch;
        }
        member.stored.state = step.state;
        member.stored.assigned = step.assigned;
        member.stored.pending_revocation = step.pending_revocation;
        // A classic member has other deadlines: to join again, and to sync.
        member.rebalance_deadline = (step.state == MemberState::Unrevoked && !is_classic).then_some(deadline);
        if member.rebalance_deadline.is_some() {
            self.core.note_deadline(deadline);
        }
        self.own(id);
        for (partition, since) in had {
            if let Some(owner) = self.owners.get_mut(&partition).filter(|owner| *owner.member == *id) {
                owner.since = since;
            }
        }
        self.mark_changed(id);
    }
}
