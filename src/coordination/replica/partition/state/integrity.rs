//! Decides what to do about damage in one copy, by the newest image.

use super::actions::PendingActions;
use crate::context::ReadyHold;
use crate::error::PartitionError;
use highwater_ids::*;
use highwater_log::damage::Damage;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::command::DamageReport;
use highwater_metadata::image::topics::Partition as PartitionImage;
use std::ops::Range;
use std::time::{Duration, Instant};

/// A partition is checked this often at most, however often suspicions are raised.
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The state of damage and repair in one partition. Invariants:
/// - Damage is repaired only while nobody relies on this copy, and only in a later epoch than `noted_in`.
/// - `noted_in`, `awaited`, `lacking` and `holds_ready` are valid only while the log has damage.
#[derive(Default)]
pub(crate) struct Integrity {
    copy_status: CopyStatus,
    /// The partition has other replicas, eligible or not.
    pub is_replicated: bool,
    /// The leader epoch in which the damage was noted. In later epochs this copy sends only fetches that fill the
    /// damage.
    noted_in: LeaderEpoch,
    /// The other replicas that may have the damaged records. `None` unless the controller knows none that can take over.
    awaited: Option<Vec<BrokerId>>,
    /// The followers whose fetches have shown that they lack the damaged records too.
    lacking: Vec<BrokerId>,
    /// This start has found that the log may lack acknowledged records, or their epoch. Valid while its cut is noted.
    pub has_lost_end: bool,
    /// Keeps the node from becoming ready until the first report is answered, or this partition ends here.
    holds_ready: Option<ReadyHold>,
    last_checked_at: Option<Instant>,
    /// The records of this epoch's leader do not fit, so this compacted copy is emptied if the leader sends them again.
    pub empties: bool,
    whole_check: WholeCheck,
}

/// A leader's check of its whole log, in this epoch.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum WholeCheck {
    #[default]
    NotBegun,
    RunsTo(Offset),
    Passed,
}

impl Integrity {
    pub(crate) fn show(&mut self, view: &PartitionImage, me: BrokerId) {
        self.is_replicated = view.replicas.len() > 1;
        self.copy_status = CopyStatus {
            is_trusted: view.isr.contains(&me) || view.elr.contains(&me),
            has_other_leader: view.leader.is_some_and(|leader| leader != me),
            is_only: view.isr.iter().chain(&view.elr).all(|replica| *replica == me),
        };
    }

    /// Whether no other replica is in the ISR or the ELR.
    pub(crate) fn is_only_copy(&self) -> bool {
        self.copy_status.is_only
    }

    pub(super) fn is_alone(&self) -> bool {
        self.awaited.is_some()
    }

    /// Has damage reported that was noted in this leader epoch.
    pub(crate) fn on_damage(&mut self, epoch: LeaderEpoch, actions: &mut PendingActions) {
        (self.noted_in, self.awaited, self.lacking, actions.damaged) = (epoch, None, Vec::new(), true);
    }

    /// Has damage reported before the node becomes ready. Fetches of the previous process no longer count.
    pub(crate) fn on_damage_at_opening(&mut self, hold: impl FnOnce() -> ReadyHold, actions: &mut PendingActions) {
        (self.noted_in, actions.damaged) = (LeaderEpoch::NONE, true);
        self.holds_ready.get_or_insert_with(hold);
    }

    pub(crate) fn release_ready(&mut self) {
        self.holds_ready = None;
    }

    /// Whether the log may lack acknowledged records at its end, and has not given them up yet.
    pub(crate) fn lacks_end(&self, log: &PartitionLog) -> bool {
        self.has_lost_end && log.damage().is_some_and(Damage::is_cut)
    }

    /// Returns whether `follower` may empty its copy. If this one is the last other, it must be checked first.
    ///
    /// The follower's copy may hold the last good bytes of other records. So this leader refuses the follower's fetch
    /// until a check of its whole log has found no damage.
    pub(crate) fn lets_empty(&mut self, log: &PartitionLog, follower: BrokerId, actions: &mut PendingActions) -> bool {
        if log.damage().is_some() {
            // That follower cannot lead, so waiting for it would stop a coordinator for ever.
            if !self.lacking.contains(&follower) {
                self.lacking.push(follower);
            }
            return false;
        }
        if self.is_only_copy() && self.whole_check == WholeCheck::NotBegun {
            self.whole_check = WholeCheck::RunsTo(log.log_end());
            actions.suspect = Some(Offset::ZERO..log.log_end());
        }
        !self.is_only_copy() || self.whole_check == WholeCheck::Passed
    }

    /// Notes the end of a check. Returns true if it was that of the whole log.
    pub(crate) fn end_check(&mut self, offsets: Range<Offset>, has_passed: bool) -> bool {
        let is_whole =
            matches!(self.whole_check, WholeCheck::RunsTo(end) if offsets.start <= Offset::ZERO && offsets.end >= end);
        if is_whole {
            self.whole_check = if has_passed { WholeCheck::Passed } else { WholeCheck::NotBegun };
        }
        is_whole
    }

    pub(crate) fn begin_epoch(&mut self) {
        (self.empties, self.whole_check) = (false, WholeCheck::NotBegun);
    }

    /// Decides the next step for noted damage.
    pub(super) fn step(&self, epoch: LeaderEpoch) -> Step {
        step(self.copy_status, epoch, self.noted_in)
    }

