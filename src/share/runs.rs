//! The unfinished records of a share partition, as runs of neighbours that have the same state.

use super::types::DeathCause;
use highwater_ids::Offset;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Available,
    Acquired {
        member: Arc<str>,
        until: Instant,
    },
    /// The records wait for their dead letters.
    Archiving(DeathCause),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub offsets: Range<Offset>,
    pub state: State,
    pub delivery_count: i16,
}

impl Run {
    pub(crate) fn records(&self) -> i64 {
        self.offsets.end - self.offsets.start
    }

    pub(crate) fn is_available(&self) -> bool {
        self.state == State::Available
    }

    pub(crate) fn is_held_by(&self, holder: &str) -> bool {
        matches!(&self.state, State::Acquired { member, .. } if **member == *holder)
    }

    pub(crate) fn locked_until(&self) -> Option<Instant> {
        match self.state {
            State::Acquired { until, .. } => Some(until),
            State::Available | State::Archiving(_) => None,
        }
    }
}

/// The number of records in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Unfinished {
    pub available: i64,
    pub acquired: i64,
    pub archiving: i64,
}

impl Unfinished {
    pub(crate) fn total(&self) -> i64 {
        self.available + self.acquired + self.archiving
    }

    fn of(&mut self, state: &State) -> &mut i64 {
        match state {
            State::Available => &mut self.available,
            State::Acquired { .. } => &mut self.acquired,
            State::Archiving(_) => &mut self.archiving,
        }
    }
}

/// Invariants: runs are not empty and do not overlap; `counts` is their sum.
#[derive(Debug, Default)]
pub(crate) struct Runs {
    by_start: BTreeMap<Offset, Run>,
    counts: Unfinished,
}

impl Runs {
    pub(crate) fn counts(&self) -> Unfinished {
        self.counts
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Run> {
        self.by_start.values()
    }

    /// Returns the whole runs that have an offset in `offsets`.
    pub(crate) fn overlapping(&self, offsets: Range<Offset>) -> impl Iterator<Item = &Run> {
        let Range { start, end } = offsets;
        let first = self.by_start.range(..=start).next_back().filter(|(_, run)| run.offsets.end > start);
        let from = first.map_or(start, |(from, _)| *from);
        self.by_start.range(from..).map(|(_, run)| run).take_while(move |run| start < end && run.offsets.start < end)
    }

    /// Adds a run whose offsets are in no other. Only records that one fetch acquired are joined, so that the halves of
    /// a failing run stay apart.
    pub(crate) fn insert(&mut self, run: Run) {
        *self.counts.of(&run.state) += run.records();
        if let Some((_, before)) = self.by_start.range_mut(..run.offsets.start).next_back()
            && before.offsets.end == run.offsets.start
            && run.locked_until().is_some()
            && (&before.state, before.delivery_count) == (&run.state, run.delivery_count)
        {
            before.offsets.end = run.offsets.end;
        } else {
            self.by_start.insert(run.offsets.start, run);
        }
    }

    /// Removes and returns the parts within `offsets` of the runs that `is_wanted` chooses.
    pub(crate) fn take(&mut self, offsets: Range<Offset>, is_wanted: impl Fn(&Run) -> bool) -> Vec<Run> {
        let mut taken: Vec<Run> = self.overlapping(offsets.clone()).filter(|run| is_wanted(run)).cloned().collect();
        for run in &mut taken {
            let whole = run.offsets.clone();
            run.offsets = whole.start.max(offsets.start)..whole.end.min(offsets.end);
            self.by_start.remove(&whole.start);
            for rest in [whole.start..run.offsets.start, run.offsets.end..whole.end] {
                if !rest.is_empty() {
                    self.by_start.insert(rest.start, Run { offsets: rest, ..run.clone() });
                }
            }
            *self.counts.of(&run.state) -= run.records();
        }
        taken
    }
}
