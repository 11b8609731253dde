//! The placement while it is being planned, with the indexes that the goals search.

use super::layout::{BrokerLoad, Difference, Layout, Mobility, Move, Reason, Tolerance};
use std::collections::{BTreeSet, HashMap};

/// A replica in a broker's index: its bytes, a scattered number, and its partition. The scattered number mixes the
/// topics among replicas of one size.
type Entry = (u64, u32, usize);

pub(crate) struct Draft<'a> {
    pub layout: &'a Layout,
    pub tolerance: Tolerance,
    /// The replicas of each partition after the steps so far.
    pub replicas: Vec<Vec<usize>>,
    pub loads: Vec<BrokerLoad>,
    /// The brokers that take part.
    pub brokers: Vec<usize>,
    room_bytes: Vec<u64>,
    /// The replicas on each broker that may move.
    movable: Vec<BTreeSet<Entry>>,
    /// The same replicas before the first step, for access by position.
    movable_at_first: Vec<Vec<Entry>>,
    /// For each broker: its number of replicas by topic.
    by_topic: Vec<HashMap<usize, i64>>,
    /// The reason for the first step of each partition.
    reasons: Vec<Option<Reason>>,
    /// The partitions with a reason, in the order of their first steps.
    changed: Vec<usize>,
}

impl<'a> Draft<'a> {
    pub(crate) fn new(layout: &'a Layout, tolerance: Tolerance) -> Draft<'a> {
        let mut movable = vec![Vec::new(); layout.brokers.len()];
        let mut by_topic = vec![HashMap::new(); layout.brokers.len()];
        for (number, partition) in layout.partitions.iter().enumerate() {
            for broker in &partition.replicas {
                *by_topic[*broker].entry(partition.topic).or_default() += 1;
                if partition.mobility != Mobility::Pinned {
                    movable[*broker].push(entry(layout, number));
                }
            }
        }
        Draft {
            layout,
            tolerance,
            replicas: layout.partitions.iter().map(|partition| partition.replicas.clone()).collect(),
            loads: layout.loads(),
            brokers: (0..layout.brokers.len()).filter(|broker| layout.brokers[*broker].takes_part).collect(),
            room_bytes: layout.brokers.iter().map(|broker| broker.room_bytes).collect(),
            movable: movable.iter().map(|entries| entries.iter().copied().collect()).collect(),
            movable_at_first: movable,
            by_topic,
            reasons: vec![None; layout.partitions.len()],
            changed: Vec::new(),
        }
    }

    pub(crate) fn rack(&self, broker: usize) -> usize {
        self.layout.brokers[broker].rack
    }

    pub(crate) fn bytes(&self, partition: usize) -> u64 {
        self.layout.partitions[partition].bytes
    }

    pub(crate) fn room_bytes(&self, broker: usize) -> u64 {
        self.room_bytes[broker]
    }

    pub(crate) fn is_changed(&self, partition: usize) -> bool {
        self.reasons[partition].is_some()
    }

    pub(crate) fn replicas_in_rack(&self, partition: usize, rack: usize) -> usize {
        self.replicas[partition].iter().filter(|broker| self.rack(**broker) == rack).count()
    }

    /// Tells whether the partition stays as well spread over racks if its replica on `from` goes to `rack`.
    pub(crate) fn keeps_spread(&self, partition: usize, from: usize, rack: usize) -> bool {
        let own = self.rack(from);
        own == rack || self.replicas_in_rack(partition, rack) < self.replicas_in_rack(partition, own)
    }

    pub(crate) fn may_move(&self, partition: usize, from: usize, to: usize) -> bool {
        self.bytes(partition) < self.room_bytes[to]
            && !self.replicas[partition].contains(&to)
            && self.keeps_spread(partition, from, self.rack(to))
    }

    /// Returns how many more replicas of the partition's topic `from` has than `to`.
    pub(crate) fn topic_surplus(&self, partition: usize, from: usize, to: usize) -> i64 {
        let topic = self.layout.partitions[partition].topic;
        let count = |broker: usize| self.by_topic[broker].get(&topic).copied().unwrap_or(0);
        count(from) - count(to)
    }

    /// Returns the movable partitions on a broker with at least `bytes`, the smallest first.
    pub(crate) fn at_least(&self, broker: usize, bytes: u64) -> impl Iterator<Item = usize> + '_ {
        self.movable[broker].range((bytes, 0, 0)..).map(|entry| entry.2)
    }

