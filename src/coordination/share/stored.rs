//! Translates between a machine and the state that the group's coordinator keeps.

use super::machine::Machine;
use super::runs::{LockSession, Run, Runs, State};
use super::types::{DeathCause, Rules};
use highwater_ids::Offset;
use highwater_metadata::share_state::patch::{ALL_OFFSETS, Patch, joined};
use highwater_metadata::share_state::{RunState, StoredRun};
use highwater_platform::bugs::{self, Bug};
use highwater_platform::clock;
use highwater_proto::metadata::ShareExtras;
use std::ops::Range;
use std::time::{Duration, Instant};

/// One moment on both clocks. The machine counts on the steady one, which means nothing to another node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    pub steady: Instant,
    pub wall_ms: i64,
}

impl Now {
    pub(crate) fn read() -> Now {
        Now { steady: clock::now(), wall_ms: clock::wall_ms() }
    }

    fn ms_until(&self, until: Instant) -> i64 {
        i64::try_from(until.saturating_duration_since(self.steady).as_micros().div_ceil(1_000)).unwrap_or(i64::MAX)
    }
}

/// A state, or its changes. An offset from `start` on that is in no run is available, and was never delivered.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StoredState {
    pub start: Offset,
    pub patch: Patch,
    pub extras: ShareExtras,
}

impl StoredState {
    pub(crate) fn of(machine: &Machine, now: Now) -> StoredState {
        StoredState::within(machine, vec![ALL_OFFSETS], now)
    }

    /// Returns only the changes since the last confirmed write.
    pub(crate) fn changes_of(machine: &Machine, now: Now) -> StoredState {
        StoredState::within(machine, joined(machine.unstored().to_vec()), now)
    }

    fn within(machine: &Machine, ranges: Vec<Range<Offset>>, now: Now) -> StoredState {
        let (start, mut runs) = (machine.start(), Vec::new());
        for range in &ranges {
            let (mut next, end) = (range.start.max(start), range.end.min(machine.end()));
            for run in machine.runs().overlapping(next..end) {
                push(&mut runs, next..run.offsets.start, (RunState::Acknowledged, 0, 0));
                let offsets = run.offsets.start.max(next)..run.offsets.end.min(end);
                next = offsets.end;
                push(&mut runs, offsets, stored_form(run, machine.is_ordered(), now));
            }
            push(&mut runs, next..end, (RunState::Acknowledged, 0, 0));
        }
        let read_end = if machine.unfinished().blocked > 0 { machine.end().0 } else { 0 };
        let extras = ShareExtras { read_end, ..machine.extras().clone() };
        StoredState { start, patch: Patch { ranges, runs }, extras }
    }

    /// Makes the machine of a whole state.
    pub(crate) fn restore(self, rules: &Rules, now: Now, seed: u64) -> Machine {
        let (mut runs, mut next) = (Runs::default(), self.start);
        let after = |ms: i64, max: Duration| now.steady + Duration::from_millis(ms.max(0).unsigned_abs()).min(max);
        for run @ StoredRun { state, delivery_count, time_ms, .. } in self.patch.runs {
            // The start may lie inside a run, and runs must not overlap (KAFKA-19954).
            let offsets = run.first.max(next)..run.offsets().end;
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
                // The former leader's clock may have been far ahead.
                RunState::Available if time_ms > now.wall_ms => {
                    State::Deferred { until: after(time_ms - now.wall_ms, rules.longest_backoff()) }
                }
                RunState::Available => State::Available,
                // No member has an empty id, so a lock without a stored holder can only expire.
                RunState::Acquired => State::Acquired {
                    member: "".into(),
                    until: after(time_ms, LOCK_MAX),
                    session: LockSession::Open,
                    is_renewed: false,
                },
                RunState::Archiving if is_exhausted => State::Archiving(DeathCause::DeliveryLimit),
                RunState::Archiving => State::Archiving(DeathCause::Rejected),
            };
            runs.insert(Run { offsets, state, delivery_count });
        }
        // With these, a new leader counts the blocked records before any fetch.
        let end = if rules.is_ordered { next.max(Offset(self.extras.read_end)) } else { next };
        if next < end {
            runs.insert(Run { offsets: next..end, state: State::Available, delivery_count: 0 });
        }
        let mut machine = Machine::new(runs, end, self.extras, seed);
        machine.set_ordered(rules.is_ordered);
        machine
    }
}

/// No config allows a longer lock.
const LOCK_MAX: Duration = Duration::from_millis(i32::MAX as u64);

/// Returns the state, the delivery count and the time.
fn stored_form(run: &Run, is_ordered: bool, now: Now) -> (RunState, i16, i64) {
    let count = run.delivery_count;
    match run.state {
        State::Available | State::Blocked => (RunState::Available, count, 0),
        State::Deferred { until } => (RunState::Available, count, now.wall_ms.saturating_add(now.ms_until(until))),
        State::Acquired { until, .. } if is_ordered && !bugs::is(Bug::ForgetKeyLocks) => {
            (RunState::Acquired, count, now.ms_until(until))
        }
        // The record is stored as it was before, so that a failover costs it no attempt.
        State::Acquired { .. } => (RunState::Available, (count - 1).max(0), 0),
        State::Archiving(_) => (RunState::Archiving, count, 0),
    }
}

fn push(runs: &mut Vec<StoredRun>, offsets: Range<Offset>, (state, delivery_count, time_ms): (RunState, i16, i64)) {
    if offsets.is_empty() || (state, delivery_count, time_ms) == (RunState::Available, 0, 0) {
        return;
    }
    let run = StoredRun { first: offsets.start, last: offsets.end + -1, state, delivery_count, time_ms };
    match runs.last_mut() {
        Some(before) if before.is_continued_by(&run) => before.last = run.last,
        _ => runs.push(run),
    }
}
