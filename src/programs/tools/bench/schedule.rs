//! Decides when each batch is due.
//!
//! At a fixed rate the batches are numbered, and each number has its moment, however late earlier batches are. So a
//! stall of the cluster counts in the latency of every batch that it delays, and a backlog takes no memory.

use super::workload::Limits;
use std::time::{Duration, Instant};

/// Above this many batches a second, several are due at the same moment, because each wake-up costs CPU time.
const TICKS_PER_SECOND_MAX: u128 = 5_000;
const NANOS_PER_SECOND: u128 = 1_000_000_000;

pub(crate) struct Schedule {
    begin: Instant,
    end: Option<Instant>,
    pace: Option<Pace>,
    /// The number of batches in the whole run; `u64::MAX` if only the time limits it.
    batches_max: u64,
    /// The number of batches that each connection has taken. Connection `i` of `n` takes `i`, `i + n`, `i + 2n` …
    taken: Vec<u64>,
    taken_total: u64,
}

#[derive(Clone, Copy)]
struct Pace {
    records_per_second: u128,
    batches_per_tick: u128,
    records_per_tick: u128,
}

impl Schedule {
    pub(crate) fn new(begin: Instant, limits: Limits, batch_records: u32, connections: usize) -> Schedule {
        let length = limits.duration.map(|duration| limits.warm_up + duration);
        let batch_records = u128::from(batch_records);
        let pace = limits.rate.map(u128::from).map(|records_per_second| {
            let batches_per_tick = records_per_second.div_ceil(batch_records * TICKS_PER_SECOND_MAX);
            Pace { records_per_second, batches_per_tick, records_per_tick: batches_per_tick * batch_records }
        });
        let by_count = limits.records.map(|records| u128::from(records).div_ceil(batch_records));
        let by_time = pace.zip(length).map(|(pace, length)| {
            (length.as_nanos() * pace.records_per_second).div_ceil(batch_records * NANOS_PER_SECOND)
        });
        let batches_max = by_count.into_iter().chain(by_time).min().map_or(u64::MAX, narrow);
        let end = length.map(|length| begin + length);
        Schedule { begin, end, pace, batches_max, taken: vec![0; connections], taken_total: 0 }
    }

    /// Takes the next batch of a connection, if one is due. Returns the moment at which it was due.
    pub(crate) fn take(&mut self, connection: usize, now: Instant) -> Option<Instant> {
        let due = match self.pace {
            None => (self.taken_total < self.batches_max && self.end.is_none_or(|end| now < end)).then_some(now)?,
            Some(_) => {
                let number = self.taken[connection] * self.taken.len() as u64 + connection as u64;
                self.due_at(number).filter(|due| *due <= now)?
            }
        };
        self.taken[connection] += 1;
        self.taken_total += 1;
        Some(due)
    }

    /// Returns the moment of a batch; `None` at full speed, and behind the last batch.
    pub(crate) fn due_at(&self, number: u64) -> Option<Instant> {
        let pace = self.pace.filter(|_| number < self.batches_max)?;
        let records_before = u128::from(number) / pace.batches_per_tick * pace.records_per_tick;
        let nanos = (records_before * NANOS_PER_SECOND).div_ceil(pace.records_per_second);
        self.begin.checked_add(Duration::from_nanos(narrow(nanos)))
    }

    /// Counts the batches whose moment has come; 0 at full speed.
    pub(crate) fn count_due(&self, now: Instant) -> u64 {
        let Some(pace) = self.pace else { return 0 };
        let nanos = now.saturating_duration_since(self.begin).as_nanos();
        let ticks = nanos * pace.records_per_second / (pace.records_per_tick * NANOS_PER_SECOND) + 1;
        narrow(ticks * pace.batches_per_tick).min(self.batches_max)
    }

    /// Counts the batches that are due and were not taken.
    pub(crate) fn backlog(&self, now: Instant) -> u64 {
        self.count_due(now).saturating_sub(self.taken_total)
    }

    pub(crate) fn taken_total(&self) -> u64 {
        self.taken_total
    }

    /// Whether no further batch will be taken.
    pub(crate) fn is_exhausted(&self, now: Instant) -> bool {
        self.taken_total == self.batches_max || (self.pace.is_none() && self.end.is_some_and(|end| now >= end))
    }
}

fn narrow(number: u128) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::clock;
    use proptest::prelude::*;

    fn one_second_at(rate: u64) -> Limits {
        Limits { rate: Some(rate), duration: Some(Duration::from_secs(1)), ..Limits::default() }
    }

    #[test]
    fn a_late_connection_gets_the_moments_that_it_missed() {
        let begin = clock::now();
        let at = |micros| begin + Duration::from_micros(micros);
        let mut schedule = Schedule::new(begin, one_second_at(2_000), 1, 2);
        assert_eq!(schedule.take(1, at(499)), None);
        let missed: Vec<Instant> = std::iter::from_fn(|| schedule.take(1, at(3_000))).collect();
        assert_eq!(missed, [at(500), at(1_500), at(2_500)]);
        assert_eq!(schedule.backlog(at(3_000)), 4, "those of connection 0");
        assert_eq!(schedule.backlog(at(9_000_000)), 1_997, "nothing is due after the end");
    }

    #[test]
    fn at_full_speed_any_connection_may_take_the_last_batches() {
        let now = clock::now();
        let mut schedule = Schedule::new(now, Limits { records: Some(25), ..Limits::default() }, 10, 6);
        assert_eq!(std::iter::from_fn(|| schedule.take(4, now)).count(), 3);
        assert!(schedule.is_exhausted(now));
    }

    proptest! {
        #[test]
        fn the_count_of_due_batches_agrees_with_their_moments(
            rate in 1u64..10_000_000,
            batch_records in 1u32..600,
            nanos in 0u64..2_000_000_000,
        ) {
            let begin = clock::now();
            let schedule = Schedule::new(begin, one_second_at(rate), batch_records, 1);
            let now = begin + Duration::from_nanos(nanos);
            let count = schedule.count_due(now);
            prop_assert!(schedule.due_at(count - 1).unwrap() <= now);
            prop_assert!(schedule.due_at(count).is_none_or(|next| next > now));
        }
    }
}
