//! The topics of a run. They have three replicas, two of which must be in sync.

use crate::admin::NewTopic;
use crate::history::{Place, PlaceName};
use rdkafka::TopicPartitionList;
use rdkafka::topic_partition_list::Offset;
use std::collections::BTreeMap;
use std::time::Duration;

const PAGE_CACHE: (&str, &str) = ("highwater.durability", "page-cache");

/// The topics of the plain workload.
pub const TOPICS: [NewTopic; 3] = [
    NewTopic {
        name: "sync",
        partitions: 4,
        configs: &[("min.insync.replicas", "2"), ("highwater.durability", "sync")],
    },
    NewTopic { name: "cache", partitions: 2, configs: &[("min.insync.replicas", "2"), PAGE_CACHE] },
    // This topic rolls a segment every few seconds.
    NewTopic { name: "rolls", partitions: 2, configs: &[("min.insync.replicas", "2"), ("segment.bytes", "65536")] },
];

/// Tombstones may go sooner than most faults end, so that an absent replica could miss them.
pub const DELETE_RETENTION: Duration = Duration::from_secs(1);
const COMPACTED: &[(&str, &str)] = &[
    ("min.insync.replicas", "2"),
    ("cleanup.policy", "compact"),
    ("segment.bytes", "16384"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("max.compaction.lag.ms", "3000"),
    ("delete.retention.ms", "1000"),
];

pub const TABLE: NewTopic = NewTopic { name: "table", partitions: 2, configs: COMPACTED };
pub const TXN: NewTopic =
    NewTopic { name: "txn", partitions: 3, configs: &[("min.insync.replicas", "2"), ("segment.bytes", "65536")] };
pub const TXN_TABLE: NewTopic = NewTopic { name: "txn-table", partitions: 1, configs: COMPACTED };

pub const QUEUE: NewTopic =
    NewTopic { name: "queue", partitions: 3, configs: &[("min.insync.replicas", "2"), ("segment.bytes", "65536")] };
pub const DEAD_LETTERS: NewTopic = NewTopic {
    name: "dlq.queue",
    partitions: 2,
    configs: &[("min.insync.replicas", "2"), ("errors.deadletterqueue.group.enable", "true")],
};

pub fn is_compacted(topic: &str) -> bool {
    [TABLE.name, TXN_TABLE.name].contains(&topic)
}

/// A set of clients with their topics. The places of a run are numbered in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Workload {
    Plain,
    Table,
    Transactions,
    Queue,
}

impl Workload {
    pub fn name(self) -> &'static str {
        match self {
            Workload::Plain => "plain",
            Workload::Table => "table",
            Workload::Transactions => "transactions",
            Workload::Queue => "queue",
        }
    }

    fn topics(self) -> &'static [NewTopic] {
        match self {
            Workload::Plain => &TOPICS,
            Workload::Table => &[TABLE],
            Workload::Transactions => &[TXN, TXN_TABLE],
            Workload::Queue => &[QUEUE, DEAD_LETTERS],
        }
    }

    /// Returns the brokers' configs for this workload. With small segments the internal topics are compacted too.
    pub fn broker_configs(self) -> &'static [(&'static str, &'static str)] {
        const COMPACT_SOON: (&str, &str) = ("log.cleaner.backoff.ms", "300");
        const SMALL_OFFSETS: (&str, &str) = ("offsets.topic.segment.bytes", "65536");
        match self {
            Workload::Plain => &[],
            Workload::Table => &[COMPACT_SOON, SMALL_OFFSETS],
            Workload::Queue => &[COMPACT_SOON, SMALL_OFFSETS, ("group.share.min.record.lock.duration.ms", "1000")],
            Workload::Transactions => &[
                COMPACT_SOON,
                SMALL_OFFSETS,
                ("transaction.state.log.num.partitions", "4"),
                ("transaction.state.log.segment.bytes", "65536"),
                ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "500"),
            ],
        }
    }
}

fn places(topics: &[NewTopic]) -> Vec<PlaceName> {
    topics
        .iter()
        .flat_map(|topic| {
            let page_cache = topic.configs.contains(&PAGE_CACHE);
            (0..topic.partitions).map(move |partition| PlaceName { topic: topic.name.into(), partition, page_cache })
        })
        .collect()
}

/// The places of a run, which can be found by a message's topic and partition.
#[derive(Clone, Debug)]
pub struct Places {
    pub topics: Vec<NewTopic>,
    pub names: Vec<PlaceName>,
    numbers: BTreeMap<(String, i32), Place>,
}

impl Places {
    pub fn of(workloads: &[Workload]) -> Places {
        let topics: Vec<NewTopic> = workloads.iter().flat_map(|workload| workload.topics()).cloned().collect();
        let names = places(&topics);
        let numbers = (0..).zip(&names).map(|(number, name)| ((name.topic.clone(), name.partition), number)).collect();
        Places { topics, names, numbers }
    }

    pub fn number(&self, topic: &str, partition: i32) -> Option<Place> {
        self.numbers.get(&(topic.to_string(), partition)).copied()
    }

    pub fn count(&self) -> Place {
        Place::try_from(self.names.len()).expect("a few places")
    }

    pub fn of_topic(&self, topic: &str) -> Vec<Place> {
        (0..).zip(&self.names).filter(|(_, name)| name.topic == topic).map(|(place, _)| place).collect()
    }

    pub fn at_beginning(&self) -> TopicPartitionList {
        self.list(|_| true)
    }

    pub fn topic_at_beginning(&self, topic: &str) -> TopicPartitionList {
        self.list(|name| name.topic == topic)
    }

    fn list(&self, is_wanted: impl Fn(&&PlaceName) -> bool) -> TopicPartitionList {
        let mut list = TopicPartitionList::new();
        for name in self.names.iter().filter(is_wanted) {
            list.add_partition_offset(&name.topic, name.partition, Offset::Beginning).expect("beginning is an offset");
        }
        list
    }
}
