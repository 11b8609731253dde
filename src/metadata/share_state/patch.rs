//! The stored runs of a share partition, and the patches that change them.
//!
//! A state may have 100,000 deferred records, and an acknowledgement changes few. So only the changed ranges travel.

use super::{RunState, StoredRun, from_steps, to_steps};
use highwater_ids::Offset;
use highwater_proto::metadata::ShareState;
use imbl::OrdMap;
use std::ops::Range;

pub const ALL_OFFSETS: Range<Offset> = Offset::ZERO..Offset(i64::MAX);

/// Replaces the runs within some ranges of offsets. Applying it twice is the same as applying it once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Patch {
    /// Ascending, and without overlaps.
    pub ranges: Vec<Range<Offset>>,
    /// Ascending. Each lies within one of the ranges.
    pub runs: Vec<StoredRun>,
}

impl Patch {
    pub fn whole(runs: Vec<StoredRun>) -> Patch {
        Patch { ranges: vec![ALL_OFFSETS], runs }
    }

    pub fn is_whole(&self) -> bool {
        self.ranges == [ALL_OFFSETS]
    }

    /// Whether Kafka's messages and release 0.4 can express the patch.
    pub fn is_plain(&self) -> bool {
        self.is_whole() && self.runs.len() <= super::RUNS_MAX && self.runs.iter().all(StoredRun::is_plain)
    }

    pub fn is_well_formed(&self) -> bool {
        let is_covered = |run: &StoredRun| {
            let range = self.ranges.get(self.ranges.partition_point(|range| range.end <= run.first));
            range.is_some_and(|range| range.start <= run.first && run.last < range.end)
        };
        self.ranges.iter().all(|range| Offset::ZERO <= range.start && !range.is_empty())
            && self.ranges.is_sorted_by(|one, next| one.end <= next.start)
            && self.runs.iter().all(|run| run.first <= run.last && run.delivery_count >= 0 && is_covered(run))
            && self.runs.is_sorted_by(|one, next| one.last < next.first)
    }

    /// Returns a message with the ranges and the runs, and no other field.
    pub fn encode(&self) -> ShareState {
        let (mut runs, mut next, mut time_ms) = (Vec::with_capacity(4 * self.runs.len()), Offset::ZERO, 0i64);
        for run in &self.runs {
            let time = match run.time_ms {
                0 => 0,
                own => own.wrapping_sub(std::mem::replace(&mut time_ms, own)).wrapping_mul(2) | 1,
            };
            let packed = i64::from(run.delivery_count) * 8 + i64::from(run.state.code());
            runs.extend([run.first - next, run.last - run.first, packed, time]);
            next = run.offsets().end;
        }
        let ranges = to_steps(self.ranges.iter().flat_map(|range| [range.start.0, range.end.0]));
        ShareState { ranges, runs, ..ShareState::default() }
    }

    /// Returns `None` unless the message holds a well-formed patch.
    pub fn decode(message: &ShareState) -> Option<Patch> {
        let bounds: Vec<Offset> = from_steps(&message.ranges).map(Offset).collect();
        let ((bounds, []), (numbers, [])) = (bounds.as_chunks(), message.runs.as_chunks()) else { return None };
        let (mut runs, mut next, mut time_ms) = (Vec::with_capacity(numbers.len()), 0i64, 0i64);
        for &[gap, more, packed, time] in numbers {
            let first = next.checked_add(gap)?;
            let last = first.checked_add(more)?;
            (next, time_ms) = (last.checked_add(1)?, time_ms.wrapping_add(time >> 1));
            runs.push(StoredRun {
                first: Offset(first),
                last: Offset(last),
                state: RunState::from_code(i8::try_from(packed % 8).ok()?)?,
                delivery_count: i16::try_from(packed / 8).ok()?,
                time_ms: if time == 0 { 0 } else { time_ms },
            });
        }
        Some(Patch { ranges: bounds.iter().map(|[start, end]| *start..*end).collect(), runs })
            .filter(Patch::is_well_formed)
    }
}

/// Sorts the ranges, and joins those that touch.
pub fn joined(mut ranges: Vec<Range<Offset>>) -> Vec<Range<Offset>> {
    ranges.retain(|range| !range.is_empty());
    ranges.sort_unstable_by_key(|range| range.start);
    ranges.dedup_by(|next, one| {
        let touches = next.start <= one.end;
        if touches {
            one.end = one.end.max(next.end);
        }
        touches
    });
    ranges
}

/// Runs without overlaps, by their first offsets. A clone shares the memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredRuns(OrdMap<Offset, StoredRun>);

impl StoredRuns {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &StoredRun> {
        self.0.values()
    }

