//! The traffic of the last hour, of this node and of the others. Pure.
//!
//! Each process of a node has one series of totals. A series gets a sample only when its totals change, and never
//! changes otherwise. So a copy is brought up to date with the samples after its last one, from any node that has them.
//!
//! The samples of all nodes are added up by their timestamps. A killed node takes at most its last two seconds with it.

use super::counters;
use super::thinning::{FINE_MS, HOUR_MS, slot_end, thin};
use highwater_proto::admin::{CounterSample, CounterSeries, Rates, SeriesPosition, TrafficSample};
use std::collections::BTreeMap;

pub(crate) const FINE_STEP_MS: i64 = 1_000;
const COARSE_STEP_MS: i64 = 10_000;
/// The present load is the mean over this time.
const PRESENT_MS: i64 = 5_000;
/// Series, each with less than 700 samples. Beyond this number, the one that has been quiet longest is dropped.
const SERIES_MAX: usize = 512;
/// Copies are kept longer than they are offered. Otherwise a node whose clock is ahead would fetch and drop them in
/// turn.
const COPY_KEPT_MS: i64 = HOUR_MS + 600_000;

/// A node, and the time at which its series began.
type SeriesId = (i32, i64);

pub(crate) struct History {
    own: SeriesId,
    /// Invariant: the times of a series ascend, and `own` is always there.
    series: BTreeMap<SeriesId, Vec<CounterSample>>,
}

impl History {
    pub(crate) fn new(node: i32, first: CounterSample) -> History {
        let own = (node, first.at_ms);
        History { own, series: BTreeMap::from([(own, vec![first])]) }
    }

    /// Adds this node's totals. Returns whether they have changed.
    pub(crate) fn record(&mut self, sample: CounterSample) -> bool {
        let samples = self.series.entry(self.own).or_default();
        match samples.last() {
            Some(last) if last.at_ms == sample.at_ms => return false,
            Some(last) if CounterSample { at_ms: sample.at_ms, ..last.clone() } == sample => return false,
            // The clock was set back, so a new series begins.
            Some(last) if last.at_ms > sample.at_ms => {
                self.own.1 = sample.at_ms;
                self.series.insert(self.own, vec![sample]);
            }
            _ => samples.push(sample),
        }
        true
    }

    /// Thins out old samples, and drops the series that show nothing of the last hour.
    pub(crate) fn prune(&mut self, now_ms: i64) {
        let own = self.own;
        self.series.retain(|id, samples| *id == own || newest_ms(samples) > now_ms - COPY_KEPT_MS);
        self.series.values_mut().for_each(|samples| thin(samples, now_ms, COARSE_STEP_MS, |sample| sample.at_ms));
    }

    pub(crate) fn positions(&self) -> Vec<SeriesPosition> {
        let position = |((node, started_ms), samples): (&SeriesId, &Vec<CounterSample>)| SeriesPosition {
            node: *node,
            started_ms: *started_ms,
            at_ms: newest_ms(samples),
        };
        self.series.iter().map(position).collect()
    }

    /// Returns the samples that a node with these positions lacks.
    pub(crate) fn after(&self, known: &[SeriesPosition], now_ms: i64) -> Vec<CounterSeries> {
        let known: BTreeMap<SeriesId, i64> = known.iter().map(|at| ((at.node, at.started_ms), at.at_ms)).collect();
        let recent = self.series.iter().filter(|(_, samples)| newest_ms(samples) > now_ms - HOUR_MS);
        let missing = recent.filter_map(|(id, samples)| {
            let first = known.get(id).map_or(0, |at_ms| samples.partition_point(|sample| sample.at_ms <= *at_ms));
            let samples = samples[first..].to_vec();
            (!samples.is_empty()).then_some(CounterSeries { node: id.0, started_ms: id.1, samples })
        });
        missing.collect()
    }

    /// Takes over the samples that another node returned from [`History::after`].
    pub(crate) fn merge(&mut self, received: Vec<CounterSeries>) {
        for series in received.into_iter().filter(|series| (series.node, series.started_ms) != self.own) {
            let samples = self.series.entry((series.node, series.started_ms)).or_default();
            for sample in series.samples {
                if sample.at_ms > newest_ms(samples) {
                    samples.push(sample);
                }
            }
        }
        while self.series.len() > SERIES_MAX {
            let copies = self.series.iter().filter(|(id, _)| **id != self.own);
            let Some((&quietest, _)) = copies.min_by_key(|(_, samples)| newest_ms(samples)) else { break };
            self.series.remove(&quietest);
        }
    }

    /// Returns the load in the seconds up to `end_ms`, of one node or of all.
    pub(crate) fn present(&self, node: Option<i32>, end_ms: i64) -> TrafficSample {
        let first_ms = self.series.keys().map(|(_, started_ms)| *started_ms).min().unwrap_or(end_ms);
        self.between(node, (end_ms - PRESENT_MS).max(first_ms).min(end_ms - FINE_STEP_MS), end_ms)
    }

    /// Returns the step and the cluster's samples for `length_ms` up to `end_ms`.
    pub(crate) fn past(&self, length_ms: i64, end_ms: i64) -> (i64, Vec<TrafficSample>) {
        let step_ms = if length_ms <= FINE_MS { FINE_STEP_MS } else { COARSE_STEP_MS };
        let last_ms = slot_end(end_ms + 1, step_ms) - step_ms;
        let first_ms = self.series.keys().map(|(_, started_ms)| *started_ms).min().unwrap_or(end_ms);
        let steps = (length_ms.min(HOUR_MS) + step_ms - 1) / step_ms;
        let ends = (0..steps).rev().map(|back| last_ms - back * step_ms).filter(|at_ms| *at_ms > first_ms);
        (step_ms, ends.map(|at_ms| self.between(None, at_ms - step_ms, at_ms)).collect())
    }

