//! Decides which member gets which records of a share partition, and what becomes of them. Pure.
//!
//! ```text
//!            start                                     end
//! ─ finished ─┼─ acquired ─ finished ─ available ─ ... ─┼─ never delivered ─→ offsets
//!
//! available ─→ acquired ─┬→ accepted ───────────────────────────────────→ finished
//!     ↑                  ├→ rejected, or the last attempt failed ─→ archiving ─┘
//!     └──────────────────┴─ released, or the lock expired
//! ```
//!
//! Only unfinished records take memory, and only they count against the limit. So one slow record stalls nothing.

use super::acknowledgements::{Acknowledgement, Kind};
use super::error::ShareError;
use super::runs::{Run, Runs, State, Unfinished};
use super::types::{Acquired, DeadRun, DeathCause, Rules, ShareTotals};
use highwater_ids::Offset;
use highwater_metadata::share_state::RUNS_MAX;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

/// The most unfinished records, even within one huge batch. Finished runs lie between them in the stored state.
const UNFINISHED_MAX: i64 = (RUNS_MAX as i64 - 1) / 2;

/// The records that one fetch may still acquire, in all its partitions.
#[derive(Debug)]
pub(crate) struct Claim {
    member: Arc<str>,
    records_left: i64,
    /// If false, the fetch may exceed its limits up to the end of a batch.
    is_exact: bool,
    has_records: bool,
    /// The delivery count of the failing records that the fetch has taken. It then takes no others.
    failing_count: Option<i16>,
}

impl Claim {
    pub(crate) fn new(member: Arc<str>, records_max: i64, is_exact: bool) -> Claim {
        Claim { member, records_left: records_max, is_exact, has_records: false, failing_count: None }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.records_left <= 0
    }

    /// Ends the fetch, although it has room for records.
    pub(crate) fn fill(&mut self) {
        self.records_left = 0;
    }

    /// Halves records that keep failing, and leaves their last attempt alone. So a record that kills its consumer does
    /// not take its neighbours along.
    fn limit_for(&mut self, run: &Run, rules: &Rules) {
        let is_failing = run.delivery_count >= (rules.delivery_limit - rules.delivery_limit / 2).max(2);
        let failing_count = is_failing.then_some(run.delivery_count);
        if self.has_records && failing_count != self.failing_count {
            self.fill();
        } else if is_failing && !self.has_records {
            let is_last = run.delivery_count >= rules.delivery_limit - 1;
            self.records_left = self.records_left.min(if is_last { 1 } else { (run.records() / 2).max(1) });
            (self.is_exact, self.failing_count) = (true, failing_count);
        }
    }
}

/// Invariant: all runs lie below `end`. An offset below `end` that is in no run is finished.
#[derive(Debug, Default)]
pub(crate) struct Machine {
    runs: Runs,
    end: Offset,
    /// No lock expires before this time.
    next_expiry: Option<Instant>,
    version: u64,
    counts: ShareTotals,
}

impl Machine {
    pub(crate) fn new(runs: Runs, end: Offset) -> Machine {
        Machine { runs, end, ..Machine::default() }
    }

    /// Returns the first offset that is not finished.
    pub(crate) fn start(&self) -> Offset {
        self.runs.iter().next().map_or(self.end, |run| run.offsets.start)
    }

    /// Returns the offset from which on no record has been delivered.
    pub(crate) fn end(&self) -> Offset {
        self.end
    }

    pub(crate) fn runs(&self) -> &Runs {
        &self.runs
    }

    pub(crate) fn unfinished(&self) -> Unfinished {
        self.runs.counts()
    }

    pub(crate) fn next_expiry(&self) -> Option<Instant> {
        self.next_expiry
    }

