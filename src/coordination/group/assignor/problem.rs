//! The input and the output of the assignors.

use highwater_ids::TopicId;
use std::collections::{BTreeMap, BTreeSet};

/// Partition numbers by topic, ascending.
pub type Owned = BTreeMap<TopicId, Vec<i32>>;

pub type Topics = BTreeMap<TopicId, TopicShape>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicShape {
    pub partitions: i32,
    /// The racks of each partition's replicas; empty if no broker reports its rack.
    pub racks: Vec<BTreeSet<String>>,
}

/// One member, as an assignor sees it.
#[derive(Clone, Copy, Debug)]
pub struct Subscriber<'a> {
    pub id: &'a str,
    pub instance: Option<&'a str>,
    pub rack: Option<&'a str>,
    /// Topics that do not exist are ignored.
    pub topics: &'a BTreeSet<TopicId>,
    /// The member's last target assignment.
    pub held: &'a Owned,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Assignor {
    /// Gives every member about as many partitions as any other.
    #[default]
    Uniform,
    /// Gives each member a range of neighbouring partitions of every topic. Topics with equally many partitions and the
    /// same subscribers are divided alike, so that partitions that belong together have one owner.
    Range,
}

impl Assignor {
    pub const ALL: [Assignor; 2] = [Assignor::Uniform, Assignor::Range];

    /// Returns the assignor's name in Kafka.
    pub fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    pub(crate) fn named(name: &str) -> Option<Assignor> {
        Assignor::ALL.into_iter().find(|assignor| assignor.name() == name)
    }
}
