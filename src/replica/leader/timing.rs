//! Times the acknowledgements of each follower, one record at a time.
//!
//! The events of appends and fetches bring their time along, so this reads no clock and allocates nothing.

use super::LeaderState;
use super::isr::{Peers, Progress};
use highwater_ids::{BrokerId, Offset};
use std::time::{Duration, Instant};

/// Delays of acknowledgements. Each counts by its length, because more records arrive during a long one.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Delays {
    seconds: f32,
    weighted_seconds: f32,
}

impl Delays {
    pub(crate) fn of(delay: Duration) -> Delays {
        let seconds = delay.as_secs_f32().max(1e-6);
        Delays { seconds, weighted_seconds: seconds * seconds }
    }

    /// Returns `delay` with the weight of these delays.
    pub(crate) fn with_value(self, delay: Duration) -> Delays {
        Delays { seconds: self.seconds, weighted_seconds: self.seconds * delay.as_secs_f32() }
    }

    pub(crate) fn add(&mut self, other: Delays) {
        self.seconds += other.seconds;
        self.weighted_seconds += other.weighted_seconds;
    }

    /// Returns `None` if nothing was timed.
    pub(crate) fn usual(self) -> Option<Duration> {
        Duration::try_from_secs_f32(self.weighted_seconds / self.seconds).ok()
    }
}

/// The timing of one follower in one partition.
#[derive(Clone, Debug, Default)]
pub(crate) struct AckTimer {
    /// The end of the append that is being timed, and its time.
    running: Option<(Offset, Instant)>,
    /// The delays since the last tick.
    delays: Delays,
    /// The usual delay at the last tick that had any.
    usual: Option<Duration>,
    has_advanced: bool,
}

impl AckTimer {
    pub(super) fn on_append(&mut self, end: Offset, now: Instant) {
        self.running.get_or_insert((end, now));
    }

    /// Called when the follower's end has changed. Returns the delay if that acknowledges the timed append.
    pub(super) fn on_advance(&mut self, end: Offset, now: Instant) -> Option<Duration> {
        self.has_advanced = true;
        let (_, began) = self.running.take_if(|(timed, _)| *timed <= end)?;
        let delay = now.saturating_duration_since(began);
        self.delays.add(Delays::of(delay));
        Some(delay)
    }

    /// Returns the usual delay, or the age of the timed append if that is greater.
    fn current(&self, now: Instant) -> Option<Duration> {
        self.usual.max(self.running.map(|(_, began)| now.saturating_duration_since(began)))
    }
}

/// One follower's part in some appends.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Timings {
    pub own: Delays,
    /// The delays of the fastest other follower in the same partitions.
    pub peers: Delays,
    pub appended_bytes: u64,
    pub is_catching_up: bool,
}

impl Timings {
    pub(crate) fn add(&mut self, other: Timings) {
        self.own.add(other.own);
        self.peers.add(other.peers);
        self.appended_bytes += other.appended_bytes;
        self.is_catching_up |= other.is_catching_up;
    }
}

impl LeaderState {
    /// Hands over each follower's timings since the last call.
    pub(crate) fn take_timings(&mut self, now: Instant, peers: &dyn Peers, mut take: impl FnMut(BrokerId, Timings)) {
        let appended_bytes = std::mem::take(&mut self.untaken_bytes);
        for follower in &mut self.others {
            follower.timer.usual = follower.timer.delays.usual().or(follower.timer.usual);
        }
        // Other followers are late for a known reason: they copy old records, or are throttled.
        let is_compared =
            |p: &Progress| self.is_in_isr(p.broker) || (peers.is_slow(p.broker) && !peers.is_throttled(p.broker));
        for follower in &self.others {
            let mut timings = Timings { appended_bytes, ..Timings::default() };
            if is_compared(follower) {
                let others = self.others.iter().filter(|p| p.broker != follower.broker && is_compared(p));
                if let Some(fastest) = others.filter_map(|p| p.timer.current(now)).min() {
                    (timings.own, timings.peers) = (follower.timer.delays, follower.timer.delays.with_value(fastest));
                }
            } else {
                timings.is_catching_up = follower.timer.has_advanced && !follower.has_left_for_lag;
            }
            if timings != Timings::default() {
                take(follower.broker, timings);
            }
        }
        for follower in &mut self.others {
            (follower.timer.delays, follower.timer.has_advanced) = (Delays::default(), false);
        }
    }
}
