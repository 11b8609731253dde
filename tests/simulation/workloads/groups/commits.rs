//! Notes each commit, and fails the run as soon as a fetched offset contradicts the commits.

use super::owners::{Claim, Grant};
use crate::clients::group_coordinator::{GroupCoordinator, coordinator_loads};
use crate::clients::group_member::Row;
use crate::machine::now_ms;
use crate::report;
use crate::workloads::plain::Traffic;
use chaos_checker::checker::Kind;
use std::collections::BTreeMap;
use std::fmt;
use uuid::Uuid;

struct Commit {
    grant: Grant,
    row: Row,
    is_transactional: bool,
    asked_ms: u32,
    /// From this time on, the request can no longer reach a coordinator.
    settled_ms: Option<u32>,
    /// The broker that has accepted the request.
    broker: Option<i32>,
    state: CommitState,
    /// A stable fetch that passed over this offset while its transaction was open.
    passed_over: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CommitState {
    /// It was refused, or its producer has not asked to commit the transaction.
    Invisible,
    Unknown,
    Confirmed,
}

/// The facts about one OffsetFetch.
pub struct Fetch {
    pub asker: String,
    pub asked_ms: u32,
    pub broker: Option<i32>,
    /// Whether the response cannot come from a deposed coordinator.
    pub is_current: bool,
    pub waits_for_transactions: bool,
    /// The grant of the partition's new owner, if that has asked.
    pub owner: Option<Grant>,
}

#[derive(Default)]
pub struct Commits {
    /// The metadata of a commit begins with its index.
    all: Vec<Commit>,
    /// The highest offset of each partition whose commit was acknowledged.
    pub highest: BTreeMap<i32, i64>,
}

impl Fetch {
    /// `is_proven` tells whether it asked for stable offsets in a cluster with transactions.
    pub fn new(asker: String, asked_ms: u32, broker: Option<i32>, is_proven: bool) -> Fetch {
        Fetch { asker, asked_ms, broker, is_current: is_proven, waits_for_transactions: is_proven, owner: None }
    }
}

impl Commits {
    /// Notes a commit before it is sent. Gives the row its metadata, and returns its index.
    pub fn begin(&mut self, grant: Grant, row: &mut Row, is_transactional: bool) -> usize {
        let index = self.all.len();
        row.metadata = format!("{index}{}", " ü".repeat(index % 7 * 3));
        let state = if is_transactional { CommitState::Invisible } else { CommitState::Unknown };
        let (row, asked_ms, (settled_ms, broker, passed_over)) = (row.clone(), now_ms(), Default::default());
        self.all.push(Commit { grant, row, is_transactional, asked_ms, settled_ms, broker, state, passed_over });
        index
    }

    /// Notes the end of the request.
    pub fn settle(&mut self, index: usize, coordinator: &GroupCoordinator, is_accepted: bool) {
        let commit = &mut self.all[index];
        commit.settled_ms = (!coordinator.has_abandoned.get()).then(now_ms);
        commit.broker = coordinator.broker.get().filter(|_| is_accepted);
    }

    /// Returns whether the group has got further with this commit.
    pub fn set_state(&mut self, index: usize, state: CommitState) -> bool {
        let commit = &mut self.all[index];
        commit.state = state;
        if state != CommitState::Confirmed {
            return false;
        }
        if let Some(evidence) = &commit.passed_over {
            report::fail("unstable offset", format_args!("{commit} in a transaction that committed; {evidence}"));
        }
        report::count(
            if commit.is_transactional { "offsets committed in transactions" } else { "offsets committed" },
            1,
        );
        let highest = self.highest.entry(commit.row.partition).or_default();
        std::mem::replace(highest, commit.row.offset.max(*highest)) < commit.row.offset
    }

    /// Checks the response to a fetch of all partitions, which may leave out those without an offset.
    pub fn check_all(&mut self, topic: &Traffic, rows: &[Row], fetch: &Fetch, kind: Kind) {
        let rows = Vec::from_iter(rows.iter().filter(|row| row.topic == topic.topic));
        rows.iter().for_each(|row| self.check(row, fetch, kind));
        // As in Kafka, the list lacks a partition whose first offset is still in a transaction.
        let unlisted = Fetch { waits_for_transactions: false, asker: fetch.asker.clone(), ..*fetch };
        for partition in (0..topic.partitions).filter(|partition| rows.iter().all(|row| row.partition != *partition)) {
            self.check(&Row::new(&topic.topic, partition, -1), &unlisted, kind);
        }
    }

