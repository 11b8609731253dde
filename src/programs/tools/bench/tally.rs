//! Counts the records, errors and latencies of the producers or of the consumers.

use super::workload::Limits;
use hdrhistogram::Histogram;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Longer latencies count as this one, a day.
const LATENCY_MICROS_MAX: u64 = 86_400_000_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub requests: u64,
    pub records: u64,
    pub bytes: u64,
}

impl Counts {
    fn add(&mut self, more: Counts) {
        self.requests += more.requests;
        self.records += more.records;
        self.bytes += more.bytes;
    }
}

/// Counts with their latencies, in microseconds.
#[derive(Clone, Debug)]
pub(crate) struct Sample {
    pub counts: Counts,
    latencies: Histogram<u64>,
}

impl Sample {
    fn new() -> Sample {
        let latencies = Histogram::new_with_max(LATENCY_MICROS_MAX, 3).expect("the bounds are valid");
        Sample { counts: Counts::default(), latencies }
    }

    /// Returns the latency that this share of the requests did not exceed; `None` if no request was timed.
    pub(crate) fn latency_ms(&self, quantile: f64) -> Option<f64> {
        (!self.latencies.is_empty()).then(|| self.latencies.value_at_quantile(quantile) as f64 / 1_000.0)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Tally {
    /// The end of the warm-up.
    from: Instant,
    until: Option<Instant>,
    /// The counts between `from` and `until`. The latencies also cover the responses after `until`, so that a stall at
    /// the end of a run is not missed.
    pub measured: Sample,
    /// The counts of the whole run, with its warm-up.
    pub total: Counts,
    /// The errors of the whole run, by their cause.
    pub errors: BTreeMap<String, u64>,
    /// The time of the last success.
    pub last_at: Instant,
    recent: Sample,
}

impl Tally {
    pub(crate) fn new(begin: Instant, limits: Limits) -> Tally {
        let from = begin + limits.warm_up;
        Tally {
            from,
            until: limits.duration.map(|duration| from + duration),
            measured: Sample::new(),
            total: Counts::default(),
            errors: BTreeMap::new(),
            last_at: begin,
            recent: Sample::new(),
        }
    }

    pub(crate) fn count(&mut self, now: Instant, counts: Counts) {
        self.last_at = now;
        self.total.add(counts);
        self.recent.counts.add(counts);
        if now >= self.from && self.until.is_none_or(|until| now < until) {
            self.measured.counts.add(counts);
        }
    }

    pub(crate) fn time(&mut self, due: Instant, now: Instant) {
        let micros = u64::try_from(now.saturating_duration_since(due).as_micros()).unwrap_or(u64::MAX);
        self.recent.latencies.saturating_record(micros);
        if now >= self.from {
            self.measured.latencies.saturating_record(micros);
        }
    }

    pub(crate) fn count_errors(&mut self, cause: &str, count: usize) {
        if count > 0 {
            *self.errors.entry(cause.to_string()).or_default() += count as u64;
        }
    }

    /// Returns the sample since the last call, and the number of errors in the whole run.
    pub(crate) fn take_recent(&mut self) -> (Sample, u64) {
        let recent = self.recent.clone();
        self.recent.counts = Counts::default();
        self.recent.latencies.reset();
        (recent, self.errors.values().sum())
    }

    /// Returns the length of the measurement in a run that ended at `end`.
    pub(crate) fn measured_time(&self, end: Instant) -> Duration {
        self.until.map_or(end, |until| until.min(end)).saturating_duration_since(self.from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::clock;

    #[test]
    fn the_warm_up_is_left_out_and_a_late_response_counts_only_as_latency() {
        let (begin, second) = (clock::now(), Duration::from_secs(1));
        let mut tally = Tally::new(begin, Limits { warm_up: second, duration: Some(second), ..Limits::default() });
        for (due_ms, done_ms) in [(0, 900), (1_500, 1_502), (1_990, 2_490)] {
            let [due, now] = [due_ms, done_ms].map(|ms| begin + Duration::from_millis(ms));
            tally.count(now, Counts { requests: 1, records: 1, bytes: 1 });
            tally.time(due, now);
        }
        assert_eq!((tally.total.records, tally.measured.counts.records), (3, 1));
        assert_eq!([0.5, 1.0].map(|quantile| tally.measured.latency_ms(quantile).unwrap().round()), [2.0, 500.0]);
        assert_eq!(tally.measured_time(begin + 5 * second), second);
    }
}