    /// Returns the parts of the runs that lie within `offsets`.
    pub fn within(&self, offsets: Range<Offset>) -> impl Iterator<Item = StoredRun> {
        let (first, last) = (offsets.start, offsets.end + -1);
        let clipped =
            move |run: &StoredRun| StoredRun { first: run.first.max(first), last: run.last.min(last), ..*run };
        self.overlapping(offsets).map(clipped)
    }

    /// Returns the patch that gives any state these runs within the `ranges`.
    pub fn patch_of(&self, ranges: Vec<Range<Offset>>) -> Patch {
        let ranges = joined(ranges);
        Patch { runs: ranges.iter().flat_map(|range| self.within(range.clone())).collect(), ranges }
    }

    /// Applies a well-formed patch, and drops the runs below `start`.
    pub fn apply(&mut self, patch: &Patch, start: Offset) {
        patch.ranges.iter().for_each(|range| self.remove(range.clone()));
        patch.runs.iter().for_each(|run| self.insert(*run));
        self.remove(Offset::ZERO..start);
    }

    pub fn remove(&mut self, offsets: Range<Offset>) {
        if offsets == ALL_OFFSETS {
            return self.0.clear();
        }
        for run in Vec::from_iter(self.overlapping(offsets.clone()).copied()) {
            self.0.remove(&run.first);
            let rests = [StoredRun { last: offsets.start + -1, ..run }, StoredRun { first: offsets.end, ..run }];
            self.0.extend(rests.into_iter().filter(|rest| rest.first <= rest.last).map(|rest| (rest.first, rest)));
        }
    }

    /// Joins the run with its neighbours, or the finished records behind a slow one would take ever more runs.
    fn insert(&mut self, mut run: StoredRun) {
        if let Some(after) = self.0.get(&run.offsets().end).copied().filter(|after| run.is_continued_by(after)) {
            self.0.remove(&after.first);
            run.last = after.last;
        }
        if let Some((_, before)) = self.0.get_prev(&run.first).filter(|(_, before)| before.is_continued_by(&run)) {
            run.first = before.first;
        }
        self.0.insert(run.first, run);
    }

    fn overlapping(&self, offsets: Range<Offset>) -> impl Iterator<Item = &StoredRun> {
        let Range { start, end } = offsets;
        let from = self.0.get_prev(&start).filter(|(_, run)| run.last >= start).map_or(start, |(first, _)| *first);
        self.0.range(from..).map(|(_, run)| run).take_while(move |run| start < end && run.first < end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The state, count and time of each offset from 0 on.
    type Cells = Vec<Option<(RunState, i16, i64)>>;

    fn cells() -> impl Strategy<Value = Cells> {
        let states = prop::sample::select(vec![RunState::Available, RunState::Acquired, RunState::Acknowledged]);
        let times = prop::sample::select(vec![0, 0, 0, 5, 1_800_000_000_000]);
        prop::collection::vec(prop::option::weighted(0.8, (states, 0..2i16, times)), 40)
    }

    fn runs_of(cells: &Cells) -> StoredRuns {
        let run = |(at, cell): (i64, &Option<_>)| {
            cell.map(|(state, delivery_count, time_ms)| StoredRun {
                first: Offset(at),
                last: Offset(at),
                state,
                delivery_count,
                time_ms,
            })
        };
        let mut runs = StoredRuns::default();
        runs.apply(&Patch::whole((0..).zip(cells).filter_map(run).collect()), Offset::ZERO);
        runs
    }

    proptest! {
        #[test]
        fn a_patch_replaces_its_ranges_and_nothing_else(
            old in cells(),
            new in cells(),
            ranges in prop::collection::vec((0..40i64, 0..9i64), 0..6),
            start in 0..9i64,
        ) {
            let ranges: Vec<_> = ranges.iter().map(|(first, count)| Offset(*first)..Offset(first + count)).collect();
            let patch = runs_of(&new).patch_of(ranges.clone());
            prop_assert_eq!(Patch::decode(&patch.encode()), Some(patch.clone()));
            let mut runs = runs_of(&old);
            runs.apply(&patch, Offset(start));
            let expected = (0..40).map(|at| {
                let cells = if ranges.iter().any(|range| range.contains(&Offset(at))) { &new } else { &old };
                cells[at as usize].filter(|_| at >= start)
            });
            prop_assert_eq!(runs, runs_of(&expected.collect()));
        }

        #[test]
        fn any_numbers_give_no_patch_or_one_that_applies(
            ranges in prop::collection::vec(prop_oneof![-2..9i64, any::<i64>()], 0..5),
            runs in prop::collection::vec(prop_oneof![4 => -1..5i64, 1 => any::<i64>()], 0..9),
            old in cells(),
        ) {
            if let Some(patch) = Patch::decode(&ShareState { ranges, runs, ..ShareState::default() }) {
                let mut runs = runs_of(&old);
                runs.apply(&patch, Offset::ZERO);
                prop_assert!(runs.iter().is_sorted_by(|one, next| one.last < next.first));
            }
        }
    }
}
