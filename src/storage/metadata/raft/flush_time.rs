//! How long the disk takes to make something durable, by recent flushes. Elections are paced by it.

use highwater_platform::clock;
use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// A disk that takes longer than this is stuck. Waiting in proportion to it would only add to the delay.
const FLUSH_MAX: Duration = Duration::from_secs(1);

/// When the last flush ended this long ago, nothing can be waiting for it any more.
const OVER_AFTER: Duration = FLUSH_MAX.saturating_mul(2);

/// The disk's thread writes the time, and elections and timeouts read it.
#[derive(Debug, Default)]
pub(crate) struct FlushTime {
    flushes: Mutex<Flushes>,
}

#[derive(Debug, Default)]
struct Flushes {
    recent: Duration,
    /// When the flush under way began.
    began: Option<Instant>,
    ended: Option<Instant>,
}

/// A recent time rises at once, and falls halfway to each new one.
pub(super) fn recent_after(recent: Duration, took: Duration) -> Duration {
    took.max((recent + took) / 2)
}

impl FlushTime {
    pub(crate) fn measure<T>(&self, flush: impl FnOnce() -> T) -> T {
        self.flushes.lock().begins(clock::now());
        let result = flush();
        self.flushes.lock().ends(clock::now());
        result
    }

    /// Returns the recent flush time, at most a second. A flush under way counts with its time so far.
    pub(crate) fn recent(&self, now: Instant) -> Duration {
        self.flushes.lock().recent(now)
    }

    /// The same, but zero when the last flush ended two seconds ago or earlier.
    pub(crate) fn delay(&self, now: Instant) -> Duration {
        self.flushes.lock().delay(now)
    }
}

impl Flushes {
    fn begins(&mut self, now: Instant) {
        self.began = Some(now);
    }

    fn ends(&mut self, now: Instant) {
        if let Some(began) = self.began.take() {
            let took = now.saturating_duration_since(began);
            self.recent = recent_after(self.recent, took);
            self.ended = Some(now);
        }
    }

    fn recent(&self, now: Instant) -> Duration {
        let under_way = self.began.map_or(Duration::ZERO, |began| now.saturating_duration_since(began));
        self.recent.max(under_way).min(FLUSH_MAX)
    }

    fn delay(&self, now: Instant) -> Duration {
        let is_near = self.began.is_some() || self.ended.is_some_and(|ended| now < ended + OVER_AFTER);
        if is_near { self.recent(now) } else { Duration::ZERO }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_flush_counts_from_its_first_moment_and_is_forgotten_by_halves() {
        let start = clock::now();
        let at = |ms| start + Duration::from_millis(ms);
        let ms = Duration::from_millis;
        let mut flushes = Flushes::default();
        assert_eq!(flushes.recent(at(0)), ms(0));
        flushes.begins(at(10));
        assert_eq!(flushes.recent(at(130)), ms(120), "it is not done, and took this long already");
        flushes.ends(at(170));
        assert_eq!(flushes.recent(at(9_000)), ms(160));
        assert_eq!((flushes.delay(at(2_169)), flushes.delay(at(2_170))), (ms(160), ms(0)));
        for (at_ms, known) in [(10_000, 80), (10_001, 40), (10_002, 20)] {
            flushes.begins(at(at_ms));
            flushes.ends(at(at_ms));
            assert_eq!(flushes.recent(at(at_ms)), ms(known));
        }
        flushes.begins(at(20_000));
        assert_eq!((flushes.recent(at(90_000)), flushes.delay(at(90_000))), (FLUSH_MAX, FLUSH_MAX));
    }
}
