//! The records and group offsets that clients have seen in one partition, on whichever cluster.

use crate::clients::reader::Record;
use crate::report;
use chaos_checker::history::Value;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};
use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Plain,
    Transactional,
    /// With `forgets_tombstones`, the source removes tombstones so soon that a link may miss them.
    Compacted {
        forgets_tombstones: bool,
    },
}

/// The outcome of a record whose producer has asked for a commit. Readers must not see any other of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Commit {
    Unknown,
    Done,
}

/// A record's key and value. A tombstone has no value.
pub type Content = (Option<Vec<u8>>, Option<Value>);

#[derive(Clone)]
pub struct Ledger {
    pub topic: &'static str,
    pub partition: i32,
    pub kind: Kind,
    /// Whether the source has this partition yet.
    pub exists: Cell<bool>,
    /// The end of the acknowledged records.
    pub acked_end: Cell<i64>,
    /// The end of the records that the mirror has served.
    pub mirrored_end: Cell<i64>,
    /// The highest offset that the operator has named in a purge. Only records below it may be missing.
    pub purged_end: Cell<i64>,
    /// The group's last acknowledged offset.
    pub committed: Cell<Option<i64>>,
    /// Commits that may take effect at any later time, each with the name of its cluster.
    pub doubtful_commits: RefCell<BTreeSet<(String, i64)>>,
    /// By offset, in a transactional partition.
    pub commits: RefCell<BTreeMap<i64, Commit>>,
    records: RefCell<BTreeMap<i64, Content>>,
    offsets: RefCell<BTreeMap<Value, i64>>,
}

impl Ledger {
    pub fn new(topic: &'static str, partition: i32, kind: Kind) -> Ledger {
        Ledger {
            topic,
            partition,
            kind,
            exists: Cell::new(partition == 0),
            acked_end: Cell::new(0),
            mirrored_end: Cell::new(0),
            purged_end: Cell::new(0),
            committed: Cell::new(None),
            doubtful_commits: RefCell::default(),
            commits: RefCell::default(),
            records: RefCell::default(),
            offsets: RefCell::default(),
        }
    }

    pub fn is_compacted(&self) -> bool {
        matches!(self.kind, Kind::Compacted { .. })
    }

    /// Notes a record. Fails the run if its offset has had another record, or its value another offset.
    pub fn note(&self, client: &str, offset: i64, content: Content) {
        let other = self.records.borrow_mut().insert(offset, content.clone());
        if let Some(other) = other.filter(|other| *other != content) {
            let evidence = format!("{self}@{offset} is {content:?} for {client}, and was {other:?} before");
            report::fail("inconsistent offset", evidence);
        }
        let Some(value) = content.1 else { return };
        if let Some(other) = self.offsets.borrow_mut().insert(value, offset).filter(|other| *other != offset) {
            report::fail(
                "duplicate",
                format_args!("{client} has {value} at {self}@{offset}, and it is at {other} too"),
            );
        }
    }

    /// Notes the records of a fetch that covered `offsets`. Readers of transactions are `read_committed`.
    pub fn note_fetch(&self, client: &str, offsets: Range<i64>, records: &[Record]) {
        for record in records {
            let value = record.value.as_deref().map(|bytes| {
                Value::of_payload(bytes).unwrap_or_else(|| {
                    report::fail("corrupt", format_args!("{client} got a foreign value at {self}@{}", record.offset))
                })
            });
            self.note(client, record.offset, (record.key.clone(), value));
            if self.kind == Kind::Transactional
                && self.commits.borrow_mut().insert(record.offset, Commit::Done).is_none()
            {
                report::fail(
                    "aborted read",
                    format_args!("{client} got {self}@{}, which was not committed", record.offset),
                );
            }
        }
        let is_due =
            |offset: &i64| self.kind == Kind::Plain || self.commits.borrow().get(offset) == Some(&Commit::Done);
        let is_missing = |offset: &i64| records.binary_search_by_key(offset, |record| record.offset).is_err();
        if let Some(offset) = offsets.filter(is_due).find(is_missing) {
            report::fail("lost", format_args!("{client} got the records behind {self}@{offset}, but not that one"));
        }
    }

    /// Doubts the commits that the mirror has not served, because a failover aborts a transaction without its marker.
    pub fn doubt_unmirrored_commits(&self) {
        self.commits
            .borrow_mut()
            .range_mut(self.mirrored_end.get()..)
            .for_each(|(_, commit)| *commit = Commit::Unknown);
    }

    /// Forgets the records from `seal` on, because the other cluster gives out these offsets again. Returns the ledger
    /// of the former source, which still has them.
    pub fn part_at(&self, seal: i64) -> Ledger {
        let former = self.clone();
        self.records.borrow_mut().retain(|offset, _| *offset < seal);
        self.offsets.borrow_mut().retain(|_, offset| *offset < seal);
        self.commits.borrow_mut().retain(|offset, _| *offset < seal);
        self.acked_end.set(self.acked_end.get().min(seal));
        self.mirrored_end.set(0);
        former
    }

    /// Whether a commit without a response may have left this offset.
    pub fn is_doubtful_commit(&self, offset: i64) -> bool {
        self.doubtful_commits.borrow().iter().any(|(_, doubtful)| *doubtful == offset)
    }

    /// Whether the source may have this offset for the group, now that the group has stopped.
    pub fn may_be_last_commit(&self, offset: Option<i64>) -> bool {
        let committed = self.committed.get();
        committed.is_none() || offset == committed || offset.is_some_and(|offset| self.is_doubtful_commit(offset))
    }
}

impl Display for Ledger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}
