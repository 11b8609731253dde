//! Runs a rebalance: begins a group epoch, computes the members' targets, and moves each member towards its own.

use super::group::Group;
use super::member::Member;
use super::{bound, reconcile, target};
use crate::causes::Causes;
use crate::timers::Millis;
use highwater_config::assignment_interval::Protocol;
use highwater_metadata::group_change::MemberState;
use highwater_telemetry::limits;

impl Group {
    /// Completes an event: begins a new epoch if there is a reason for one, moves waiting members towards their
    /// targets, and then writes the changes or answers. While a write is under way, this does nothing. It is called
    /// again once the write is committed.
    pub(super) fn process_changes(&mut self, now: Millis) {
        // A group that is about to become classic keeps its epoch, so that its members keep their generation.
        if self.end_error.is_some() || self.writing.is_some() || self.wants_downgrade() {
            return;
        }
        loop {
            if let Some(causes) = self.take_due_causes(now) {
                self.begin_epoch(causes, now);
            }
            for id in self.parked_members.clone() {
                self.reconcile(&id, now);
            }
            if !self.is_dirty || !self.evict_oversized() {
                break;
            }
        }
        if self.is_dirty {
            self.write();
        }
        for id in self.parked_members.clone() {
            match self.members.get_mut(&id) {
                Some(Member { unsaved: Some(_), parked: Some(parked), .. }) => parked.is_written = true,
                _ => self.answer(&id, now),
            }
        }
        for (_, _, attempt) in self.leavers.iter_mut().filter(|(_, _, attempt)| attempt.is_none()) {
            *attempt = self.writing;
        }
        // Nothing had to be written, so the departure of these members is committed already.
        if self.writing.is_none() {
            self.answer_leavers(None);
        }
    }

    /// Takes the reasons for a new epoch, unless the assignment interval postpones it.
    fn take_due_causes(&mut self, now: Millis) -> Option<Causes> {
        self.causes.take_if(|causes| {
            let interval_ms = self.rules.assignment_intervals.in_force(Protocol::Consumer, &self.name, &self.image);
            // A classic member learns of an assignment only by joining again.
            let is_urgent = causes.is_urgent || (interval_ms > 0 && self.members.values().any(Member::is_classic));
            self.pace.admits(is_urgent, self.members.len(), interval_ms, now)
        })
    }

    fn begin_epoch(&mut self, causes: Causes, now: Millis) {
        self.epoch = self.epoch.saturating_add(1);
        self.retarget();
        self.assignment_epoch = self.epoch;
        self.is_dirty = true;
        let before = self.rebalance.take().map_or(0, |rebalance| rebalance.others.saturating_add(1));
        let mut rebalance = causes.rebalance(self.epoch, self.members.len());
        rebalance.others = rebalance.others.saturating_add(before);
        self.rebalance = Some(rebalance);
        if self.members.is_empty() {
            self.empty_check = Some(now + self.rules.empty_check_ms);
        }
    }

    /// Computes every member's target assignment anew.
    fn retarget(&mut self) {
        self.assignor = target::preferred_assignor(self.members.values().map(|member| &member.stored));
        let found = target::compute(&self.members, self.assignor, &self.patterns, &self.image, self.counts_max());
        self.assigned_counts = found.partition_counts.clone();
        self.partition_counts = found.partition_counts;
        let mut cut = (0, 0);
        for (id, target) in found.targets {
            let Some(member) = self.members.get_mut(&id) else { continue };
            let (target, left_out) =
                bound::cut_to_fit(&id, &member.stored, target, &self.draft, self.rules.limits.member_bytes);
            if left_out > 0 {
                logging::debug!(group = self.name, member = id, left_out, "the member's target was cut to its limit");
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
                self.name, cut.1, cut.0
            ));
        }
    }

    /// Moves a member one step towards its target, if there is a step to take.
    pub(super) fn reconcile(&mut self, id: &str, now: Millis) {
        let Some(member) = self.members.get(id) else { return };
        let owned = member.parked.as_ref().and_then(|parked| parked.owned.as_ref());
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
            self.note_deadline(deadline);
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
