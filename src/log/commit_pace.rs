//! Decides when the journal may commit next (decision 7).
//!
//! Usually a commit begins at once. With `highwater.journal.interval.us`, a crowded journal is *paced*: it commits once
//! in each interval, which saves syncs and processor time. Intervals follow the wall clock, so the replicas of a record
//! wait for the same moment.
//!
//! ```text
//! free ── a crowded window ──→ paced ── fewer records than before, or time to compare again ──→ free
//! ```
//!
//! Producers that wait for each answer would send less to a paced journal. So the pacing ends when the rate of records
//! falls, and the next attempt comes later.

use std::time::Duration;

/// The load is judged after each window of this length.
const WINDOW_US: u64 = 250_000;
/// Pacing begins only in windows whose number is a multiple of the stride. So all nodes try it at the same time, and
/// none takes its rate from a window in which another one slowed the producers.
const STRIDE_MIN: u64 = 2;
/// The last of this many windows is always free, to measure the rate again.
const STRIDE_MAX: u64 = 128;
/// A journal that spends less of its time in commits is not crowded: its syncs are cheap.
const BUSY_PERCENT_MIN: u64 = 20;
/// A paced journal must keep this share of the rate of records that it had before.
const RATE_PERCENT_MIN: u64 = 85;

/// One commit of the journal.
#[derive(Clone, Copy, Debug)]
pub struct Commit {
    /// Wall-clock times in microseconds.
    pub began_us: u64,
    pub ended_us: u64,
    /// Number of logs in the commit.
    pub flushes: u64,
    /// Records that became durable on this disk since the commit before, with or without the journal.
    pub records: u64,
}

pub struct CommitPace {
    /// Zero turns the pacing off.
    interval_us: u64,
    window: Window,
    stride: u64,
    pacing: Option<Pacing>,
}

/// The sums of the commits in one window.
#[derive(Clone, Copy, Default)]
struct Window {
    number: u64,
    commits: u64,
    flushes: u64,
    records: u64,
    busy_us: u64,
}

#[derive(Clone, Copy)]
struct Pacing {
    /// Records that each window must have.
    records_min: u64,
    /// Records that earlier windows had beyond that, up to `records_min`. They make up for a stall of the disk.
    credit: u64,
}

impl CommitPace {
    pub fn new(interval_us: u64) -> CommitPace {
        CommitPace { interval_us, window: Window::default(), stride: STRIDE_MIN, pacing: None }
    }

    /// Notes a commit, and returns the pause before the next one. The pause is never longer than the interval.
    pub fn pause_after(&mut self, commit: Commit) -> Duration {
        let number = commit.began_us / WINDOW_US;
        if number != self.window.number {
            self.begin_window(number);
        }
        let took_us = commit.ended_us.saturating_sub(commit.began_us);
        self.window.commits += 1;
        self.window.flushes += commit.flushes;
        self.window.records = self.window.records.saturating_add(commit.records);
        self.window.busy_us += took_us.min(WINDOW_US);
        if self.pacing.is_none() {
            return Duration::ZERO;
        }
        let until_next_interval_us = self.interval_us - commit.began_us % self.interval_us;
        Duration::from_micros(until_next_interval_us.saturating_sub(took_us))
    }

    fn begin_window(&mut self, number: u64) {
        let last = std::mem::replace(&mut self.window, Window { number, ..Window::default() });
        if number != last.number + 1 {
            // The journal was idle, or the clock was set.
            (self.pacing, self.stride) = (None, STRIDE_MIN);
        } else if (number + 1).is_multiple_of(STRIDE_MAX) {
            self.pacing = None;
        } else if let Some(Pacing { records_min, credit }) = self.pacing {
            let credit = credit.saturating_add(last.records).checked_sub(records_min);
            self.pacing = credit.map(|credit| Pacing { records_min, credit: credit.min(records_min) });
            match credit {
                None => self.stride = (self.stride * 2).min(STRIDE_MAX),
                Some(credit) if credit >= records_min => self.stride = STRIDE_MIN,
                Some(_) => {}
            }
        } else if number.is_multiple_of(self.stride) && self.is_crowded(last) {
            self.pacing = Some(Pacing { records_min: last.records.saturating_mul(RATE_PERCENT_MIN) / 100, credit: 0 });
        }
    }

    /// Whether pacing would merge commits that cost much. A single log is merged already by its own flushes.
    fn is_crowded(&self, window: Window) -> bool {
        let fills_intervals = window.flushes * self.interval_us > WINDOW_US * 5 / 4;
        let logs_meet = window.flushes > window.commits + window.commits / 20;
        fills_intervals && logs_meet && window.busy_us * 100 >= WINDOW_US * BUSY_PERCENT_MIN
    }
}

#[cfg(test)]
mod tests;
