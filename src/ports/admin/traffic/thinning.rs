//! Bounds a series of samples: all of the last minutes, and one for each slot of time before that.

pub(crate) const HOUR_MS: i64 = 3_600_000;
/// The longest history that callers get with every sample.
pub(crate) const FINE_MS: i64 = 300_000;
/// Samples are kept this much longer, because a history ends a moment ago, and the clocks of nodes differ.
const MARGIN_MS: i64 = 30_000;

/// Returns the end of the slot that holds `at_ms`. A slot holds its end, and not its start.
pub(crate) fn slot_end(at_ms: i64, slot_ms: i64) -> i64 {
    (at_ms.saturating_sub(1).div_euclid(slot_ms) + 1).saturating_mul(slot_ms)
}

/// Keeps the recent samples, the last one of each older slot, and the last one before the hour. Samples of totals
/// therefore still give the exact amount of each slot.
pub(crate) fn thin<T>(samples: &mut Vec<T>, now_ms: i64, slot_ms: i64, time_of: impl Fn(&T) -> i64) {
    let slot = |at_ms: i64| match now_ms.saturating_sub(at_ms) {
        age if age > HOUR_MS + MARGIN_MS => i64::MIN,
        age if age > FINE_MS + MARGIN_MS => slot_end(at_ms, slot_ms),
        _ => i64::MAX,
    };
    let next_slots: Vec<i64> = samples.iter().skip(1).map(|sample| slot(time_of(sample))).collect();
    let mut next_slots = next_slots.into_iter();
    samples.retain(|sample| {
        let own = slot(time_of(sample));
        next_slots.next() != Some(own) || own == i64::MAX
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_of_samples_stays_small_and_keeps_the_end_of_each_slot() {
        let mut samples = Vec::new();
        for at_ms in (1..=86_400).map(|second| second * 1_000) {
            samples.push(at_ms);
            if at_ms % 600_000 == 0 {
                thin(&mut samples, at_ms, 10_000, |at_ms| *at_ms);
            }
        }
        let now_ms = 86_400_000;
        assert!(samples.len() < 700, "{}", samples.len());
        assert!(samples[0] < now_ms - HOUR_MS);
        assert!((0..=360).all(|slot| samples.contains(&(now_ms - slot * 10_000))));
        assert!((0..=300).all(|second| samples.contains(&(now_ms - second * 1_000))));
    }
}
