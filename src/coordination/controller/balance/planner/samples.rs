//! Layouts for the planner's tests, made from seeds.

use super::layout::{BrokerFacts, Layout, Mobility, PartitionFacts};

pub(crate) const MIB: u64 = 1 << 20;

/// SplitMix64, so that a seed gives the same layout with every version of every library.
pub(crate) struct Dice(pub u64);

impl Dice {
    pub(crate) fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((mixed ^ (mixed >> 31)) % end as u64) as usize
    }
}

/// Brokers in racks in turn, or without racks if `racks` is 0.
pub(crate) fn brokers(count: usize, racks: usize) -> Layout {
    let rack = |broker| if racks == 0 { broker } else { broker % racks };
    let brokers = (0..count).map(|broker| BrokerFacts { rack: rack(broker), takes_part: true, room_bytes: 1 << 60 });
    Layout { brokers: brokers.collect(), partitions: Vec::new() }
}

/// Adds a topic whose replicas lie in turn on the first `used` brokers.
pub(crate) fn add_topic(
    layout: &mut Layout,
    used: usize,
    partitions: usize,
    factor: usize,
    mut bytes: impl FnMut() -> u64,
) {
    let topic = layout.partitions.last().map_or(0, |last| last.topic + 1);
    for _ in 0..partitions {
        let first = layout.partitions.len();
        let replicas = (first..first + factor).map(|broker| broker % used).collect();
        layout.partitions.push(PartitionFacts { topic, replicas, bytes: bytes(), mobility: Mobility::Free });
    }
}

/// A lopsided layout with racks, drained brokers, pins, resting partitions, and sizes from nothing to gigabytes.
pub(crate) fn wild(seed: u64) -> Layout {
    let mut dice = Dice(seed);
    let count = 1 + dice.below(12);
    let mut layout = brokers(count, dice.below(5));
    layout.brokers.iter_mut().for_each(|broker| broker.takes_part = dice.below(8) > 0);
    for topic in 0..dice.below(12) {
        let used = 1 + dice.below(count);
        let factor = 1 + dice.below(used.min(4));
        let scale = [0, 1, MIB, 50 * MIB][dice.below(4)];
        for _ in 0..1 + dice.below(24) {
            let mut left: Vec<usize> = (0..used).collect();
            let replicas = (0..factor).map(|_| left.remove(dice.below(left.len()))).collect();
            let mobility = [Mobility::Pinned, Mobility::Resting].get(dice.below(10)).copied().unwrap_or(Mobility::Free);
            layout.partitions.push(PartitionFacts { topic, replicas, bytes: scale * dice.below(100) as u64, mobility });
        }
    }
    layout
}
