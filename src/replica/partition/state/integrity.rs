//! Decides what to do about damage in one copy, by the newest image.

use crate::context::ReadyHold;
use highwater_ids::*;
use highwater_metadata::image::topics::Partition as PartitionImage;
use std::time::{Duration, Instant};

/// A partition is checked this often at most, however often suspicions are raised.
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The state of damage and repair in one partition. Invariant: all fields but `last_checked_at` are valid only while
/// the log has damage.
#[derive(Default)]
pub struct Integrity {
    pub copy_status: CopyStatus,
    /// The leader epoch in which the damage was noted. In later epochs this copy sends only fetches that fill the
    /// damage.
    pub noted_in: LeaderEpoch,
    /// The controller knows no other replica that holds all acknowledged records.
    pub alone: bool,
    /// Keeps the node from becoming ready until the first report is answered, or this partition ends here.
    pub holds_ready: Option<ReadyHold>,
    last_checked_at: Option<Instant>,
}

impl Integrity {
    /// Called when damage is noted in this leader epoch.
    pub fn on_damage(&mut self, epoch: LeaderEpoch) {
        self.noted_in = epoch;
        self.alone = false;
    }

    /// Decides the next step for noted damage.
    pub fn step(&self, epoch: LeaderEpoch) -> Step {
        step(self.copy_status, epoch, self.noted_in)
    }

    /// Returns whether a suspicion may be checked now. If so, the next one must wait.
    pub fn admits_check(&mut self, now: Instant) -> bool {
        let admits = self.last_checked_at.is_none_or(|at| now.saturating_duration_since(at) >= CHECK_INTERVAL_MIN);
        if admits {
            self.last_checked_at = Some(now);
        }
        admits
    }

    /// Called when a check begins that must not wait.
    pub fn on_check(&mut self, now: Instant) {
        self.last_checked_at = Some(now);
    }
}

/// The next step for noted damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Tell the controller, because others may rely on this copy, or the leader may believe that it is whole.
    Report,
    /// Fill the damage, or cut it off, and fetch again.
    Repair,
    /// Wait for a leader to follow.
    Wait,
}

/// The fetches that a follower may send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AllowedFetches {
    /// Any fetch: there is no damage, or none any more.
    All,
    /// Only a fetch from this offset on, to fill the damage.
    Fill(Offset),
    /// None yet.
    Wait,
}

/// How far others rely on this copy, by the newest image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopyStatus {
    /// This copy is in the ISR or the ELR.
    pub is_trusted: bool,
    /// Another replica leads.
    pub has_other_leader: bool,
    /// No other replica is in the ISR or the ELR.
    pub is_only: bool,
}

impl CopyStatus {
    pub fn of(view: &PartitionImage, me: BrokerId) -> CopyStatus {
        CopyStatus {
            is_trusted: view.isr.contains(&me) || view.elr.contains(&me),
            has_other_leader: view.leader.is_some_and(|leader| leader != me),
            is_only: view.isr.iter().chain(&view.elr).all(|replica| *replica == me),
        }
    }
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
