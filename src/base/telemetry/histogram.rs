//! Histograms of durations. All have the same buckets, so they can be added and subtracted.

use highwater_platform::clock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The upper bound of each bucket but the last, in microseconds. A bound belongs to its bucket.
pub const BOUNDS_US: [u64; 17] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
    5_000_000, 10_000_000, 30_000_000,
];
/// The last bucket has no upper bound.
const BUCKETS: usize = BOUNDS_US.len() + 1;

pub struct Histogram {
    counts: [AtomicU64; BUCKETS],
    sum_us: AtomicU64,
}

impl Histogram {
    pub(crate) const fn new() -> Histogram {
        Histogram { counts: [const { AtomicU64::new(0) }; BUCKETS], sum_us: AtomicU64::new(0) }
    }

    pub fn record(&self, duration: Duration) {
        let us = duration.as_secs().saturating_mul(1_000_000).saturating_add(duration.subsec_micros().into());
        // Most durations lie in the first buckets, so this beats a binary search.
        let bucket = BOUNDS_US.iter().position(|bound| us <= *bound).unwrap_or(BUCKETS - 1);
        self.counts[bucket].fetch_add(1, Relaxed);
        if us > 0 {
            self.sum_us.fetch_add(us, Relaxed);
        }
    }

    /// Runs `work`, and records its time.
    pub fn time<T>(&self, work: impl FnOnce() -> T) -> T {
        let begun = clock::now();
        let result = work();
        self.record(clock::now() - begun);
        result
    }

    pub fn read(&self) -> Buckets {
        Buckets { counts: self.counts.each_ref().map(|count| count.load(Relaxed)), sum_us: self.sum_us.load(Relaxed) }
    }
}

impl Default for Histogram {
    fn default() -> Self {
        Histogram::new()
    }
}

/// The values of a histogram since the process started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Buckets {
    /// The durations in each bucket of [`BOUNDS_US`]. A bucket does not include the lower ones.
    pub counts: [u64; BUCKETS],
    pub sum_us: u64,
}

impl Buckets {
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }
}

impl std::iter::Sum for Buckets {
    fn sum<I: Iterator<Item = Buckets>>(parts: I) -> Buckets {
        parts.fold(Buckets::default(), |sum, part| Buckets {
            counts: std::array::from_fn(|bucket| sum.counts[bucket] + part.counts[bucket]),
            sum_us: sum.sum_us.wrapping_add(part.sum_us),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_belongs_to_its_bucket() {
        let histogram = Histogram::new();
        [0, 100, 101, 30_000_001].into_iter().for_each(|us| histogram.record(Duration::from_micros(us)));
        let read = histogram.read();
        assert_eq!((read.counts[0], read.counts[1], read.counts[BUCKETS - 1]), (2, 1, 1));
        assert_eq!((read.count(), read.sum_us), (4, 30_000_202));
        assert_eq!([read, read].into_iter().sum::<Buckets>().count(), 8);
    }
}
