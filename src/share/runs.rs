//! The unfinished records of a share partition, as runs of neighbours that have the same state.

use super::types::DeathCause;
use highwater_ids::Offset;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Available,
    Acquired {
        member: Arc<str>,
        until: Instant,
        session: LockSession,
        is_renewed: bool,
    },
    /// The records wait for their dead letters.
    Archiving(DeathCause),
    /// The records wait for their retry.
    Deferred {
        until: Instant,
    },
    /// The records wait for earlier records of their keys.
    Blocked,
}

/// The state of the share session that delivered a locked record. Clients acknowledge a record only in that session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LockSession {
    Open,
    /// The session is open, and has taken the lock over from a lost one.
    Resumed,
    /// The session is lost, although the partition has kept its leader.
    Broken,
    OfFormerLeader,
    /// The session is lost, and no other can deliver the record again. Its job may still run.
    Expiring,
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

    /// Whether the records wait for a delivery, now or later.
    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self.state, State::Available | State::Deferred { .. } | State::Blocked)
    }

    pub(crate) fn is_held_by(&self, holder: &str) -> bool {
        matches!(&self.state, State::Acquired { member, .. } if **member == *holder)
    }

    pub(crate) fn session(&self) -> Option<LockSession> {
        if let State::Acquired { session, .. } = self.state { Some(session) } else { None }
    }

    /// Returns the member of a *stranded* lock, whose session is lost.
    pub(crate) fn stranded_with(&self) -> Option<&Arc<str>> {
        match &self.state {
            State::Acquired { member, session: LockSession::Broken | LockSession::OfFormerLeader, .. } => Some(member),
            _ => None,
        }
    }

    /// Whether the member renewed the lock at a former leader, and has not done so here. It may have fetched the record
    /// again, but Java's client does that in the background while the job still runs.
    pub(crate) fn needs_renewals(&self) -> bool {
        use LockSession::{OfFormerLeader, Resumed};
        matches!(self.state, State::Acquired { session: OfFormerLeader | Resumed, is_renewed: true, .. })
    }

    /// Returns the deliveries that count against the limit. A change of leader is no failure of the record.
    pub(crate) fn counted_deliveries(&self) -> i16 {
        (self.delivery_count - i16::from(self.session() == Some(LockSession::OfFormerLeader))).max(0)
    }

    pub(crate) fn locked_until(&self) -> Option<Instant> {
        if let State::Acquired { until, .. } = self.state { Some(until) } else { None }
    }
}

/// The number of records in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Unfinished {
    pub available: i64,
    pub acquired: i64,
    pub archiving: i64,
    pub deferred: i64,
    pub blocked: i64,
}

impl Unfinished {
    pub(crate) fn total(&self) -> i64 {
        self.held() + self.waiting()
    }

    /// Counts the records that a member or a dead letter has to finish.
    pub(crate) fn held(&self) -> i64 {
        self.acquired + self.archiving
    }

    pub(crate) fn waiting(&self) -> i64 {
        self.available + self.deferred + self.blocked
    }

    fn of(&mut self, state: &State) -> &mut i64 {
        match state {
            State::Available => &mut self.available,
            State::Acquired { .. } => &mut self.acquired,
            State::Archiving(_) => &mut self.archiving,
            State::Deferred { .. } => &mut self.deferred,
            State::Blocked => &mut self.blocked,
        }
    }
}

/// Invariants: runs are not empty and do not overlap; `counts` is their sum; the four sets hold the starts of the runs
/// in those states, so that no fetch has to pass 100,000 deferred runs.
#[derive(Debug, Default)]
pub(crate) struct Runs {
    by_start: BTreeMap<Offset, Run>,
    available: BTreeSet<Offset>,
    held: BTreeSet<Offset>,
    stranded: BTreeSet<(Arc<str>, Offset)>,
    deferred: BTreeSet<(Instant, Offset)>,
    counts: Unfinished,
}

impl Runs {
    pub(crate) fn counts(&self) -> Unfinished {
        self.counts
    }

