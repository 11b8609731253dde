//! Notes each partition that a member gets and each commit, and fails the run as soon as they contradict each other.
//!
//! The checker of `chaos` orders owners by time, with margins for librdkafka. These members know their epochs, which
//! give the order exactly.

use crate::machine::{now_ms, seam};
use crate::report;
use chaos_checker::checker::Kind;
use std::collections::BTreeMap;
use std::fmt;
use uuid::Uuid;

/// A partition that a process got.
#[derive(Clone, Copy, Debug)]
pub struct Grant {
    pub seat: usize,
    /// The number of the process among those of its seat.
    pub process: usize,
    pub partition: i32,
    /// The generation or the member epoch.
    pub epoch: i32,
    pub at_ms: u32,
}

struct Commit {
    grant: Grant,
    offset: i64,
    asked_ms: u32,
    done_ms: Option<u32>,
    is_refused: bool,
}

#[derive(Default)]
pub struct Ledger {
    grants: Vec<Grant>,
    /// A commit carries its index as its metadata.
    commits: Vec<Commit>,
    /// The grants that the coordinator must not end before a time.
    leases: Vec<(Grant, u32)>,
    /// The highest offset of each partition whose commit was acknowledged.
    pub highest: BTreeMap<i32, i64>,
    /// The times at which commits for the side topic were acknowledged.
    pub side_commits: Vec<Option<u32>>,
    /// The time at which each side topic was asked for, and the [`coordinator_loads`] until then.
    pub side_creations: BTreeMap<Uuid, (u32, u64)>,
}

impl Ledger {
    pub fn grant(&mut self, new: Grant) {
        let is_twin = |old: &&Grant| (old.partition, old.epoch) == (new.partition, new.epoch) && old.seat != new.seat;
        if let Some(old) = self.grants.iter().find(is_twin) {
            report::fail(Kind::TwoOwners.name(), format_args!("{old}, and {new}"));
        }
        let is_broken = |(old, until_ms): &&(Grant, u32)| old.precedes(&new) && new.at_ms < *until_ms;
        if let Some((old, until_ms)) = self.leases.iter().find(is_broken) {
            report::fail(Kind::TwoOwners.name(), format_args!("{old} and a session until {until_ms} ms, but {new}"));
        }
        report::count("partitions assigned", 1);
        self.grants.push(new);
    }

    /// Notes that no other member may get the partition before `until_ms`, unless its owner releases it.
    pub fn lease(&mut self, grant: Grant, until_ms: u32) {
        self.release(grant);
        self.leases.push((grant, until_ms));
    }

    pub fn release(&mut self, grant: Grant) {
        self.leases.retain(|(old, _)| !(old.partition == grant.partition && old.is_of_same_process(&grant)));
    }

    /// Notes a commit before it is sent, and returns its index.
    pub fn begin_commit(&mut self, grant: Grant, offset: i64) -> usize {
        self.commits.push(Commit { grant, offset, asked_ms: now_ms(), done_ms: None, is_refused: false });
        self.commits.len() - 1
    }

    pub fn refuse_commit(&mut self, index: usize) {
        self.commits[index].is_refused = true;
        report::count("zombie commits refused", self.successor(&self.commits[index]).into_iter().count());
    }

    /// Returns whether the group has got further with this commit.
    pub fn confirm_commit(&mut self, index: usize) -> bool {
        self.commits[index].done_ms = Some(now_ms());
        let commit = &self.commits[index];
        if let Some(successor) = self.successor(commit) {
            report::fail(Kind::ZombieCommit.name(), format_args!("{commit}, although {successor}"));
        }
        report::count("offsets committed", 1);
        let highest = self.highest.entry(commit.grant.partition).or_default();
        std::mem::replace(highest, commit.offset.max(*highest)) < commit.offset
    }

