//! Plain data about transactions.

use highwater_ids::{BrokerId, ProducerEpoch, ProducerId};
use std::sync::Arc;

/// A producer id in one epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

impl Producer {
    /// Stands for no producer on the wire.
    pub const NONE: Producer = Producer::new(-1, -1);

    pub const fn new(id: i64, epoch: i16) -> Producer {
        Producer { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
    }
}

/// A partition by its topic's name, as in Kafka's requests and records about transactions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionName {
    pub topic: Arc<str>,
    pub partition: i32,
}

impl PartitionName {
    /// Names several partitions of one topic.
    pub fn all<'a>(topic: &str, partitions: &'a [i32]) -> impl Iterator<Item = PartitionName> + use<'a> {
        let topic: Arc<str> = topic.into();
        partitions.iter().map(move |partition| PartitionName { topic: topic.clone(), partition: *partition })
    }
}

/// Groups neighbouring partitions of one topic, and keeps their order.
pub fn by_topic(partitions: &[PartitionName]) -> impl Iterator<Item = (&str, Vec<i32>)> {
    let topics = partitions.chunk_by(|one, other| one.topic == other.topic);
    topics.map(|names| (&*names[0].topic, names.iter().map(|name| name.partition).collect()))
}

/// The state of a transactional id, with its number in Kafka's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Empty = 0,
    Ongoing = 1,
    PrepareCommit = 2,
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
}

impl State {
    /// In the order of their numbers.
    pub const ALL: [State; 6] = [
        State::Empty,
        State::Ongoing,
        State::PrepareCommit,
        State::PrepareAbort,
        State::CompleteCommit,
        State::CompleteAbort,
    ];

    /// Returns Kafka's name for the state.
    pub fn name(self) -> &'static str {
        match self {
            State::Empty => "Empty",
            State::Ongoing => "Ongoing",
            State::PrepareCommit => "PrepareCommit",
            State::PrepareAbort => "PrepareAbort",
            State::CompleteCommit => "CompleteCommit",
            State::CompleteAbort => "CompleteAbort",
        }
    }

    pub fn named(name: &str) -> Option<State> {
        State::ALL.into_iter().find(|state| state.name() == name)
    }

    /// Whether the transaction is decided, but some of its markers may be missing.
    pub(crate) fn is_completing(self) -> bool {
        matches!(self, State::PrepareCommit | State::PrepareAbort)
    }

    /// Whether the transaction may still be open in a partition.
    pub fn is_unfinished(self) -> bool {
        self == State::Ongoing || self.is_completing()
    }
}

/// A leader's question whether a producer may write to its partitions.
#[derive(Clone, Debug)]
pub struct Verification {
    pub transactional_id: String,
    pub producer: Producer,
    pub partitions: Vec<PartitionName>,
    /// Missing partitions are added to the transaction (KIP-890). Older clients must have added them themselves.
    pub adds: bool,
}

/// A producer's request to end its transaction.
#[derive(Clone, Copy, Debug)]
pub struct End {
    pub producer: Producer,
    pub commits: bool,
    /// The producer takes a new epoch from the answer (KIP-890).
    pub raises_epoch: bool,
    pub connection: ConnectionNumber,
}

/// Counts the connections that this process has accepted.
pub type ConnectionNumber = u64;

/// One transactional id, as operators see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    pub transactional_id: String,
    pub coordinator: BrokerId,
    pub producer: Producer,
    pub state: State,
    pub timeout_ms: i32,
    /// The time at which the latest transaction began; −1 if there was none.
    pub start_ms: i64,
    pub partitions: Vec<PartitionName>,
}

/// Transactional ids of the whole cluster, sorted.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    pub transactions: Vec<Description>,
    /// Coordinators that gave no answer.
    pub unanswered: Vec<BrokerId>,
    /// Every partition of `__transaction_state` was searched.
    pub is_complete: bool,
}

/// The numbers of one broker's coordinator. The last three count from the start of the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub ids: u64,
    pub open: u64,
    pub completing: u64,
    /// The age of the oldest transaction that is open or completing.
    pub oldest_open_ms: u64,
    pub committed: u64,
    /// Includes transactions that timed out.
    pub aborted: u64,
    pub timed_out: u64,
}
