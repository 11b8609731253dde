//! Decides whether a measure keeps growing.
//!
//! The time after the warm-up has three equal parts. A measure grows if its low values in the last part lie above its
//! high values in the first. Quartiles stand for low and high, so neither spikes nor a saw-tooth count as growth.

use std::ops::Range;

/// The fewest samples in each of the two compared parts.
const SAMPLES_MIN: usize = 3;

#[derive(Clone, Copy, Debug)]
pub struct Sample {
    pub at_ms: u32,
    pub value: u64,
}

/// The rise that still counts as steady: an amount, and a part of the early level on top.
#[derive(Clone, Copy, Debug)]
pub struct Tolerance {
    pub amount: u64,
    pub percent: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trend {
    pub early_high: u64,
    pub late_low: u64,
    pub is_growing: bool,
}

/// Judges the samples of this time. Returns `None` if they are too few to tell.
pub fn trend(samples: &[Sample], judged_ms: Range<u32>, tolerance: Tolerance) -> Option<Trend> {
    let third_ms = judged_ms.end.checked_sub(judged_ms.start)? / 3;
    let (_, early_high) = quartiles(samples, judged_ms.start..judged_ms.start + third_ms)?;
    let (late_low, _) = quartiles(samples, judged_ms.end - third_ms..judged_ms.end)?;
    let is_growing = late_low > early_high + tolerance.amount + early_high * tolerance.percent / 100;
    Some(Trend { early_high, late_low, is_growing })
}

fn quartiles(samples: &[Sample], during_ms: Range<u32>) -> Option<(u64, u64)> {
    let mut values: Vec<u64> =
        samples.iter().filter(|one| during_ms.contains(&one.at_ms)).map(|one| one.value).collect();
    values.sort_unstable();
    let count = values.len();
    (count >= SAMPLES_MIN).then(|| (values[count / 4], values[count - 1 - count / 4]))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOLERANCE: Tolerance = Tolerance { amount: 20, percent: 5 };

    fn grows_at(times: impl IntoIterator<Item = u32>, value: impl Fn(u64) -> u64) -> Option<bool> {
        let samples: Vec<_> = times.into_iter().map(|at_ms| Sample { at_ms, value: value(at_ms.into()) }).collect();
        trend(&samples, 300..1_200, TOLERANCE).map(|trend| trend.is_growing)
    }

    fn grows(value: impl Fn(u64) -> u64) -> Option<bool> {
        grows_at(0..1_200, value)
    }

    #[test]
    fn a_plateau_is_steady_after_any_rise_in_the_warm_up() {
        assert_eq!(grows(|at| 10 * at.min(300) + at % 7), Some(false));
        assert_eq!(grows(|at| 2_000 - at), Some(false));
    }

    #[test]
    fn a_saw_tooth_is_steady_in_every_phase() {
        for (period, phase) in [20, 170, 300, 450].into_iter().flat_map(|ms| (0..ms).map(move |phase| (ms, phase))) {
            assert_eq!(grows(|at| 1_000 + 5 * ((at + phase) % period)), Some(false), "{period} {phase}");
        }
    }

    #[test]
    fn a_late_spike_is_steady() {
        assert_eq!(grows(|at| if at > 1_100 { 9_000 } else { 1_000 }), Some(false));
    }

    #[test]
    fn a_slow_leak_grows_also_beneath_a_saw_tooth_and_outliers() {
        assert_eq!(grows(|at| 1_000 + at / 5), Some(true));
        assert_eq!(grows(|at| 1_000 + at / 2 + 4 * (at % 50)), Some(true));
        assert_eq!(grows(|at| [0, 9_000].get(at as usize % 20).copied().unwrap_or(1_000 + at / 5)), Some(true));
    }

    #[test]
    fn a_table_that_doubles_grows() {
        assert_eq!(grows(|at| 1_000 + (3 * at).next_power_of_two()), Some(true));
    }

    #[test]
    fn too_few_samples_are_no_success() {
        assert_eq!(grows_at([], |_| 1), None);
        assert_eq!(grows_at([300, 400, 1_000, 1_100], |_| 1), None);
        assert_eq!(grows_at(0..900, |_| 1), None, "the samples end early");
        assert_eq!(trend(&[], Range { start: 300, end: 100 }, TOLERANCE), None, "the run ends in the warm-up");
    }
}
