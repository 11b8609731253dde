//! Slows consumers that catch up from the disk, as far as they make producers wait.
//!
//! The node learns how long `acks=all` takes while no consumer reads from the disk. While one does, the rate of
//! consumers that are behind rises until acknowledgements take longer than that, and then falls by half. So a machine
//! with disk and processor time to spare soon serves them at full speed.

use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// A window of acknowledgements is judged once it has this length and this many of them.
const WINDOW: Duration = Duration::from_millis(100);
const WINDOW_ACKS_MIN: u32 = 20;
/// Consumers are not slowed if no window was filled for this long.
const PRODUCERS_IDLE: Duration = Duration::from_secs(1);
/// Consumers count as catching up for this long after a read from the disk. Read-ahead hides most such reads.
const CATCHING_UP: Duration = Duration::from_secs(10);
/// Acknowledgements may take this many times their usual time.
const TOLERANCE: f64 = 1.3;
const GROWTH_PER_WINDOW: f64 = 1.05;
const SPEEDUP_MAX: f64 = 1000.0;
/// The weight of one window in the usual time.
const LEARNING_RATE: f64 = 0.05;
const PAUSE_MAX: Duration = Duration::from_millis(500);

pub struct CatchUpPace {
    /// The rate that every consumer gets in any case, in bytes a second.
    rate_min: f64,
    state: Mutex<State>,
}

struct State {
    window: Window,
    /// The mean time of an acknowledgement while no consumer catches up, in seconds.
    usual_wait: Option<f64>,
    /// Bytes a second that producers wrote in the last window.
    produce_rate: f64,
    /// Consumers get this many times the lowest rate.
    speedup: f64,
    disk_read_at: Option<Instant>,
}

struct Window {
    begun: Instant,
    acks: u32,
    waited: Duration,
    bytes: usize,
}

impl CatchUpPace {
    pub(crate) fn new(bytes_per_second_min: i64, now: Instant) -> CatchUpPace {
        let state =
            State { window: Window::at(now), usual_wait: None, produce_rate: 0.0, speedup: 1.0, disk_read_at: None };
        CatchUpPace { rate_min: bytes_per_second_min.max(1) as f64, state: Mutex::new(state) }
    }

    /// Notes a consumer's read from the disk.
    pub(crate) fn note_disk_read(&self, now: Instant) {
        self.state.lock().disk_read_at = Some(now);
    }

    /// Notes the end of a produce request that has waited for its replicas.
    pub(crate) fn note_ack(&self, bytes: usize, waited: Duration, now: Instant) {
        let mut state = self.state.lock();
        let window = &mut state.window;
        window.acks += 1;
        window.waited += waited;
        window.bytes += bytes;
        if window.acks >= WINDOW_ACKS_MIN && now - window.begun >= WINDOW {
            state.judge_window(now);
        }
    }

    /// Returns how long an answer of `bytes` to a consumer that is behind must wait.
    pub(crate) fn pause(&self, bytes: usize, now: Instant) -> Option<Duration> {
        let state = self.state.lock();
        let has_producers = state.usual_wait.is_some() && now - state.window.begun < PRODUCERS_IDLE;
        // A consumer is always faster than the producers, or it would never catch up.
        let rate = self.rate_min * state.speedup + 2.0 * state.produce_rate;
        let pause = Duration::from_secs_f64(bytes as f64 / rate).min(PAUSE_MAX);
        // Timers have no finer steps than a millisecond.
        (has_producers && state.is_catching_up(now) && pause.as_millis() > 0).then_some(pause)
    }
}

impl State {
    fn judge_window(&mut self, now: Instant) {
        let Window { begun, acks, waited, bytes } = std::mem::replace(&mut self.window, Window::at(now));
        self.produce_rate = bytes as f64 / (now - begun).as_secs_f64();
        let wait = waited.as_secs_f64() / f64::from(acks);
        let usual = self.usual_wait.unwrap_or(wait);
        if self.is_catching_up(now) {
            let factor = if wait > usual * TOLERANCE { 0.5 } else { GROWTH_PER_WINDOW };
            self.speedup = (self.speedup * factor).clamp(1.0, SPEEDUP_MAX);
        } else {
            self.speedup = 1.0;
        }
        // The time at the lowest rate counts as usual too, because a catch-up may outlast a change of the load.
        if self.speedup <= 1.0 || self.usual_wait.is_none() {
            let weight = if self.is_catching_up(now) { LEARNING_RATE / 10.0 } else { LEARNING_RATE };
            // Neither a single stall nor the load of long ago may count for much.
            let usual = usual.min(wait * 2.0);
            self.usual_wait = Some(usual + (wait.min(usual * 2.0) - usual) * weight);
        }
    }

    fn is_catching_up(&self, now: Instant) -> bool {
        self.disk_read_at.is_some_and(|at| now - at < CATCHING_UP)
    }
}

impl Window {
    fn at(begun: Instant) -> Window {
        Window { begun, acks: 0, waited: Duration::ZERO, bytes: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::clock;

    #[test]
    fn consumers_wait_only_while_they_read_from_the_disk_and_producers_suffer() {
        let mut now = clock::now();
        let pace = CatchUpPace::new(10_000_000, now);
        // Plays a thousand acknowledgements a second, and returns the pause for a megabyte.
        let mut play = |seconds: u32, wait_ms: u64, bytes: usize, reads_disk: bool| {
            for _ in 0..seconds * 1000 {
                now += Duration::from_millis(1);
                if reads_disk {
                    pace.note_disk_read(now);
                }
                pace.note_ack(bytes, Duration::from_millis(wait_ms), now);
            }
            pace.pause(1_000_000, now).map(|pause| pause.as_millis())
        };
        assert_eq!(play(5, 2, 0, false), None, "no consumer reads from the disk");
        assert_eq!(play(1, 9, 0, true), Some(100), "the lowest rate");
        assert_eq!(play(15, 2, 0, true), None, "producers notice nothing");
        assert_eq!(play(2, 9, 20_000, true), Some(20), "the lowest rate, and twice that of the producers");
        assert_eq!(pace.pause(1_000_000, now + PRODUCERS_IDLE), None, "the producers are gone");
    }
}