    /// Returns the movable partitions on a broker with less than `bytes`, the largest first.
    pub(crate) fn below(&self, broker: usize, bytes: u64) -> impl Iterator<Item = usize> + '_ {
        self.movable[broker].range(..(bytes, 0, 0)).rev().map(|entry| entry.2)
    }

    /// Draws up to `count` movable partitions of any size from a broker. Each step on the broker changes the draw.
    pub(crate) fn sample(&self, broker: usize, count: usize) -> impl Iterator<Item = usize> + '_ {
        let entries = &self.movable_at_first[broker];
        let first = self.loads[broker].replicas as usize * count;
        let drawn = (first..first + count.min(entries.len())).map(|draw| scatter(draw) as usize % entries.len());
        drawn.map(|at| entries[at].2).filter(move |partition| self.replicas[*partition].contains(&broker))
    }

    pub(crate) fn difference(&self, from: usize, to: usize, load: fn(&BrokerLoad) -> u64) -> Difference {
        Difference { from, to, from_load: load(&self.loads[from]), to_load: load(&self.loads[to]) }
    }

    /// Moves one replica, which keeps its place in the partition's order. `from` gains no room by it, because its space
    /// is free only once the copy is complete.
    pub(crate) fn move_replica(&mut self, partition: usize, from: usize, to: usize, reason: Reason) {
        let place = self.replicas[partition].iter().position(|broker| *broker == from).expect("a replica of `from`");
        self.replicas[partition][place] = to;
        let (bytes, leads) = (self.bytes(partition), u64::from(place == 0));
        let load = &mut self.loads[from];
        (load.replicas, load.leaders, load.bytes) = (load.replicas - 1, load.leaders - leads, load.bytes - bytes);
        let load = &mut self.loads[to];
        (load.replicas, load.leaders, load.bytes) = (load.replicas + 1, load.leaders + leads, load.bytes + bytes);
        // A replica that only passes through a broker during the planning is never copied there.
        let original = &self.layout.partitions[partition].replicas;
        self.room_bytes[from] += if original.contains(&from) { 0 } else { bytes };
        self.room_bytes[to] -= if original.contains(&to) { 0 } else { bytes };
        let entry = entry(self.layout, partition);
        self.movable[from].remove(&entry);
        self.movable[to].insert(entry);
        let topic = self.layout.partitions[partition].topic;
        *self.by_topic[from].entry(topic).or_default() -= 1;
        *self.by_topic[to].entry(topic).or_default() += 1;
        self.note_reason(partition, reason);
    }

    /// Returns the followers that may become the partition's preferred leader.
    pub(crate) fn possible_leaders(&self, partition: usize) -> impl Iterator<Item = usize> + '_ {
        let replicas = &self.replicas[partition];
        let takes_part = |broker: &usize| self.layout.brokers[*broker].takes_part;
        let is_pinned = self.layout.partitions[partition].mobility == Mobility::Pinned;
        let may_change = !is_pinned && replicas.first().is_some_and(takes_part);
        replicas.iter().skip(1).copied().filter(move |broker| may_change && takes_part(broker))
    }

    /// Makes the replica on `to` the preferred leader, in order to narrow `difference`.
    pub(crate) fn prefer(&mut self, partition: usize, to: usize, difference: Difference) {
        let from = self.replicas[partition][0];
        let place = self.replicas[partition].iter().position(|broker| *broker == to).expect("a replica of `to`");
        self.note_reason(partition, Reason::Leaders(difference));
        self.replicas[partition].swap(0, place);
        self.loads[from].leaders -= 1;
        self.loads[to].leaders += 1;
    }

    fn note_reason(&mut self, partition: usize, reason: Reason) {
        if self.reasons[partition].is_none() {
            self.reasons[partition] = Some(reason);
            self.changed.push(partition);
        }
    }

    /// Returns one move for each partition that ends with other brokers or another preferred leader.
    pub(crate) fn into_moves(mut self) -> Vec<Move> {
        let to_move = |partition: &usize| {
            let (before, after) = (&self.layout.partitions[*partition].replicas, &mut self.replicas[*partition]);
            let differs = before.first() != after.first() || after.iter().any(|broker| !before.contains(broker));
            let reason = self.reasons[*partition].filter(|_| differs)?;
            Some(Move { partition: *partition, replicas: std::mem::take(after), reason })
        };
        self.changed.iter().filter_map(to_move).collect()
    }
}

fn entry(layout: &Layout, partition: usize) -> Entry {
    (layout.partitions[partition].bytes, scatter(partition), partition)
}

/// Spreads consecutive numbers evenly, by Fibonacci hashing.
fn scatter(number: usize) -> u32 {
    ((number as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) as u32
}
