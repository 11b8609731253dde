//! Reasons why a replica should not lead. Brokers report them with their heartbeats, and no node stores them.

use highwater_ids::TopicPartition;
use std::collections::BTreeMap;

/// Ordered from the mildest to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Handicap {
    /// The disk works again, but not for long enough. The replica keeps a leadership, and gets none back.
    Recovering,
    /// The controller has found the broker slow. No broker reports this one.
    Slow,
    SlowDisk,
    Crashing,
    /// The disk is full, or the canary cannot write to it.
    RefusesWrites,
}

impl Handicap {
    /// Completes a sentence about a broker.
    pub fn words(self) -> &'static str {
        match self {
            Handicap::Recovering => "had trouble with its disk a moment ago",
            Handicap::Slow => "is far slower than its peers",
            Handicap::SlowDisk => "has a disk that is far slower than its peers'",
            Handicap::Crashing => "keeps crashing",
            Handicap::RefusesWrites => "has a disk that refuses records",
        }
    }
}

/// The handicaps of one broker's replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Handicaps {
    pub of_all: Option<Handicap>,
    /// The replicas on a disk that is worse than the broker's best one.
    pub of_replicas: BTreeMap<TopicPartition, Handicap>,
}

impl Handicaps {
    pub fn of(&self, replica: TopicPartition) -> Option<Handicap> {
        self.of_all.max(self.of_replicas.get(&replica).copied())
    }

    pub fn worst(&self) -> Option<Handicap> {
        self.of_all.max(self.of_replicas.values().copied().max())
    }
}
