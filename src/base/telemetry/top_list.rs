//! Turns the counters of many topics or clients into a few series and a rest, none of which ever falls.
//!
//! Prometheus takes a falling counter for a restart, and shows a spike. So traffic never moves between series. It
//! counts for its own series if that is listed at the scrape which finds it, and otherwise for the rest.

use std::collections::BTreeMap;

/// Traffic loses half of its weight in this time.
const HALF_LIFE_MS: f64 = 120_000.0;
/// A listed series counts this many times, so that equally busy ones do not take turns.
const LISTED_BONUS: f64 = 1.5;

/// The counters of one topic or client, as its source has them now.
pub struct Reading<K, const N: usize> {
    pub key: K,
    /// Changes when the source begins to count at zero again.
    pub serial: u128,
    pub counts: [u64; N],
}

/// Bound: the keys of the last update.
pub struct TopList<K, const N: usize> {
    listed_max: usize,
    /// The weight of one unit of each counter in the ranking.
    weights: [f64; N],
    series: BTreeMap<K, Series<N>>,
    /// All traffic that was found, and the part of it that went to listed series.
    found: [u64; N],
    attributed: [u64; N],
    rest: [u64; N],
    updated_ms: i64,
}

struct Series<const N: usize> {
    serial: u128,
    read: [u64; N],
    /// Kept while the series is not listed, so that it comes back no lower.
    shown: [u64; N],
    weight: f64,
    is_listed: bool,
}

impl<K: Ord, const N: usize> TopList<K, N> {
    pub fn new(listed_max: usize, weights: [f64; N]) -> Self {
        let zero = [0; N];
        TopList {
            listed_max,
            weights,
            series: BTreeMap::new(),
            found: zero,
            attributed: zero,
            rest: zero,
            updated_ms: 0,
        }
    }

    /// Takes the present counters. `totals` may include traffic whose source is gone, which goes to the rest. It must
    /// have been read before the readings.
    pub fn update(&mut self, readings: impl Iterator<Item = Reading<K, N>>, totals: [u64; N], now_ms: i64) {
        let decay = (-(now_ms.saturating_sub(self.updated_ms).max(0) as f64) / HALF_LIFE_MS).exp2();
        self.updated_ms = now_ms;
        let mut before = std::mem::take(&mut self.series);
        let mut ranked = Vec::new();
        for Reading { key, serial, counts } in readings {
            let new = Series { serial, read: [0; N], shown: [0; N], weight: 0.0, is_listed: false };
            let mut series = before.remove(&key).unwrap_or(new);
            let is_reset = series.serial != serial || counts.iter().zip(&series.read).any(|(now, read)| now < read);
            let more: [u64; N] = if is_reset { counts } else { std::array::from_fn(|at| counts[at] - series.read[at]) };
            let weight: f64 = more.iter().zip(self.weights).map(|(more, weight)| *more as f64 * weight).sum();
            (series.serial, series.read, series.weight) = (serial, counts, series.weight * decay + weight);
            ranked.push((key, series, more));
        }
        // The added unit keeps an idle series listed until another one has traffic.
        let rank =
            |series: &Series<N>| if series.is_listed { series.weight * LISTED_BONUS + 1.0 } else { series.weight };
        ranked.sort_by(|a, b| rank(&b.1).total_cmp(&rank(&a.1)));
        for (place, (key, mut series, more)) in ranked.into_iter().enumerate() {
            add(&mut self.found, more);
            series.is_listed = place < self.listed_max;
            if series.is_listed {
                add(&mut series.shown, more);
                add(&mut self.attributed, more);
            }
            self.series.insert(key, series);
        }
        self.rest = std::array::from_fn(|at| self.rest[at].max(self.found[at].max(totals[at]) - self.attributed[at]));
    }

    pub fn listed(&self) -> impl Iterator<Item = (&K, [u64; N])> {
        self.series.iter().filter(|(_, series)| series.is_listed).map(|(key, series)| (key, series.shown))
    }

    pub fn rest(&self) -> [u64; N] {
        self.rest
    }
}

fn add<const N: usize>(sums: &mut [u64; N], more: [u64; N]) {
    sums.iter_mut().zip(more).for_each(|(sum, more)| *sum += more);
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Returns the listed series and the rest after a scrape.
    fn scrape(list: &mut TopList<usize, 1>, counts: &[u64], now_ms: i64) -> (Vec<(usize, u64)>, u64) {
        let readings = counts.iter().enumerate().map(|(key, count)| Reading { key, serial: 0, counts: [*count] });
        list.update(readings, [0], now_ms);
        (list.listed().map(|(key, [count])| (*key, count)).collect(), list.rest()[0])
    }

    #[test]
    fn the_list_follows_recent_traffic_and_a_series_comes_back_where_it_left() {
        let mut list = TopList::new(1, [1.0]);
        assert_eq!(scrape(&mut list, &[1_000, 100], 0), (vec![(0, 1_000)], 100));
        assert_eq!(scrape(&mut list, &[1_000, 1_200], 1), (vec![(0, 1_000)], 1_200), "a little more is not enough");
        assert_eq!(scrape(&mut list, &[1_005, 1_500], 3_600_000), (vec![(1, 300)], 1_205));
        assert_eq!(scrape(&mut list, &[9_005, 1_500], 3_600_001), (vec![(0, 9_000)], 1_205));
    }

    #[test]
    fn a_source_that_begins_again_or_vanishes_loses_nothing() {
        let mut list = TopList::new(1, [1.0]);
        for (serial, count, total) in [(1, 50, 50), (2, 70, 120), (2, 10, 137)] {
            list.update([Reading { key: 0, serial, counts: [count] }].into_iter(), [total], 0);
        }
        assert_eq!((list.listed().next(), list.rest()), (Some((&0, [130])), [7]));
    }

    proptest! {
        #[test]
        fn no_series_falls_and_all_add_up(
            steps in proptest::collection::vec([0u64..999, 0..99, 0..999, 0..9_999], 1..30),
        ) {
            let (mut list, mut counts, mut shown, mut rest) = (TopList::new(2, [1.0]), [0; 4], [0; 4], 0);
            for (minute, step) in (0..).zip(steps) {
                add(&mut counts, step);
                let (listed, new_rest) = scrape(&mut list, &counts, minute * 600_000);
                prop_assert!(listed.len() == 2 && new_rest >= rest);
                rest = new_rest;
                for (key, count) in listed {
                    prop_assert!(count >= shown[key]);
                    shown[key] = count;
                }
                prop_assert_eq!(shown.iter().sum::<u64>() + rest, counts.iter().sum::<u64>());
            }
        }
    }
}