    /// Returns a number that rises with each change that must be stored. Acquisitions are not stored.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    pub(crate) fn raise_version(&mut self) {
        self.version += 1;
    }

    /// Returns the counts since the last call.
    pub(crate) fn take_counts(&mut self) -> ShareTotals {
        std::mem::take(&mut self.counts)
    }

    /// Whether a fetch could acquire a record, if the log can be read up to `readable_end`.
    pub(crate) fn has_work(&self, readable_end: Offset, rules: &Rules) -> bool {
        self.unfinished().available > 0 || (self.room(rules) > 0 && self.end < readable_end)
    }

    /// Returns the first offset at or after `from` that a fetch may acquire. The log need not have it yet.
    pub(crate) fn next_offset(&self, from: Offset, rules: &Rules) -> Option<Offset> {
        let available = || self.runs.overlapping(from..self.end).find(|run| run.is_available());
        match (self.unfinished().available > 0).then(available).flatten() {
            Some(run) => Some(run.offsets.start.max(from)),
            None => (self.room(rules) > 0).then_some(self.end),
        }
    }

    /// Locks records at the front of `offsets`, which begin at [`Machine::next_offset`] and lie in one batch. Returns
    /// `None` only if the claim is full afterwards.
    pub(crate) fn acquire(
        &mut self,
        offsets: Range<Offset>,
        claim: &mut Claim,
        rules: &Rules,
        now: Instant,
    ) -> Option<Acquired> {
        let again = self.runs.overlapping(offsets.start..offsets.start + 1).next().cloned();
        let run = again.unwrap_or_else(|| {
            assert_eq!(offsets.start, self.end, "new records are acquired in order");
            let room = if claim.is_exact { self.room(rules) } else { UNFINISHED_MAX - self.unfinished().total() };
            Run { offsets: self.end..self.end + room, state: State::Available, delivery_count: 0 }
        });
        assert!(run.is_available(), "a record is locked for one member at a time");
        claim.limit_for(&run, rules);
        if claim.is_full() {
            return None;
        }
        let fitting = offsets.end.min(run.offsets.end) - offsets.start;
        let count = if claim.is_exact { fitting.min(claim.records_left) } else { fitting };
        let offsets = offsets.start..offsets.start + count;
        let delivery_count = run.delivery_count.saturating_add(1);
        self.runs.take(offsets.clone(), Run::is_available);
        self.end = self.end.max(offsets.end);
        let state = self.lock_for(claim.member.clone(), rules, now);
        self.runs.insert(Run { offsets: offsets.clone(), state, delivery_count });
        (claim.records_left, claim.has_records) = (claim.records_left - count, true);
        self.counts.acquired += count.unsigned_abs();
        self.counts.redelivered += if delivery_count > 1 { count.unsigned_abs() } else { 0 };
        Some(Acquired { offsets, delivery_count })
    }

    /// Finishes offsets that have no record to deliver. They begin at or below `end`. Locks among them stay, and so do
    /// records that wait for a dead letter.
    pub(crate) fn skip(&mut self, offsets: Range<Offset>) {
        assert!(offsets.start <= self.end, "the start passes only finished or deleted records");
        if !self.runs.take(offsets.clone(), Run::is_available).is_empty() || offsets.end > self.end {
            self.end = self.end.max(offsets.end);
            self.raise_version();
        }
    }

    /// Finishes the offsets below the log's start. Returns how many of them waited for a delivery.
    pub(crate) fn skip_deleted(&mut self, log_start: Offset) -> u64 {
        let (available, end) = (self.unfinished().available, self.end);
        self.skip(self.start()..log_start);
        let count = (available - self.unfinished().available + (self.end - end)).unsigned_abs();
        self.counts.deleted += count;
        count
    }

    /// Forgets all offsets from `log_end` on, because the log lost them and new records will get them.
    pub(crate) fn truncate(&mut self, log_end: Offset) {
        if log_end < self.end {
            self.runs.take(log_end..self.end, |_| true);
            self.end = log_end;
            self.raise_version();
        }
    }

    /// Applies all acknowledgements, or none. As in Kafka, offsets below the start pass unchecked.
    pub(crate) fn acknowledge(
        &mut self,
        member: &Arc<str>,
        acknowledgements: &[Acknowledgement],
        rules: &Rules,
        now: Instant,
    ) -> Result<(), ShareError> {
        acknowledgements.iter().try_for_each(|acknowledgement| self.check(member, acknowledgement, rules))?;
        for Acknowledgement { offsets, kind } in acknowledgements {
            for run in self.runs.take(offsets.clone(), |_| true) {
                let count = run.records().unsigned_abs();
                self.version += u64::from(*kind != Kind::Renew);
                match kind {
                    Kind::Gap => {}
                    Kind::Accept => self.counts.accepted += count,
                    Kind::Release => {
                        self.counts.released += count;
                        self.put_back(run, rules);
                    }
                    Kind::Reject => {
                        self.counts.rejected += count;
                        self.give_up(run, DeathCause::Rejected, rules);
                    }
                    Kind::Renew => {
                        self.counts.renewed += count;
                        let state = self.lock_for(member.clone(), rules, now);
                        self.runs.insert(Run { state, ..run });
                    }
                }
            }
        }
        Ok(())
    }

    /// Releases the records of a member whose session has ended.
    pub(crate) fn release_all(&mut self, member: &str, rules: &Rules) {
        self.counts.released += self.unlock(|run| run.is_held_by(member), rules);
    }

    /// Releases the records of all members, because the group was empty.
    pub(crate) fn release_everyone(&mut self, rules: &Rules) {
        self.counts.released += self.unlock(|run| run.locked_until().is_some(), rules);
    }

    pub(crate) fn expire(&mut self, rules: &Rules, now: Instant) {
        if self.next_expiry.is_some_and(|expiry| expiry <= now) {
            self.counts.expired += self.unlock(|run| run.locked_until().is_some_and(|until| until <= now), rules);
            self.next_expiry = self.runs.iter().filter_map(Run::locked_until).min();
        }
    }

    /// Returns the first `records_max` records that wait for a dead letter.
    pub(crate) fn archiving(&self, records_max: i64) -> Vec<DeadRun> {
        let (mut found, mut left) = (Vec::new(), records_max.min(self.unfinished().archiving));
        for run in self.runs.iter() {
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

    /// Finishes records whose dead letters are written.
    pub(crate) fn archive(&mut self, offsets: Range<Offset>) {
        for run in self.runs.take(offsets, |run| matches!(run.state, State::Archiving(_))) {
            self.counts.dead_letters += run.records().unsigned_abs();
            self.raise_version();
        }
    }

    /// Finishes dead records that get no letter after all.
    pub(crate) fn archive_without_letters(&mut self, offsets: Range<Offset>) {
        let written = self.counts.dead_letters;
        self.archive(offsets);
        self.counts.dead_letters = written;
    }

    fn room(&self, rules: &Rules) -> i64 {
        rules.unfinished_max.min(UNFINISHED_MAX) - self.unfinished().total()
    }

    fn lock_for(&mut self, member: Arc<str>, rules: &Rules, now: Instant) -> State {
        let until = now + rules.lock_duration;
        self.next_expiry = Some(self.next_expiry.map_or(until, |next| next.min(until)));
        State::Acquired { member, until }
    }

    fn check(&self, member: &str, acknowledgement: &Acknowledgement, rules: &Rules) -> Result<(), ShareError> {
        let (mut next, end) = (acknowledgement.offsets.start.max(self.start()), acknowledgement.offsets.end);
        if end > self.end {
            // Kafka's code depends on whether any records are in flight.
            let error = if self.unfinished().total() > 0 { ShareError::NeverAcquired } else { ShareError::NotHeld };
            return Err(error(next.max(self.end)));
        }
        // A client may report gaps that this broker has skipped itself.
        let may_be_finished = acknowledgement.kind == Kind::Gap;
        for run in self.runs.overlapping(next..end) {
            if !run.is_held_by(member) || (run.offsets.start > next && !may_be_finished) {
                return Err(ShareError::NotHeld(next));
            }
            if acknowledgement.kind == Kind::Renew && !rules.allows_renew {
                return Err(ShareError::RenewDisabled);
            }
            next = run.offsets.end;
        }
        if next < end && !may_be_finished { Err(ShareError::NotHeld(next)) } else { Ok(()) }
    }

    /// Ends the chosen locks, and returns the number of their records.
    fn unlock(&mut self, is_chosen: impl Fn(&Run) -> bool, rules: &Rules) -> u64 {
        let mut count = 0;
        for run in self.runs.take(self.start()..self.end, is_chosen) {
            count += run.records().unsigned_abs();
            self.put_back(run, rules);
            self.raise_version();
        }
        count
    }

    fn put_back(&mut self, run: Run, rules: &Rules) {
        if run.delivery_count >= rules.delivery_limit {
            self.give_up(run, DeathCause::DeliveryLimit, rules);
        } else {
            self.runs.insert(Run { state: State::Available, ..run });
        }
    }

    fn give_up(&mut self, run: Run, cause: DeathCause, rules: &Rules) {
        self.counts.dead += run.records().unsigned_abs();
        if rules.has_dead_letter_topic {
            self.runs.insert(Run { state: State::Archiving(cause), ..run });
        }
    }
}
