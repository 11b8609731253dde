//! Remembers the largest recent size of each partition.
//!
//! Retention and compaction make logs grow and shrink, each at its own times. A balancer that followed the present sizes
//! would move replicas back and forth for ever. The peaks stand still after one cycle.

use highwater_ids::TopicPartition;
use std::collections::HashMap;

/// A peak counts for one to two windows, so that it covers a daily rhythm.
const WINDOW_MS: i64 = 24 * 3_600_000;

/// The bytes of one replica, by partition.
pub(crate) type Sizes = HashMap<TopicPartition, u64>;

/// Bound: the partitions of the last survey.
#[derive(Default)]
pub(crate) struct Peaks {
    window: i64,
    /// The peaks in this window and in the one before.
    by_partition: HashMap<TopicPartition, (u64, u64)>,
}

impl Peaks {
    pub(crate) fn observe(&mut self, sizes: &Sizes, now_ms: i64) {
        let has_turned = std::mem::replace(&mut self.window, now_ms / WINDOW_MS) != self.window;
        self.by_partition.retain(|id, _| sizes.contains_key(id));
        for (id, size) in sizes {
            let peaks = self.by_partition.entry(*id).or_default();
            *peaks = if has_turned { (*size, peaks.0) } else { (peaks.0.max(*size), peaks.1) };
        }
    }

    pub(crate) fn of(&self, id: TopicPartition) -> u64 {
        self.by_partition.get(&id).map_or(0, |peaks| peaks.0.max(peaks.1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::balance::planner::layout::Tolerance;
    use crate::balance::planner::rounds::plan;
    use crate::balance::planner::samples::{Dice, MIB, add_topic, brokers};
    use highwater_ids::TopicId;

    fn id(partition: usize) -> TopicPartition {
        TopicPartition::new(TopicId::default(), i32::try_from(partition).unwrap())
    }

    /// Plans once an hour for five days, while each log grows and is cut in a cycle of its own. Counts the moves after
    /// the first day.
    fn late_moves(seed: u64, follows_peaks: bool) -> usize {
        let (mut dice, mut layout, mut peaks) = (Dice(seed), brokers(4, 0), Peaks::default());
        add_topic(&mut layout, 3, 16, 2, || 0);
        let cycles: Vec<_> = (0..16).map(|_| (2 + dice.below(22), dice.below(24), 1 + dice.below(200))).collect();
        let mut late = 0;
        for hour in 0..120 {
            let size = |(hours, phase, mib): &(usize, usize, usize)| ((hour + phase) % hours * mib) as u64 * MIB;
            let sizes: Sizes = cycles.iter().enumerate().map(|(number, cycle)| (id(number), size(cycle))).collect();
            peaks.observe(&sizes, hour as i64 * 3_600_000);
            for (number, partition) in layout.partitions.iter_mut().enumerate() {
                partition.bytes = if follows_peaks { peaks.of(id(number)) } else { sizes[&id(number)] };
            }
            let moves = plan(&layout, Tolerance { percent: 10, bytes: 64 * MIB });
            layout.apply(&moves);
            late += if hour < 24 { 0 } else { moves.len() };
        }
        late
    }

    #[test]
    fn logs_that_grow_and_shrink_cause_no_oscillation() {
        assert!(late_moves(0, false) > 20, "the present sizes would");
        for seed in 0..20 {
            assert_eq!(late_moves(seed, true), 0, "seed {seed}");
        }
    }

    #[test]
    fn a_peak_is_forgotten_after_two_windows() {
        let mut peaks = Peaks::default();
        let seen = [(0, 900), (1, 5), (2, 5)].map(|(window, size)| {
            peaks.observe(&Sizes::from([(id(0), size)]), window * WINDOW_MS);
            peaks.of(id(0))
        });
        assert_eq!(seen, [900, 900, 5]);
    }
}
