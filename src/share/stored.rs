//! Translates between a machine and the state that the group's coordinator keeps.

use super::machine::Machine;
use super::runs::{Run, Runs, State};
use super::types::{DeathCause, Rules};
use highwater_ids::Offset;
use highwater_metadata::share_state::{RunState, StoredRun};
use std::ops::Range;

/// An offset from `start` on that is in no run is available, and was never delivered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredState {
    pub start: Offset,
    pub runs: Vec<StoredRun>,
}

impl StoredState {
    /// Stores an acquired record as it was before, so that a failover costs it no attempt.
    pub(crate) fn of(machine: &Machine) -> StoredState {
        let mut stored = StoredState { start: machine.start(), runs: Vec::new() };
        let mut next = stored.start;
        for run in machine.runs().iter() {
            stored.push(next..run.offsets.start, RunState::Acknowledged, 0);
            let (state, delivery_count) = match run.state {
                State::Available => (RunState::Available, run.delivery_count),
                State::Acquired { .. } => (RunState::Available, run.delivery_count - 1),
                State::Archiving(_) => (RunState::Archiving, run.delivery_count),
            };
            stored.push(run.offsets.clone(), state, delivery_count);
            next = run.offsets.end;
        }
        stored.push(next..machine.end(), RunState::Acknowledged, 0);
        stored
    }

    pub(crate) fn restore(&self, rules: &Rules) -> Machine {
        let (mut runs, mut next) = (Runs::default(), self.start);
        for &StoredRun { first, last, state, delivery_count } in &self.runs {
            // The start may lie inside a run, and runs must not overlap (KAFKA-19954).
            let offsets = first.max(next)..Offset(last.0.saturating_add(1));
            if offsets.is_empty() {
                continue;
            }
            if next < offsets.start {
                runs.insert(Run { offsets: next..offsets.start, state: State::Available, delivery_count: 0 });
            }
            next = offsets.end;
            let is_exhausted = delivery_count >= rules.delivery_limit;
            let state = match state {
                RunState::Acknowledged | RunState::Archived => continue,
                RunState::Available => State::Available,
                RunState::Archiving if is_exhausted => State::Archiving(DeathCause::DeliveryLimit),
                RunState::Archiving => State::Archiving(DeathCause::Rejected),
            };
            runs.insert(Run { offsets, state, delivery_count });
        }
        Machine::new(runs, next)
    }

    fn push(&mut self, offsets: Range<Offset>, state: RunState, delivery_count: i16) {
        if offsets.is_empty() || (state, delivery_count) == (RunState::Available, 0) {
            return;
        }
        let (first, last) = (offsets.start, Offset(offsets.end.0 - 1));
        match self.runs.last_mut() {
            Some(run) if (run.last + 1, run.state, run.delivery_count) == (first, state, delivery_count) => {
                run.last = last;
            }
            _ => self.runs.push(StoredRun { first, last, state, delivery_count }),
        }
    }
}
