//! The part of the machine for dead records: their wait for letters, and their revival.

use super::{Machine, UNSTORED_MAX};
use crate::runs::{Run, State};
use crate::types::{DeadRun, DeathCause, KeyHash, Rules};
use highwater_ids::Offset;
use highwater_metadata::share_state::{from_steps, to_steps};
use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Revival {
    Revived,
    /// The group has not finished the record anyway, because it was reset.
    Unfinished,
    /// The machine is busy for a moment, for example with the record's letter.
    Later,
    /// Too many records wait for a delivery.
    Full,
}

impl Machine {
    /// Returns the first `records_max` records that wait for a dead letter.
    pub(crate) fn archiving(&self, records_max: i64) -> Vec<DeadRun> {
        let (mut found, mut left) = (Vec::new(), records_max.min(self.unfinished().archiving));
        for run in self.runs.held() {
            if left == 0 {
                break;
            }
            if let State::Archiving(cause) = run.state {
                let (start, count) = (run.offsets.start, run.records().min(left));
                found.push(DeadRun { offsets: start..start + count, delivery_count: run.delivery_count, cause });
                left -= count;
            }
        }
        found
    }

    /// Returns the record at this offset, if it waits for a dead letter.
    pub(crate) fn archiving_at(&self, offset: Offset) -> Option<DeadRun> {
        let Run { state: State::Archiving(cause), delivery_count, .. } = *self.runs.at(offset)? else { return None };
        Some(DeadRun { offsets: offset..offset + 1, delivery_count, cause })
    }

    /// Finishes dead records whose letters are written, or that get none after all.
    pub(crate) fn archive(&mut self, offsets: Range<Offset>, has_letters: bool) {
        for run in self.runs.take(offsets, |run| matches!(run.state, State::Archiving(_))) {
            self.counts.dead_letters += if has_letters { run.records().unsigned_abs() } else { 0 };
            self.finish(run.offsets);
        }
    }

    /// Lets a finished record wait for its letter again, because the dead-letter topic has lost that.
    pub(crate) fn owe_letter(&mut self, offset: Offset, delivery_count: i16, rules: &Rules) {
        if offset < self.end && self.runs.at(offset).is_none() {
            let is_exhausted = delivery_count >= rules.delivery_limit;
            let state = State::Archiving(if is_exhausted { DeathCause::DeliveryLimit } else { DeathCause::Rejected });
            self.touch(offset..self.start().max(offset + 1));
            self.runs.insert(Run { offsets: offset..offset + 1, state, delivery_count });
        }
    }

    /// Takes the records that the log has lost out of the step of letters. Others get their offsets, and the target would
    /// drop the letters of those as a repetition.
    pub(crate) fn end_step_of_lost_records(&mut self) {
        let Some(step) = &mut self.extras.letters else { return };
        let left = to_steps(from_steps(&step.offsets).filter(|offset| *offset < self.end.0));
        step.offsets = left;
    }

    /// Makes a finished record available again, with all its attempts.
    pub(crate) fn revive(&mut self, offset: Offset, key: Option<KeyHash>, rules: &Rules) -> Revival {
        if self.archiving_at(offset).is_some() || self.unread_keys().is_some() || self.unstored.len() >= UNSTORED_MAX {
            return Revival::Later;
        } else if offset >= self.end || self.runs.at(offset).is_some() {
            return Revival::Unfinished;
        } else if self.unfinished().waiting() >= rules.deferred_max {
            return Revival::Full;
        }
        // Nothing is stored below the start, so the finished records up to there have to be written too.
        self.touch(offset..self.start().max(offset + 1));
        self.runs.insert(Run { offsets: offset..offset + 1, state: State::Available, delivery_count: 0 });
        if let Some(key) = key {
            self.join_line(offset, key);
        }
        self.counts.revived += 1;
        Revival::Revived
    }

    pub(super) fn give_up(&mut self, run: Run, cause: DeathCause, rules: &Rules) {
        self.counts.dead += run.records().unsigned_abs();
        if rules.has_dead_letter_topic {
            self.touch(run.offsets.clone());
            self.runs.insert(Run { state: State::Archiving(cause), ..run });
        } else {
            self.finish(run.offsets);
        }
    }
}