    fn between(&self, node: Option<i32>, from_ms: i64, to_ms: i64) -> TrafficSample {
        let mut sum = CounterSample::default();
        for (_, samples) in self.series.iter().filter(|(id, _)| node.is_none_or(|node| node == id.0)) {
            // The totals before the first sample are not known, so counting begins there.
            let at = |at_ms| samples.get(samples.partition_point(|sample| sample.at_ms <= at_ms).saturating_sub(1));
            if let (Some(from), Some(to)) = (at(from_ms), at(to_ms)) {
                add_difference(&mut sum, from, to);
            }
        }
        let rate = |count: u64| count as f64 * 1_000.0 / (to_ms - from_ms) as f64;
        TrafficSample {
            at_ms: to_ms,
            rates: Some(Rates {
                bytes_in: rate(sum.bytes_in),
                bytes_out: rate(sum.bytes_out),
                records_in: rate(sum.records_in),
                records_out: rate(sum.records_out),
            }),
            requests: rate(sum.requests),
            errors: rate(sum.errors),
            produce_p50_ms: counters::quantile_ms(&sum.produce_buckets, 0.5),
            produce_p99_ms: counters::quantile_ms(&sum.produce_buckets, 0.99),
        }
    }
}

fn newest_ms(samples: &[CounterSample]) -> i64 {
    samples.last().map_or(i64::MIN, |sample| sample.at_ms)
}

fn add_difference(sum: &mut CounterSample, from: &CounterSample, to: &CounterSample) {
    let add = |sum: &mut u64, from: u64, to: u64| *sum = sum.saturating_add(to.saturating_sub(from));
    add(&mut sum.bytes_in, from.bytes_in, to.bytes_in);
    add(&mut sum.bytes_out, from.bytes_out, to.bytes_out);
    add(&mut sum.records_in, from.records_in, to.records_in);
    add(&mut sum.records_out, from.records_out, to.records_out);
    add(&mut sum.requests, from.requests, to.requests);
    add(&mut sum.errors, from.errors, to.errors);
    sum.produce_buckets.resize(sum.produce_buckets.len().max(to.produce_buckets.len()), 0);
    for (bucket, (sum, to)) in sum.produce_buckets.iter_mut().zip(&to.produce_buckets).enumerate() {
        add(sum, from.produce_buckets.get(bucket).copied().unwrap_or(0), *to);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(second: i64, bytes_in: u64) -> CounterSample {
        CounterSample { at_ms: second * 1_000, bytes_in, ..CounterSample::default() }
    }

    /// Returns a node that takes 100 bytes a second.
    fn busy(node: i32, from: i64, to: i64) -> History {
        let mut history = History::new(node, sample(from, 0));
        (1..=to - from).for_each(|second| assert!(history.record(sample(from + second, second as u64 * 100))));
        history.prune(to * 1_000);
        history
    }

    fn copy(from: &History, to: &mut History, second: i64) {
        to.merge(from.after(&to.positions(), second * 1_000));
    }

    fn bytes_in(history: &History, length_ms: i64, second: i64) -> Vec<f64> {
        history.past(length_ms, second * 1_000).1.iter().map(|sample| sample.rates.unwrap().bytes_in).collect()
    }

    #[test]
    fn a_restarted_node_gets_its_past_back_and_no_sample_counts_twice() {
        let (mut one, two) = (busy(1, 0, 6), busy(2, 0, 3));
        copy(&two, &mut one, 6);
        one.merge(two.after(&[], 6_000));
        let mut restarted = busy(2, 5, 6);
        copy(&one, &mut restarted, 6);
        assert_eq!(bytes_in(&restarted, 60_000, 6), [200.0, 200.0, 200.0, 100.0, 100.0, 200.0]);
        assert!(one.after(&restarted.positions(), 6_000).is_empty());
        assert_eq!(restarted.present(Some(2), 6_000).rates.unwrap().bytes_in, 60.0);
    }

    #[test]
    fn an_hour_has_360_exact_samples_also_in_a_late_copy() {
        let mut late = History::new(2, sample(7_200, 0));
        copy(&busy(1, 0, 7_205), &mut late, 7_205);
        assert_eq!(bytes_in(&late, i64::MAX, 7_205), [100.0; 360]);
        assert_eq!(bytes_in(&late, FINE_MS, 7_205), [100.0; 300]);
        assert!(bytes_in(&late, 0, 7_205).is_empty());
    }

    #[test]
    fn an_idle_node_stores_nothing_and_its_next_traffic_counts_in_its_own_second() {
        let mut history = History::new(1, sample(0, 0));
        assert!((1..10_000).all(|second| !history.record(sample(second, 0))));
        history.prune(10_000_000);
        assert!(history.after(&[], 10_000_000).is_empty());
        history.record(sample(10_000, 7));
        assert_eq!(bytes_in(&history, 3_000, 10_001), [0.0, 7.0, 0.0]);
    }

    #[test]
    fn counting_goes_on_after_the_clock_was_set_back() {
        let mut history = busy(1, 1_000, 1_002);
        history.record(sample(500, 300));
        history.record(sample(501, 400));
        assert_eq!(bytes_in(&history, 60_000, 501), [100.0]);
    }

    #[test]
    fn a_node_that_restarts_all_the_time_cannot_fill_the_memory() {
        let mut history = History::new(1, sample(0, 0));
        (1..600).for_each(|start| history.merge(busy(2, start, start + 1).after(&[], 0)));
        assert_eq!(history.series.len(), SERIES_MAX);
        assert!(history.series.contains_key(&(1, 0)) && history.series.contains_key(&(2, 599_000)));
    }
}