    /// Returns the report for the controller. The inner `None` means that nothing is to be reported now, the outer one
    /// that there is no damage any more.
    pub(crate) fn report(
        &mut self,
        id: TopicPartition,
        damage: Option<&Damage>,
        epoch: LeaderEpoch,
    ) -> Option<Option<DamageReport>> {
        let is_due = self.step(epoch) == Step::Report;
        self.has_lost_end &= damage.is_some();
        // Readiness need not wait for a copy that nobody relies on.
        if damage.is_none() || (!is_due && epoch != LeaderEpoch::NONE) {
            self.release_ready();
        }
        Some(is_due.then_some(DamageReport { partition: id, leader_epoch: epoch, from: damage?.from }))
    }

    /// Notes that the controller has refused a report. `others` are the other replicas on brokers of the cluster.
    /// Returns true the first time, and if the awaited replicas have changed.
    pub(crate) fn on_refusal(&mut self, mut others: Vec<BrokerId>) -> bool {
        others.retain(|broker| !self.lacking.contains(broker));
        self.awaited.replace(others) != self.awaited
    }

    pub(crate) fn awaited(&self) -> &[BrokerId] {
        self.awaited.as_deref().unwrap_or_default()
    }

    /// Whether no replica has the damaged records.
    ///
    /// Each other replica must have shown with a fetch that it lacks the damaged records too, or its broker must be
    /// removed.
    pub(crate) fn is_beyond_repair(&self) -> bool {
        self.awaited.as_ref().is_some_and(Vec::is_empty)
    }

    /// Notes a follower's fetch. A follower that `fills` earlier damage of its own has a longer log than it shows.
    pub(crate) fn on_follower_fetch(&mut self, damage: &Damage, broker: BrokerId, offset: Offset, fills: bool) {
        self.lacking.retain(|known| *known != broker);
        if damage.covers(offset) || (offset < damage.from && !fills) {
            self.lacking.push(broker);
        }
    }

    /// Has the records from `offset` on checked for damage, unless the last check began a moment ago.
    pub(crate) fn suspect(&mut self, offset: Offset, now: Instant, actions: &mut PendingActions) {
        if self.last_checked_at.is_none_or(|at| now.saturating_duration_since(at) >= CHECK_INTERVAL_MIN) {
            self.check(offset..offset, now, actions);
        }
    }

    /// Has a range checked for damage at once. The next suspicion must wait.
    pub(crate) fn check(&mut self, range: Range<Offset>, now: Instant, actions: &mut PendingActions) {
        (self.last_checked_at, actions.suspect) = (Some(now), Some(range));
    }

    /// Returns where a read at `offset` must end, or an error if the record there is damaged.
    pub(crate) fn read_end(&self, log: &PartitionLog, offset: Offset, upper: Offset) -> Result<Offset, PartitionError> {
        let Some(damage) = log.damage() else { return Ok(upper) };
        let alone = self.is_beyond_repair();
        damage.read_end(offset, upper).ok_or(PartitionError::Damaged { from: damage.from, to: damage.to, alone })
    }
}

/// Returns where the damage in the remaining log begins, if good batches may lie behind it. If a recovery has cut the
/// damage off, there is nothing to fill.
pub(crate) fn fill_start(log: &PartitionLog) -> Option<Offset> {
    let damage = log.damage().filter(|damage| !damage.is_cut())?;
    let from = damage.from.max(log.log_start());
    (from < damage.to && from < log.log_end()).then_some(from)
}

/// The next step for noted damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Tell the controller, because others may rely on this copy, or the leader may believe that it is whole.
    Report,
    /// Fill the damage, or cut it off, and fetch again.
    Repair,
    /// Wait for a leader to follow.
    Wait,
}

/// How far others rely on this copy, by the newest image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct CopyStatus {
    /// This copy is in the ISR or the ELR.
    is_trusted: bool,
    /// Another replica leads.
    has_other_leader: bool,
    /// No other replica is in the ISR or the ELR.
    is_only: bool,
}

fn step(copy_status: CopyStatus, epoch: LeaderEpoch, noted_in: LeaderEpoch) -> Step {
    if epoch == LeaderEpoch::NONE {
        return Step::Wait;
    }
    match copy_status {
        CopyStatus { is_trusted: true, .. } => Step::Report,
        CopyStatus { has_other_leader: false, .. } => Step::Wait,
        CopyStatus { .. } if epoch <= noted_in => Step::Report,
        CopyStatus { .. } => Step::Repair,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_copy_that_nobody_relies_on_is_cut() {
        let (five, six) = (LeaderEpoch(5), LeaderEpoch(6));
        let of = |is_trusted, has_other_leader| CopyStatus { is_trusted, has_other_leader, is_only: false };
        let cases = [
            ("the leader hands over", of(true, false), five, five, Step::Report),
            ("a follower in sync leaves first", of(true, true), five, five, Step::Report),
            ("an eligible replica of a partition without a leader", of(true, false), six, five, Step::Report),
            ("elected meanwhile or still in sync in a later epoch", of(true, true), six, five, Step::Report),
            ("out of sync, but the leader has heard of it in this epoch", of(false, true), five, five, Step::Report),
            ("out, in an epoch in which it never fetched", of(false, true), six, five, Step::Repair),
            ("after a restart that fenced it", of(false, true), five, LeaderEpoch::NONE, Step::Repair),
            ("out, and nobody to fetch from", of(false, false), six, five, Step::Wait),
            ("the image is not known yet", of(false, false), LeaderEpoch::NONE, LeaderEpoch::NONE, Step::Wait),
        ];
        for (says, copy_status, epoch, noted_in, expected) in cases {
            assert_eq!(step(copy_status, epoch, noted_in), expected, "{says}");
        }
    }
}