    /// Checks the response to an OffsetFetch. It comes from the new `owner` of the partition, or after all members.
    pub fn check_offset(&self, partition: i32, (offset, metadata): (i64, &str), asked_ms: u32, owner: Option<Grant>) {
        let asker = owner.map_or(format!("at the end, partition {partition}"), |owner| format!("{owner}, and it"));
        let found = metadata.parse().ok().and_then(|index: usize| self.commits.get(index));
        let found = found.filter(|it| (it.grant.partition, it.offset) == (partition, offset) && !it.is_refused);
        if found.is_none() && offset >= 0 {
            let evidence =
                format!("{asker} has offset {offset} of commit {metadata:?}, which was refused or never sent");
            report::fail(Kind::Phantom.name(), evidence);
        }
        // A commit without a response may arrive after later ones of the same member, as in Kafka.
        let replaces = |newer: &Commit, older: &Commit| {
            older.done_ms.is_some_and(|done_ms| done_ms < newer.asked_ms) || older.grant.precedes(&newer.grant)
        };
        // The owner may have been expelled already. Its coordinator may then be deposed, and lack later commits.
        let is_due = |commit: &&Commit| {
            commit.grant.partition == partition
                && commit.done_ms.is_some_and(|done_ms| done_ms < asked_ms)
                && owner.is_none_or(|owner| commit.grant.rank() <= owner.rank())
        };
        let mut due = self.commits.iter().rev().filter(is_due);
        if let Some(missing) = due.find(|newer| found.is_none_or(|older| replaces(newer, older))) {
            let kind = if owner.is_some() { Kind::WentBack } else { Kind::CommitLost };
            let found = found.map_or("no offset".to_string(), |found| format!("this offset: {found}"));
            report::fail(kind.name(), format_args!("{missing}; {asker} has {found}"));
        }
        report::count("fetched offsets checked", 1);
    }

    /// Checks the offset of a side topic, which must not stem from an earlier topic of that name.
    pub fn check_side_offset(&self, topic: Uuid, metadata: &str) {
        // A coordinator that loads after the creation cannot tell the two topics apart, as the manual says.
        let creation = self.side_creations.get(&topic).filter(|(_, loads)| *loads == coordinator_loads());
        let Some((created_ms, _)) = creation else { return };
        let done_ms = metadata.parse().ok().and_then(|index: usize| *self.side_commits.get(index)?);
        if let Some(done_ms) = done_ms.filter(|done_ms| done_ms < created_ms) {
            let evidence = format!("a topic from {created_ms} ms has an offset that was committed at {done_ms} ms");
            report::fail("offset of a deleted topic", evidence);
        }
        report::count("offsets of recreated topics checked", 1);
    }

    /// Returns a later grant that another process had got before the commit was sent.
    fn successor(&self, commit: &Commit) -> Option<&Grant> {
        self.grants.iter().find(|later| commit.grant.precedes(later) && later.at_ms < commit.asked_ms)
    }
}

/// Returns how often a broker has loaded a partition of `__consumer_offsets` in this run.
pub fn coordinator_loads() -> u64 {
    seam::reached().get("offsets partition loaded").copied().unwrap_or(0)
}

impl Grant {
    /// A static member that returns gets its partitions in the same epoch.
    fn rank(&self) -> (i32, usize) {
        (self.epoch, self.process)
    }

    fn is_of_same_process(&self, other: &Grant) -> bool {
        (self.seat, self.process) == (other.seat, other.process)
    }

    /// Whether `other` gives the same partition to another process, later.
    fn precedes(&self, other: &Grant) -> bool {
        self.partition == other.partition && !self.is_of_same_process(other) && self.rank() < other.rank()
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Grant { seat, process, partition, epoch, at_ms } = self;
        write!(f, "member-{seat}.{process} got partition {partition} in epoch {epoch} at {at_ms} ms")
    }
}

impl fmt::Display for Commit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outcome = self.done_ms.map_or("no response".to_string(), |at_ms| format!("success at {at_ms} ms"));
        write!(f, "{} and committed {} at {} ms with {outcome}", self.grant, self.offset, self.asked_ms)
    }
}
