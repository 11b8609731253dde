//! The unfinished records of a share partition, as runs of neighbours that have the same state.

use super::range_list::{Item, Place, RangeList};
use super::types::DeathCause;
use highwater_ids::Offset;
use std::collections::BTreeSet;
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

const AVAILABLE_TAG: usize = 0;
const HELD_TAG: usize = 1;

impl Item for Run {
    fn offsets(&self) -> &Range<Offset> {
        &self.offsets
    }

    fn offsets_mut(&mut self) -> &mut Range<Offset> {
        &mut self.offsets
    }

    fn tag(&self) -> Option<usize> {
        match self.state {
            State::Available => Some(AVAILABLE_TAG),
            State::Acquired { .. } | State::Archiving(_) => Some(HELD_TAG),
            State::Deferred { .. } | State::Blocked => None,
        }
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

/// Invariants: `counts` is the sum of the runs; the two sets hold the starts of the runs in those states. With them and
/// the tags, no fetch has to pass 100,000 deferred runs.
#[derive(Debug, Default)]
pub(crate) struct Runs {
    list: RangeList<Run>,
    stranded: BTreeSet<(Arc<str>, Offset)>,
    deferred: BTreeSet<(Instant, Offset)>,
    counts: Unfinished,
}

impl Runs {
    pub(crate) fn counts(&self) -> Unfinished {
        self.counts
    }

    pub(crate) fn len(&self) -> usize {
        self.list.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Run> {
        self.list.iter()
    }

    pub(crate) fn at(&self, offset: Offset) -> Option<&Run> {
        self.list.find(offset).map(|(_, run)| run).filter(|run| run.offsets.start <= offset)
    }

    /// Returns the whole runs that have an offset in `offsets`.
    pub(crate) fn overlapping(&self, offsets: Range<Offset>) -> impl Iterator<Item = &Run> {
        let Range { start, end } = offsets;
        self.list.from(start).take_while(move |run| start < end && run.offsets.start < end)
    }

    /// Returns the available runs that have an offset at or after `from`.
    pub(crate) fn available_from(&self, from: Offset) -> impl Iterator<Item = &Run> {
        self.list.tagged(AVAILABLE_TAG, if self.counts.available > 0 { from } else { Offset(i64::MAX) })
    }

    /// Returns the acquired and the archiving runs.
    pub(crate) fn held(&self) -> impl Iterator<Item = &Run> {
        self.list.tagged(HELD_TAG, Offset(i64::MIN))
    }

    /// Returns the member's stranded runs that begin at or after `from`.
    pub(crate) fn stranded<'a>(&'a self, member: &Arc<str>, from: Offset) -> impl Iterator<Item = &'a Run> + use<'a> {
        let own = || self.stranded.range((member.clone(), from)..=(member.clone(), Offset(i64::MAX)));
        let starts = if self.stranded.is_empty() { Default::default() } else { own() };
        starts.filter_map(|(_, start)| self.at(*start))
    }

    pub(crate) fn first_stranded(&self) -> Option<Offset> {
        self.stranded.iter().map(|(_, start)| *start).min()
    }

    /// Returns the deferred run whose wait ends first, and that time.
    pub(crate) fn next_due(&self) -> Option<(Instant, Range<Offset>)> {
        self.deferred.first().and_then(|(until, start)| Some((*until, self.at(*start)?.offsets.clone())))
    }

    /// Adds a run whose offsets are in no other. Only blocked records, and those that one fetch acquired, are joined.
    /// So the halves of a failing run stay apart.
    pub(crate) fn insert(&mut self, run: Run) {
        if matches!(run.state, State::Acquired { .. } | State::Blocked)
            && let Some((place, before)) = self.list.find(run.offsets.start + -1)
            && before.offsets.end == run.offsets.start
            && (&before.state, before.delivery_count) == (&run.state, run.delivery_count)
        {
            *self.counts.of(&run.state) += run.records();
            self.list.set_end(place, run.offsets.end);
        } else {
            self.put(run);
        }
    }

    /// Removes and returns the parts within `offsets` of the runs that `is_wanted` chooses.
    pub(crate) fn take(&mut self, offsets: Range<Offset>, is_wanted: impl Fn(&Run) -> bool) -> Vec<Run> {
        let (mut taken, Range { start: mut next, end }) = (Vec::new(), offsets);
        while next < end
            && let Some((place, found)) = self.list.find(next).filter(|(_, run)| run.offsets.start < end)
        {
            let (from, whole) = (std::mem::replace(&mut next, found.offsets.end), found.offsets.clone());
            if !is_wanted(found) {
                continue;
            }
            let mut run = if whole.start < from {
                let rest = Run { offsets: from..whole.end, ..found.clone() };
                *self.counts.of(&rest.state) -= rest.records();
                self.list.set_end(place, from);
                rest
            } else {
                self.remove(place)
            };
            if end < whole.end {
                self.put(Run { offsets: end..whole.end, ..run.clone() });
                run.offsets.end = end;
            }
            taken.push(run);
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
        *self.counts.of(&run.state) += run.records();
        if let State::Deferred { until } = run.state {
            self.deferred.insert((until, run.offsets.start));
        }
        if let Some(member) = run.stranded_with() {
            self.stranded.insert((member.clone(), run.offsets.start));
        }
        self.list.insert(run);
    }

    fn remove(&mut self, place: Place) -> Run {
        let run = self.list.remove(place);
        *self.counts.of(&run.state) -= run.records();
        if let State::Deferred { until } = run.state {
            self.deferred.remove(&(until, run.offsets.start));
        }
        if let Some(member) = run.stranded_with() {
            self.stranded.remove(&(member.clone(), run.offsets.start));
        }
        run
    }
}