    pub(crate) fn len(&self) -> usize {
        self.by_start.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Run> {
        self.by_start.values()
    }

    pub(crate) fn at(&self, offset: Offset) -> Option<&Run> {
        self.by_start.range(..=offset).next_back().map(|(_, run)| run).filter(|run| run.offsets.end > offset)
    }

    /// Returns the whole runs that have an offset in `offsets`.
    pub(crate) fn overlapping(&self, offsets: Range<Offset>) -> impl Iterator<Item = &Run> {
        let Range { start, end } = offsets;
        let from = self.at(start).map_or(start, |run| run.offsets.start);
        self.by_start.range(from..).map(|(_, run)| run).take_while(move |run| start < end && run.offsets.start < end)
    }

    /// Returns the available runs that have an offset at or after `from`.
    pub(crate) fn available_from(&self, from: Offset) -> impl Iterator<Item = &Run> {
        let first = self.available.range(..=from).next_back().unwrap_or(&from);
        self.available.range(first..).map(|start| &self.by_start[start]).filter(move |run| run.offsets.end > from)
    }

    /// Returns the acquired and the archiving runs.
    pub(crate) fn held(&self) -> impl Iterator<Item = &Run> {
        self.held.iter().map(|start| &self.by_start[start])
    }

    /// Returns the member's stranded runs that begin at or after `from`.
    pub(crate) fn stranded<'a>(&'a self, member: &Arc<str>, from: Offset) -> impl Iterator<Item = &'a Run> + use<'a> {
        let starts = self.stranded.range((member.clone(), from)..=(member.clone(), Offset(i64::MAX)));
        starts.map(|(_, start)| &self.by_start[start])
    }

    pub(crate) fn first_stranded(&self) -> Option<Offset> {
        self.stranded.iter().map(|(_, start)| *start).min()
    }

    /// Returns the deferred run whose wait ends first, and that time.
    pub(crate) fn next_due(&self) -> Option<(Instant, Range<Offset>)> {
        self.deferred.first().map(|(until, start)| (*until, self.by_start[start].offsets.clone()))
    }

    /// Adds a run whose offsets are in no other. Only blocked records, and those that one fetch acquired, are joined.
    /// So the halves of a failing run stay apart.
    pub(crate) fn insert(&mut self, run: Run) {
        if let Some((_, before)) = self.by_start.range_mut(..run.offsets.start).next_back()
            && before.offsets.end == run.offsets.start
            && matches!(run.state, State::Acquired { .. } | State::Blocked)
            && (&before.state, before.delivery_count) == (&run.state, run.delivery_count)
        {
            *self.counts.of(&run.state) += run.records();
            before.offsets.end = run.offsets.end;
        } else {
            self.put(run);
        }
    }

    /// Removes and returns the parts within `offsets` of the runs that `is_wanted` chooses.
    pub(crate) fn take(&mut self, offsets: Range<Offset>, is_wanted: impl Fn(&Run) -> bool) -> Vec<Run> {
        let mut taken: Vec<Run> = self.overlapping(offsets.clone()).filter(|run| is_wanted(run)).cloned().collect();
        for run in &mut taken {
            self.remove(run);
            let whole = run.offsets.clone();
            run.offsets = whole.start.max(offsets.start)..whole.end.min(offsets.end);
            for rest in [whole.start..run.offsets.start, run.offsets.end..whole.end] {
                if !rest.is_empty() {
                    self.put(Run { offsets: rest, ..run.clone() });
                }
            }
        }
        taken
    }

    /// Gives the records within `offsets` that `is_wanted` chooses another state.
    pub(crate) fn change(&mut self, offsets: Range<Offset>, is_wanted: impl Fn(&Run) -> bool, state: &State) {
        for run in self.take(offsets, is_wanted) {
            self.insert(Run { state: state.clone(), ..run });
        }
    }

    fn put(&mut self, run: Run) {
        let start = run.offsets.start;
        *self.counts.of(&run.state) += run.records();
        match run.state {
            State::Available => self.available.insert(start),
            State::Acquired { .. } | State::Archiving(_) => self.held.insert(start),
            State::Deferred { until } => self.deferred.insert((until, start)),
            State::Blocked => true,
        };
        self.stranded.extend(run.stranded_with().map(|member| (member.clone(), start)));
        self.by_start.insert(start, run);
    }

    fn remove(&mut self, run: &Run) {
        let start = run.offsets.start;
        *self.counts.of(&run.state) -= run.records();
        match run.state {
            State::Available => self.available.remove(&start),
            State::Acquired { .. } | State::Archiving(_) => self.held.remove(&start),
            State::Deferred { until } => self.deferred.remove(&(until, start)),
            State::Blocked => true,
        };
        if let Some(member) = run.stranded_with() {
            self.stranded.remove(&(member.clone(), start));
        }
        self.by_start.remove(&start);
    }
}
