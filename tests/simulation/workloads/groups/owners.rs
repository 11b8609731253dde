//! Notes each partition and task that a member gets, and fails the run as soon as one has two owners.
//!
//! The checker of `chaos` orders owners by time, with margins for librdkafka. These members know their epochs, which
//! give the order exactly.

use crate::clients::group_member::Task;
use crate::report;
use chaos_checker::checker::Kind;
use std::fmt;

/// A thing that only one member may have at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Claim {
    /// A partition of the main topic.
    Partition(i32),
    ActiveTask(Task),
    /// A task in any role, among the threads of the Streams instance with this number.
    StateDirectory(Task, usize),
}

/// A claim that a process got.
#[derive(Clone, Copy, Debug)]
pub struct Grant {
    pub seat: usize,
    /// The number of the process among those of its seat.
    pub process: usize,
    pub claim: Claim,
    /// The generation or the member epoch.
    pub epoch: i32,
    /// The broker that told the member of it.
    pub broker: Option<i32>,
    pub at_ms: u32,
}

#[derive(Default)]
pub struct Owners {
    grants: Vec<Grant>,
    /// The grants that the coordinator must not end before a time.
    leases: Vec<(Grant, u32)>,
}

impl Owners {
    pub fn grant(&mut self, new: Grant) {
        let is_twin = |old: &&Grant| (old.claim, old.epoch) == (new.claim, new.epoch) && old.seat != new.seat;
        if let Some(old) = self.grants.iter().find(is_twin) {
            report::fail(Kind::TwoOwners.name(), format_args!("{old}, and {new}"));
        }
        let is_broken = |(old, until_ms): &&(Grant, u32)| old.precedes(&new) && new.at_ms < *until_ms;
        if let Some((old, until_ms)) = self.leases.iter().find(is_broken) {
            report::fail(Kind::TwoOwners.name(), format_args!("{old} and a session until {until_ms} ms, but {new}"));
        }
        report::count("partitions and tasks assigned", 1);
        self.grants.push(new);
    }

    /// Notes that no other member may get the claim before `until_ms`, unless its owner releases it.
    pub fn lease(&mut self, grant: Grant, until_ms: u32) {
        self.release(grant);
        self.leases.push((grant, until_ms));
    }

    pub fn release(&mut self, grant: Grant) {
        self.leases.retain(|(old, _)| !(old.claim == grant.claim && old.is_of_same_process(&grant)));
    }

    /// Returns the newest later grant that another process has got so far.
    pub fn successor(&self, grant: &Grant) -> Option<Grant> {
        self.grants.iter().rev().find(|later| grant.precedes(later)).copied()
    }
}

impl Grant {
    /// A static member that returns gets its partitions in the same epoch.
    pub fn rank(&self) -> (i32, usize) {
        (self.epoch, self.process)
    }

    fn is_of_same_process(&self, other: &Grant) -> bool {
        (self.seat, self.process) == (other.seat, other.process)
    }

    /// Whether `other` gives the same claim to another process, later.
    pub fn precedes(&self, other: &Grant) -> bool {
        self.claim == other.claim && !self.is_of_same_process(other) && self.rank() < other.rank()
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Grant { seat, process, claim, epoch, at_ms, .. } = self;
        write!(f, "member-{seat}.{process} got {claim:?} in epoch {epoch} at {at_ms} ms")
    }
}
