//! Judges from the lateness of a timer whether this process keeps pausing, as under a CPU limit or while it swaps.

use crate::canary::report::Canary;
use highwater_metadata::slow_broker::Pauses;
use highwater_platform::clock;
use std::time::{Duration, Instant};

const TIMER: Duration = Duration::from_millis(100);
const WINDOW: Duration = Duration::from_millis(300);
/// The most windows that one pause counts for. So a single pause, however long, is not constant.
const WINDOWS_OF_PAUSE_MAX: u32 = 3;
/// Windows with pauses among the last eight.
const FREQUENT_MIN: u32 = 2;
const CONSTANT_MIN: u32 = 7;

/// Keeps the pauses in the canary's report up to date. Runs until it is dropped.
pub async fn watch(canary: &Canary) {
    let mut judge = PauseJudge::default();
    loop {
        let due = clock::now() + TIMER;
        tokio::time::sleep(TIMER).await;
        let now = clock::now();
        canary.update(|report| {
            if let Some(delay_min) = report.delay_min {
                judge.observe(now.saturating_duration_since(due), delay_min, now);
                report.delays.pauses = judge.pauses();
            }
        });
    }
}

#[derive(Default)]
struct PauseJudge {
    window_start: Option<Instant>,
    /// The sum of the squared pauses in this window, in square seconds.
    squares: f64,
    /// A bit for each of the last windows, set if it had pauses.
    windows: u8,
}

impl PauseJudge {
    /// Notes a timer that has fired `late`. A window counts if its pauses outweigh a steady delay of twice `delay_min`.
    fn observe(&mut self, late: Duration, delay_min: Duration, now: Instant) {
        self.squares += late.as_secs_f64().powi(2);
        let length = now.saturating_duration_since(*self.window_start.get_or_insert(now));
        if length < WINDOW {
            return;
        }
        let has_pauses = std::mem::take(&mut self.squares) / length.as_secs_f64() >= 2.0 * delay_min.as_secs_f64();
        for _ in 0..(length.div_duration_f64(WINDOW) as u32).min(WINDOWS_OF_PAUSE_MAX) {
            self.windows = self.windows << 1 | u8::from(has_pauses);
        }
        self.window_start = Some(now);
    }

    fn pauses(&self) -> Pauses {
        match self.windows.count_ones() {
            CONSTANT_MIN.. => Pauses::Constant,
            FREQUENT_MIN.. => Pauses::Frequent,
            _ => Pauses::Rare,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays a timer of 100 ms for 20 s. Returns the milliseconds at which the result changed.
    fn changes(is_paused: impl Fn(u64) -> bool) -> Vec<(u64, Pauses)> {
        let (mut judge, start, mut at, mut found) = (PauseJudge::default(), clock::now(), 0, Vec::new());
        while at < 20_000 {
            let due = at + 100;
            at = (due..).find(|at| !is_paused(*at)).unwrap();
            let (before, ms) = (judge.pauses(), Duration::from_millis);
            judge.observe(ms(at - due), ms(25), start + ms(at));
            found.extend((judge.pauses() != before).then(|| (at, judge.pauses())));
        }
        found
    }

    #[test]
    fn repeated_pauses_are_constant_within_three_seconds_and_soon_forgotten() {
        let found = changes(|at| at < 10_000 && at % 330 >= 30);
        let kinds = Vec::from_iter(found.iter().map(|(_, pauses)| *pauses));
        assert_eq!(kinds, [Pauses::Frequent, Pauses::Constant, Pauses::Frequent, Pauses::Rare]);
        assert!(found[1].0 <= 3_000 && found[3].0 <= 13_000, "{found:?}");
    }

    #[test]
    fn single_and_short_pauses_are_not_constant() {
        let is_never_constant = |found: Vec<(u64, Pauses)>| found.iter().all(|(_, pauses)| *pauses < Pauses::Constant);
        assert!(is_never_constant(changes(|at| (1_000..15_000).contains(&at))));
        assert!(is_never_constant(changes(|at| at % 3_000 >= 2_000)));
        assert_eq!(changes(|at| at % 330 >= 290), []);
    }
}
