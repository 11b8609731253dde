//! The planner's input and output. Brokers and partitions are named by their positions in the [`Layout`].

/// The brokers, and the present placement of all partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layout {
    pub brokers: Vec<BrokerFacts>,
    pub partitions: Vec<PartitionFacts>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerFacts {
    /// The number of the rack. A broker without a rack has a number of its own.
    pub rack: usize,
    /// False for a broker that is drained or down. Such a broker neither gets nor gives replicas and leaders.
    pub takes_part: bool,
    /// The bytes that a plan may copy to the broker. With 0 it gets no replica, not even an empty one.
    pub room_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionFacts {
    /// The number of the topic.
    pub topic: usize,
    /// The brokers of the replicas, the preferred leader first.
    pub replicas: Vec<usize>,
    /// The size of one replica.
    pub bytes: u64,
    pub mobility: Mobility,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mobility {
    Free,
    /// The partition moved a short while ago. It does not move again only to even out bytes.
    Resting,
    /// The partition keeps its replicas and their order. It still counts in the loads.
    Pinned,
}

/// The difference between two brokers that is left as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tolerance {
    /// A share of the larger load.
    pub percent: u64,
    /// A difference of this many bytes is tolerated, whatever its share.
    pub bytes: u64,
}

impl Tolerance {
    pub(super) fn halved(self) -> Tolerance {
        Tolerance { percent: self.percent / 2, bytes: self.bytes / 2 }
    }

    /// Tells whether two numbers of replicas or leaders are too far apart. A difference of one cannot be evened out.
    pub(super) fn counts_differ(self, high: u64, low: u64) -> bool {
        high.saturating_sub(low) > (high * self.percent / 100).max(1)
    }

    pub(super) fn bytes_differ(self, high: u64, low: u64) -> bool {
        high.saturating_sub(low) > (high / 100 * self.percent).max(self.bytes)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BrokerLoad {
    pub replicas: u64,
    /// Partitions whose preferred leader the broker is.
    pub leaders: u64,
    pub bytes: u64,
}

impl Layout {
    /// Returns the load of each broker.
    pub(crate) fn loads(&self) -> Vec<BrokerLoad> {
        let mut loads = vec![BrokerLoad::default(); self.brokers.len()];
        for partition in &self.partitions {
            for (place, broker) in partition.replicas.iter().enumerate() {
                loads[*broker].replicas += 1;
                loads[*broker].leaders += u64::from(place == 0);
                loads[*broker].bytes += partition.bytes;
            }
        }
        loads
    }

    /// Changes the placement as the moves would.
    pub(crate) fn apply(&mut self, moves: &[Move]) {
        for planned in moves {
            self.partitions[planned.partition].replicas.clone_from(&planned.replicas);
        }
    }
}

/// The new replicas of one partition. A plan has at most one move for each partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub(crate) partition: usize,
    pub(crate) replicas: Vec<usize>,
    pub(crate) reason: Reason,
}

/// The reason for a move. Loads are those at the move's place in the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// The rack of `from` has more replicas of the partition than it needs to.
    Rack {
        from: usize,
        to: usize,
    },
    Replicas(Difference),
    Bytes(Difference),
    /// The replica goes from `from` to `to`, because `from` gets a larger one from `to`.
    Exchange {
        from: usize,
        to: usize,
    },
    Leaders(Difference),
}

/// Two brokers with their loads. The broker `from` has the larger one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Difference {
    pub from: usize,
    pub to: usize,
    pub from_load: u64,
    pub to_load: u64,
}
