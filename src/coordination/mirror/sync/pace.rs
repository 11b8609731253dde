//! Measures how fast partitions are copied and how fast the source's grow, for the estimate of the time left.
//!
//! Records come in bursts: a throttle lets a response through now and then, and one partition may fill it. So the pace
//! of the copy is an average over a minute.

use crate::progress::PartitionProgress;
use highwater_ids::{Offset, TopicPartition};
use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

/// The samples of a partition, of which one is taken each second.
const SAMPLES_MAX: usize = 60;
/// Fewer samples give no average.
const SAMPLES_MIN: usize = 4;
/// The samples that show whether the source still grows.
const RECENT_SAMPLES: usize = 6;

/// Bound: the mirror partitions that this broker leads.
#[derive(Debug, Default)]
pub(crate) struct SourcePace(BTreeMap<TopicPartition, VecDeque<Sample>>);

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Instant,
    copied_records: u64,
    source_end: Offset,
}

/// Records a second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Pace {
    /// `None` during the first seconds of a copy.
    pub copied: Option<f64>,
    pub written: f64,
}

impl SourcePace {
    /// Forgets the partitions that are not being copied, so that a pause or an outage does not count as a slow copy.
    pub(crate) fn note(&mut self, progress: &[PartitionProgress], at: Instant) {
        let mut before = std::mem::take(&mut self.0);
        for one in progress.iter().filter(|one| one.is_copying) {
            let Some(source_end) = one.source_end else { continue };
            let mut samples = before.remove(&one.id).unwrap_or_default();
            add(
                &mut samples,
                Sample { at, copied_records: one.copied_records, source_end },
                one.lag_records == Some(0),
            );
            self.0.insert(one.id, samples);
        }
    }

    pub(crate) fn of(&self, id: TopicPartition) -> Pace {
        self.0.get(&id).map(pace).unwrap_or_default()
    }
}

fn add(samples: &mut VecDeque<Sample>, new: Sample, is_in_sync: bool) {
    let is_idle = is_in_sync && samples.front().is_some_and(|first| first.copied_records == new.copied_records);
    // Each leadership counts from zero.
    if is_idle || samples.back().is_some_and(|last| last.copied_records > new.copied_records) {
        *samples = VecDeque::new();
    }
    if samples.len() == SAMPLES_MAX {
        samples.pop_front();
    }
    samples.push_back(new);
}

fn pace(samples: &VecDeque<Sample>) -> Pace {
    let recent = samples.get(samples.len().saturating_sub(RECENT_SAMPLES));
    let (Some(first), Some(recent), Some(last)) = (samples.front(), recent, samples.back()) else {
        return Pace::default();
    };
    let seconds = |since: &Sample| last.at.saturating_duration_since(since.at).as_secs_f64().max(0.001);
    let written = |since: &Sample| (last.source_end - since.source_end).max(0) as f64 / seconds(since);
    let copied = last.copied_records.saturating_sub(first.copied_records) as f64 / seconds(first);
    // A burst at the source that has ended does not delay the copy any further.
    Pace { copied: (samples.len() >= SAMPLES_MIN).then_some(copied), written: written(first).min(written(recent)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::clock;
    use std::time::Duration;

    #[test]
    fn bursts_on_either_side_leave_the_pace_steady() {
        let (mut samples, began) = (VecDeque::new(), clock::now());
        for second in 0..100 {
            let source_end = Offset(if second < 2 { 0 } else { 50_000 });
            let at = began + Duration::from_secs(second);
            add(&mut samples, Sample { at, copied_records: second / 5 * 500, source_end }, false);
            let Pace { copied, written } = pace(&samples);
            let is_steady = copied.is_some_and(|copied| (70.0..=110.0).contains(&copied)) && written == 0.0;
            assert!(second < 10 || is_steady, "{second}: {copied:?}, {written}");
        }
    }
}
