//! The stored runs of a share partition, and the patches that change them.
//!
//! A state may have 100,000 deferred records, and an acknowledgement changes few. So only the changed ranges travel.

use super::{RunState, StoredRun, from_steps, to_steps};
use highwater_ids::Offset;
use highwater_proto::metadata::ShareState;
use std::ops::Range;
use std::sync::Arc;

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

    /// Whether Kafka's messages can express the patch.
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

/// The runs in a piece of [`StoredRuns`]. Only the last piece may have fewer.
const PIECE_RUNS: Range<usize> = 32..128;

/// Ascending runs without overlaps. A clone shares their pieces.
///
/// A patch of an ordered group has hundreds of ranges that lie close together. One pass over the pieces that they touch
/// costs far less than a search in a tree for each.
#[derive(Clone, Debug, Default)]
pub struct StoredRuns(Vec<Arc<[StoredRun]>>);

impl PartialEq for StoredRuns {
    fn eq(&self, other: &StoredRuns) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for StoredRuns {}

impl StoredRuns {
    pub fn len(&self) -> usize {
        self.0.iter().map(|piece| piece.len()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &StoredRun> {
        self.0.iter().flat_map(|piece| piece.iter())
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
        let mut merge = Merge { start, added: &patch.runs, pieces: Vec::with_capacity(self.0.len()), open: Vec::new() };
        let mut ranges = &patch.ranges[..];
        for piece in std::mem::take(&mut self.0) {
            let (first, end) = (piece[0].first, piece[piece.len() - 1].offsets().end);
            ranges = &ranges[ranges.partition_point(|range| range.end <= first)..];
            merge.add_below(first);
            let is_touched = first < start || ranges.first().is_some_and(|range| range.start <= end);
            if is_touched || !merge.reuse(&piece) {
                piece.iter().for_each(|run| merge.keep_outside(*run, &mut ranges));
            }
        }
        merge.add_below(ALL_OFFSETS.end);
        merge.close();
        self.0 = merge.pieces;
    }

    pub fn remove(&mut self, offsets: Range<Offset>) {
        self.apply(&Patch { ranges: joined(vec![offsets]), runs: Vec::new() }, Offset::ZERO);
    }

    fn overlapping(&self, offsets: Range<Offset>) -> impl Iterator<Item = &StoredRun> {
        let Range { start, end } = offsets;
        let pieces = &self.0[self.0.partition_point(|piece| piece[piece.len() - 1].last < start)..];
        let runs = pieces.iter().flat_map(move |piece| &piece[piece.partition_point(|run| run.last < start)..]);
        runs.take_while(move |run| start < end && run.first < end)
    }
}

/// The runs of a state while a patch is applied, from the lowest offset on.
struct Merge<'a> {
    start: Offset,
    /// The runs of the patch that are still to come.
    added: &'a [StoredRun],
    pieces: Vec<Arc<[StoredRun]>>,
    /// The runs that follow the pieces.
    open: Vec<StoredRun>,
}

impl Merge<'_> {
    /// Takes over an unchanged piece, unless it has to be joined with its neighbours.
    fn reuse(&mut self, piece: &Arc<[StoredRun]>) -> bool {
        let is_apart = |last: &StoredRun| self.open.len() >= PIECE_RUNS.start && !last.is_continued_by(&piece[0]);
        let is_reused = piece.len() >= PIECE_RUNS.start && self.open.last().is_none_or(is_apart);
        if is_reused {
            self.close();
            self.pieces.push(piece.clone());
        }
        is_reused
    }

    /// Keeps the parts of an old run that lie in none of the `ranges`, and drops the ranges that it has passed.
    fn keep_outside(&mut self, mut run: StoredRun, ranges: &mut &[Range<Offset>]) {
        while let [range, later @ ..] = *ranges
            && range.start <= run.last
        {
            if run.first < range.start {
                self.add_below(run.first);
                self.push(StoredRun { last: range.start + -1, ..run });
            }
            if run.last < range.end {
                return;
            }
            (run.first, *ranges) = (run.first.max(range.end), later);
        }
        self.add_below(run.first);
        self.push(run);
    }

    fn add_below(&mut self, end: Offset) {
        while let [run, later @ ..] = self.added
            && run.first < end
        {
            self.added = later;
            self.push(*run);
        }
    }

    /// Joins the run with its neighbour, or the finished records behind a slow one would take ever more runs.
    fn push(&mut self, run: StoredRun) {
        match self.open.last_mut() {
            _ if run.last < self.start => {}
            Some(before) if before.is_continued_by(&run) => before.last = run.last,
            _ => self.open.push(StoredRun { first: run.first.max(self.start), ..run }),
        }
    }

    /// Divides the open runs evenly into pieces.
    fn close(&mut self) {
        let (runs, count) = (self.open.len(), self.open.len().div_ceil(PIECE_RUNS.end));
        self.pieces.extend((0..count).map(|piece| self.open[piece * runs / count..(piece + 1) * runs / count].into()));
        self.open.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Enough for several pieces.
    const CELLS: i64 = 600;

    /// The state, count and time of each offset from 0 on.
    type Cells = Vec<Option<(RunState, i16, i64)>>;

    fn cells() -> impl Strategy<Value = Cells> {
        let states = prop::sample::select(vec![RunState::Available, RunState::Acquired, RunState::Acknowledged]);
        let times = prop::sample::select(vec![0, 0, 0, 5, 1_800_000_000_000]);
        prop::collection::vec(prop::option::weighted(0.8, (states, 0..2i16, times)), CELLS as usize)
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

    #[test]
    fn a_patch_copies_only_the_pieces_that_it_touches() {
        let cell = |at: i16| Some((RunState::Acquired, at % 2, 0));
        let before = runs_of(&(0..10_000).map(cell).collect());
        let mut after = before.clone();
        after.remove(Offset(5_050)..Offset(5_060));
        let copies = after.0.iter().filter(|piece| !before.0.iter().any(|old| Arc::ptr_eq(old, piece)));
        assert_eq!((after.len(), copies.count()), (9_990, 1));
    }

    #[test]
    fn runs_are_joined_across_pieces() {
        let cell = |at: i16| Some((RunState::Acquired, at % 2, 0));
        let before = runs_of(&(0..300).map(cell).collect());
        for &run in before.iter().skip(1).take(298) {
            let (mut after, runs) = (before.clone(), vec![StoredRun { delivery_count: 1 - run.delivery_count, ..run }]);
            after.apply(&Patch { ranges: vec![run.offsets()], runs }, Offset::ZERO);
            assert_eq!(after.len(), 298, "{run:?}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(100))]
        #[test]
        fn a_patch_replaces_its_ranges_and_nothing_else(
            old in cells(),
            new in cells(),
            ranges in prop::collection::vec((0..CELLS, prop_oneof![0..9i64, 0..200i64]), 0..12),
            start in prop_oneof![0..9i64, 0..CELLS],
        ) {
            let ranges: Vec<_> = ranges.iter().map(|(first, count)| Offset(*first)..Offset(first + count)).collect();
            let patch = runs_of(&new).patch_of(ranges.clone());
            prop_assert_eq!(Patch::decode(&patch.encode()), Some(patch.clone()));
            let mut runs = runs_of(&old);
            runs.apply(&patch, Offset(start));
            let expected = (0..CELLS).map(|at| {
                let cells = if ranges.iter().any(|range| range.contains(&Offset(at))) { &new } else { &old };
                cells[at as usize].filter(|_| at >= start)
            });
            prop_assert!(runs.0.iter().rev().skip(1).all(|piece| piece.len() >= PIECE_RUNS.start));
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