    /// Checks a fetched offset of the main topic. A commit that it lacks fails the run with `kind`.
    pub fn check(&mut self, row: &Row, fetch: &Fetch, kind: Kind) {
        let asker = &fetch.asker;
        let index = row.metadata.split(' ').next().and_then(|index| index.parse().ok());
        let found = index.and_then(|index: usize| self.all.get(index)).filter(|commit| commit.may_show_as(row));
        if found.is_none() && row.offset != -1 {
            report::fail(Kind::Phantom.name(), format_args!("{asker} got {row:?}, which was refused or never sent"));
        }
        let shown = found.map_or("no offset".to_string(), |found| format!("this offset: {found}"));
        let mut passed_over = Vec::new();
        let (mut is_old, mut is_late) = (false, false);
        for (index, due) in self.all.iter().enumerate().filter(|(_, commit)| commit.is_due(row.partition, fetch)) {
            if found.is_some_and(|found| !due.replaces(found)) {
                is_late |= found.is_some_and(|found| found.settled_ms.is_none() && found.asked_ms < due.asked_ms);
            } else if due.state != CommitState::Confirmed {
                passed_over.push(index);
            } else if due.is_known_to(fetch) {
                report::fail(kind.name(), format_args!("{due}; {asker} got {shown}"));
            } else {
                is_old = true;
            }
        }
        for index in passed_over {
            self.all[index].passed_over = Some(format!("at {} ms {asker} got {shown}", fetch.asked_ms));
        }
        if is_old {
            // A broker that is cut off cannot hear of its successor. A proof would cost each fetch a write.
            report::excuse("old offset from a deposed coordinator");
        }
        if is_late {
            // OffsetCommit has no sequence number, so the coordinator cannot tell that a request was overtaken.
            report::excuse("late commit replaces a newer one");
        }
        report::count("fetched offsets checked", 1);
    }
}

impl Commit {
    fn may_show_as(&self, fetched: &Row) -> bool {
        let Row { partition, offset, leader_epoch, metadata, .. } = &self.row;
        (*partition, *offset, metadata) == (fetched.partition, fetched.offset, &fetched.metadata)
            && fetched.leader_epoch.is_none_or(|epoch| epoch == leader_epoch.unwrap_or(-1))
            && self.state != CommitState::Invisible
    }

    /// Whether a coordinator had accepted the commit before the fetch. Only a stable fetch waits for transactions.
    fn is_due(&self, partition: i32, fetch: &Fetch) -> bool {
        self.grant.claim == Claim::Partition(partition)
            && self.broker.is_some()
            && self.settled_ms.is_some_and(|settled_ms| settled_ms < fetch.asked_ms)
            && (fetch.waits_for_transactions || !self.is_transactional)
    }

    fn replaces(&self, older: &Commit) -> bool {
        older.settled_ms.is_some_and(|settled_ms| settled_ms < self.asked_ms) || older.grant.precedes(&self.grant)
    }

    /// Whether the broker of the fetch must have this commit, even if it is deposed by now.
    fn is_known_to(&self, fetch: &Fetch) -> bool {
        let has_assigned = |owner: Grant| owner.broker == fetch.broker && self.grant.rank() <= owner.rank();
        fetch.is_current || self.broker == fetch.broker || fetch.owner.is_some_and(has_assigned)
    }
}

impl fmt::Display for Commit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outcome = match (self.settled_ms, self.broker) {
            (Some(at_ms), Some(broker)) => format!("success at {at_ms} ms from broker {broker}"),
            (Some(at_ms), None) => format!("a failure at {at_ms} ms"),
            (None, _) => "no response".into(),
        };
        write!(f, "{} and committed {} at {} ms with {outcome}", self.grant, self.row.offset, self.asked_ms)
    }
}

/// The commits for the side topic. Each has its index as its metadata.
#[derive(Default)]
pub struct SideCommits {
    /// For each commit, the time of its acknowledgement and whether it surely stores the topic's id.
    pub all: Vec<(Option<u32>, bool)>,
    /// Whether all brokers were seen at a feature level at which commits store that id.
    pub store_topic_id: bool,
    /// The topic that exists, the time at which it was asked for, and the [`coordinator_loads`] until then.
    pub present: Option<(Uuid, u32, u64)>,
}

impl SideCommits {
    /// Checks an offset from a broker that knows this topic. It must not stem from an earlier topic of that name.
    pub fn check(&self, topic: Uuid, metadata: &str) {
        let Some((_, created_ms, loads)) = self.present.filter(|(id, ..)| *id == topic) else { return };
        report::count("offsets of recreated topics checked", 1);
        let Some((Some(done_ms), has_id)) = metadata.parse().ok().and_then(|it: usize| self.all.get(it)) else {
            return;
        };
        if *done_ms >= created_ms {
            return;
        }
        if !has_id && loads < coordinator_loads() {
            // The format of the older release names only the topic, so a new coordinator cannot tell the two apart.
            return report::excuse("offset of a deleted topic below level 6");
        }
        let evidence = format!("a topic from {created_ms} ms has an offset that was committed at {done_ms} ms");
        report::fail("offset of a deleted topic", evidence);
    }
}
