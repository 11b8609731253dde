//! Times the acknowledgements of one follower, one record at a time.
//!
//! The events of appends and fetches bring their time along, so this reads no clock and allocates nothing.

use highwater_ids::Offset;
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
    pub delays: Delays,
    /// The usual delay at the last tick that had any.
    pub usual: Option<Duration>,
    pub has_advanced: bool,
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

    /// Counts the wait for the timed append, if the follower has acknowledged only older ones since the last tick. One
    /// that falls ever further behind would otherwise be timed too seldom to count as late.
    pub(super) fn count_wait_so_far(&mut self, now: Instant) {
        if let Some((_, began)) = self.running.filter(|_| self.has_advanced && self.delays == Delays::default()) {
            self.delays = Delays::of(now.saturating_duration_since(began));
        }
    }

    /// Returns the usual delay, or the age of the timed append if that is greater.
    pub(super) fn current(&self, now: Instant) -> Option<Duration> {
        self.usual.max(self.running.map(|(_, began)| now.saturating_duration_since(began)))
    }
}
