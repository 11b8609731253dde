//! Decides which member gets which records of a share partition, and what becomes of them. Pure.
//!
//! ```text
//!            start                                     end
//! ─ finished ─┼─ acquired ─ finished ─ available ─ ... ─┼─ never delivered ─→ offsets
//!
//! blocked ─→ available ─→ acquired ─┬→ accepted ───────────────────────────────────────→ finished
//!                ↑                  ├→ rejected, or the last attempt failed ─→ archiving ─┘
//!                └──── deferred ←───┴─ released, or the lock expired
//! ```
//!
//! Only unfinished records take memory, and only they count against the limits. So one slow record stalls nothing.
//! `order` has the part for ordered groups, `stranded` that for locks without a session, and `dead` that for dead
//! records.
//!
//! In a group with a back-off or with order, the limit of locks counts only acquired and archiving records.
//! `highwater.share.deferred.max` limits the others.
//!
//! A changed back-off applies only to later failures. A new leader keeps the due times of deferred records, so their
//! waits change by at most the difference between the two leaders' clocks.

pub(crate) mod dead;
mod order;
mod stranded;

use super::acknowledgements::{Acknowledgement, Kind};
use super::claim::Claim;
use super::error::ShareError;
use super::key_lines::Order;
use super::memory::{KEY_BYTES, RUN_BYTES};
use super::runs::{LockSession, Run, Runs, State, Unfinished};
use super::types::{Acquired, DeathCause, KeyHash, Rules, ShareTotals};
use highwater_ids::Offset;
use highwater_metadata::share_state::RUNS_MAX;
use highwater_metadata::share_state::patch::ALL_OFFSETS;
use highwater_proto::metadata::ShareExtras;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The most records that are held, even within one huge batch. In a group that defers nothing, it also bounds the
/// unfinished records. Finished runs lie between them in the stored state.
const HELD_MAX: i64 = (RUNS_MAX as i64 - 1) / 2;
/// Nothing is acquired while this many changes wait for their write, so that the write fits into one batch.
const UNSTORED_MAX: usize = 10_000;
/// The most available runs that a fetch passes, to find records with the delivery count of those that it has.
const PASSED_RUNS_MAX: usize = 64;

/// Invariant: all runs lie below `end`. An offset below `end` that is in no run is finished.
#[derive(Debug, Default)]
pub(crate) struct Machine {
    runs: Runs,
    end: Offset,
    order: Order,
    /// No lock expires before this time.
    next_expiry: Option<Instant>,
    /// The time from which this leader renews no inherited locks.
    renewals_end: Option<Instant>,
    extras: ShareExtras,
    /// Picks the jitter of each back-off.
    seed: u64,
    version: u64,
    /// The offsets whose stored form has changed since the last confirmed write, in the order of the changes.
    unstored: Vec<Range<Offset>>,
    counts: ShareTotals,
}

impl Machine {
    pub(crate) fn new(runs: Runs, end: Offset, extras: ShareExtras, seed: u64) -> Machine {
        let next_expiry = runs.held().filter_map(Run::locked_until).min();
        Machine { runs, end, next_expiry, extras, seed, ..Machine::default() }
    }

    /// Returns the first offset that is not finished.
    pub(crate) fn start(&self) -> Offset {
        self.runs.iter().next().map_or(self.end, |run| run.offsets.start)
    }

    /// Returns the offset from which on no record has been delivered or blocked.
    pub(crate) fn end(&self) -> Offset {
        self.end
    }

    pub(crate) fn runs(&self) -> &Runs {
        &self.runs
    }

    pub(crate) fn unfinished(&self) -> Unfinished {
        self.runs.counts()
    }

    /// Estimates the memory of the unfinished records. Each locked record may become a run at any time.
    pub(crate) fn memory_bytes(&self) -> usize {
        let splittable = self.unfinished().acquired as usize;
        let keyed = if self.is_ordered() { self.unfinished().total() as usize } else { 0 };
        (self.runs.len() + splittable) * RUN_BYTES + keyed * KEY_BYTES + size_of_val(&self.unstored[..])
    }

    pub(crate) fn next_expiry(&self) -> Option<Instant> {
        self.next_expiry
    }

    pub(crate) fn extras(&self) -> &ShareExtras {
        &self.extras
    }

    /// The change is stored together with all changes of records until the next write.
    pub(crate) fn change_extras(&mut self) -> &mut ShareExtras {
        self.raise_version();
        &mut self.extras
    }

    /// Returns a number that rises with each change that must be stored. Only ordered groups store acquisitions.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    pub(crate) fn raise_version(&mut self) {
        self.version += 1;
    }

    pub(crate) fn unstored(&self) -> &[Range<Offset>] {
        &self.unstored
    }

    /// Notes that a write has stored the first `count` of [`Machine::unstored`].
    pub(crate) fn confirm_stored(&mut self, count: usize) {
        self.unstored.drain(..count);
        self.unstored.shrink_to(2 * self.unstored.len() + 64);
    }

    /// Returns the counts since the last call.
    pub(crate) fn take_counts(&mut self) -> ShareTotals {
        std::mem::take(&mut self.counts)
    }

    /// Whether a fetch could acquire a record, if the log can be read up to `readable_end`.
    pub(crate) fn has_work(&self, readable_end: Offset, rules: &Rules) -> bool {
        let has_new = self.room(rules) > 0 && self.end < readable_end;
        self.may_deliver(rules) && (self.unfinished().available > 0 || has_new)
    }

    /// Whether deferred and blocked records keep new ones out.
    pub(crate) fn is_stalled(&self, readable_end: Offset, rules: &Rules) -> bool {
        self.unfinished().deferred + self.unfinished().blocked >= rules.deferred_max && self.end < readable_end
    }

    /// Returns the first offset at or after `from` that the fetch may acquire. The log need not have it yet.
    pub(crate) fn next_offset(&self, from: Offset, claim: &Claim, rules: &Rules) -> Option<Offset> {
        if let Some(run) = self.runs.stranded(&claim.member, from).next() {
            return Some(run.offsets.start);
        }
        // The retries after a back-off have mixed counts. Each count would otherwise end the fetch.
        let is_admitted = |delivery_count| !rules.defers() || claim.admits(delivery_count, rules);
        let mut available = self.runs.available_from(from).take(PASSED_RUNS_MAX);
        match available.find(|run| is_admitted(run.delivery_count)) {
            _ if !self.may_deliver(rules) => None,
            Some(run) => Some(run.offsets.start.max(from)),
            None => (self.room(rules) > 0 && is_admitted(0)).then_some(self.end),
        }
    }

    /// Locks records at the front of `offsets`, which begin at [`Machine::next_offset`] and lie in one batch. Returns
    /// `None` only if the claim is full afterwards. An ordered group gets new records by [`Machine::acquire_keyed`].
    pub(crate) fn acquire(
        &mut self,
        offsets: Range<Offset>,
        claim: &mut Claim,
        rules: &Rules,
        now: Instant,
    ) -> Option<Acquired> {
        let run = self.runs.at(offsets.start).cloned().unwrap_or_else(|| {
            assert_eq!(offsets.start, self.end, "new records are acquired in order");
            let with_batch_max = rules.unfinished_with_batch_max.min(HELD_MAX);
            let room = if claim.is_exact() { self.room(rules) } else { with_batch_max - self.counted(rules) };
            Run { offsets: self.end..self.end + room, state: State::Available, delivery_count: 0 }
        });
        let (session, room) = if run.stranded_with() == Some(&claim.member) {
            (LockSession::Resumed, run.records())
        } else {
            assert!(run.is_available(), "a record is locked for one member at a time");
            (LockSession::Open, HELD_MAX - self.unfinished().held())
        };
        let run = Run { delivery_count: run.counted_deliveries(), ..run };
        let offered = (offsets.end.min(run.offsets.end) - offsets.start).min(room);
        let count = Some(claim.take(&run, offered, rules)).filter(|count| *count > 0)?;
        let offsets = offsets.start..offsets.start + count;
        let delivery_count = run.delivery_count.saturating_add(1);
        self.runs.take(offsets.clone(), |_| true);
        self.end = self.end.max(offsets.end);
        let (member, until) = (claim.member.clone(), now + rules.lock_duration);
        let state = State::Acquired { member, until, session, is_renewed: run.needs_renewals() };
        self.lock(Run { offsets: offsets.clone(), state, delivery_count });
        self.counts.acquired += count.unsigned_abs();
        self.counts.redelivered += if delivery_count > 1 { count.unsigned_abs() } else { 0 };
        Some(Acquired { offsets, delivery_count })
    }

    /// Takes back records that never reached their member, so that they lose no attempt.
    pub(crate) fn withdraw(&mut self, member: &str, Acquired { offsets, delivery_count }: &Acquired) {
        for mut run in
            self.runs.take(offsets.clone(), |run| run.is_held_by(member) && run.delivery_count == *delivery_count)
        {
            self.touch(run.offsets.clone());
            if let State::Acquired { session: session @ LockSession::Resumed, .. } = &mut run.state {
                // The member may still work on the earlier delivery. This one must not count.
                *session = LockSession::OfFormerLeader;
            } else {
                (run.state, run.delivery_count) = (State::Available, delivery_count - 1);
            }
            self.runs.insert(run);
        }
    }

    /// Finishes offsets that have no record to deliver. They begin at or below `end`. Locks among them stay, and so do
    /// records that wait for a dead letter.
    pub(crate) fn skip(&mut self, offsets: Range<Offset>) {
        assert!(offsets.start <= self.end, "the start passes only finished or deleted records");
        if self.drop_runs(offsets.clone(), Run::is_waiting) || offsets.end > self.end {
            self.end = self.end.max(offsets.end);
            self.touch(offsets);
        }
    }

    /// Finishes the offsets below the log's start. Returns how many of them waited for a delivery.
    pub(crate) fn skip_deleted(&mut self, log_start: Offset) -> u64 {
        let (waiting, end) = (self.unfinished().waiting(), self.end);
        self.skip(self.start()..log_start);
        let count = (waiting - self.unfinished().waiting() + (self.end - end)).unsigned_abs();
        self.counts.deleted += count;
        count
    }

    /// Forgets all offsets from `log_end` on, because the log lost them and new records will get them.
    pub(crate) fn truncate(&mut self, log_end: Offset) {
        if log_end < self.end {
            self.drop_runs(log_end..self.end, |_| true);
            self.end = log_end;
            self.touch(log_end..ALL_OFFSETS.end);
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
                match kind {
                    Kind::Gap => self.finish(run.offsets),
                    Kind::Accept => {
                        self.counts.accepted += count;
                        self.finish(run.offsets);
                    }
                    Kind::Release => {
                        self.counts.released += count;
                        self.put_back(run, rules, now);
                    }
                    Kind::Reject => {
                        self.counts.rejected += count;
                        self.give_up(run, DeathCause::Rejected, rules);
                    }
                    Kind::Renew => {
                        self.counts.renewed += count;
                        let (member, until) = (member.clone(), now + rules.lock_duration);
                        let state = State::Acquired { member, until, session: LockSession::Open, is_renewed: true };
                        self.lock(Run { state, ..run });
                    }
                }
            }
        }
        Ok(())
    }

    /// Releases the records of a member that has closed its session.
    pub(crate) fn release_all(&mut self, member: &str, rules: &Rules, now: Instant) {
        self.counts.released += self.unlock(|run| run.is_held_by(member), rules, now);
    }

    /// Releases the records of a member that is cut off, or those of all members. An ordered group keeps the locks,
    /// because the member may still be at work.
    pub(crate) fn abandon(&mut self, member: Option<&str>, rules: &Rules, now: Instant) {
        let is_chosen = |run: &Run| run.locked_until().is_some() && member.is_none_or(|member| run.is_held_by(member));
        if !self.is_ordered() {
            self.counts.released += self.unlock(is_chosen, rules, now);
        } else if let Some(member) = member {
            self.strand(member);
        }
    }

    pub(crate) fn expire(&mut self, rules: &Rules, now: Instant) {
        if self.next_expiry.is_some_and(|expiry| expiry <= now) {
            self.counts.expired += self.unlock(|run| run.locked_until().is_some_and(|until| until <= now), rules, now);
            self.next_expiry = self.runs.held().filter_map(Run::locked_until).min();
        }
    }

    /// Makes the records available whose wait is over. Their stored time then lies in the past, and needs no write.
    pub(crate) fn end_backoffs(&mut self, now: Instant) {
        while let Some((_, offsets)) = self.runs.next_due().filter(|(until, _)| *until <= now) {
            self.runs.change(offsets, |_| true, &State::Available);
        }
    }

    fn may_deliver(&self, rules: &Rules) -> bool {
        let held_max = if rules.defers() { rules.unfinished_max.min(HELD_MAX) } else { HELD_MAX };
        self.unfinished().held() < held_max && self.unstored.len() < UNSTORED_MAX && self.unread_keys().is_none()
    }

    /// Counts the records that count against the limit of locks.
    fn counted(&self, rules: &Rules) -> i64 {
        self.unfinished().held() + if rules.defers() { 0 } else { self.unfinished().available }
    }

    /// Returns how many new records may be locked.
    fn room(&self, rules: &Rules) -> i64 {
        let has_too_many_waiting = self.unfinished().total() - self.counted(rules) >= rules.deferred_max;
        if has_too_many_waiting { 0 } else { rules.unfinished_max.min(HELD_MAX) - self.counted(rules) }
    }

    fn touch(&mut self, offsets: Range<Offset>) {
        self.unstored.push(offsets);
        self.raise_version();
    }

    fn lock(&mut self, run: Run) {
        self.next_expiry = self.next_expiry.into_iter().chain(run.locked_until()).min();
        if self.is_ordered() {
            self.touch(run.offsets.clone());
        }
        self.runs.insert(run);
    }

    fn check(&self, member: &str, acknowledgement: &Acknowledgement, rules: &Rules) -> Result<(), ShareError> {
        let (mut next, end) = (acknowledgement.offsets.start.max(self.start()), acknowledgement.offsets.end);
        if end > self.end {
            // Kafka's code depends on whether any records are in flight.
            let error = if self.unfinished().total() > 0 { ShareError::NeverAcquired } else { ShareError::NotHeld };
            return Err(error(next.max(self.end)));
        }
        // Workers renew a record from their buffer before they start on it, and its key may have gone on.
        if self.is_ordered() && acknowledgement.kind == Kind::Renew && acknowledgement.offsets.start < next {
            return Err(ShareError::NotHeld(acknowledgement.offsets.start));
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
    fn unlock(&mut self, is_chosen: impl Fn(&Run) -> bool, rules: &Rules, now: Instant) -> u64 {
        let mut count = 0;
        for run in Vec::from_iter(self.runs.held().filter(|run| is_chosen(run)).cloned()) {
            count += run.records().unsigned_abs();
            self.runs.take(run.offsets.clone(), |_| true);
            if run.session() == Some(LockSession::OfFormerLeader) {
                self.touch(run.offsets.clone());
                self.runs.insert(Run { delivery_count: run.counted_deliveries(), state: State::Available, ..run });
            } else {
                self.put_back(run, rules, now);
            }
        }
        count
    }

    fn put_back(&mut self, run: Run, rules: &Rules, now: Instant) {
        if run.delivery_count >= rules.delivery_limit {
            self.give_up(run, DeathCause::DeliveryLimit, rules);
        } else if rules.backoff.is_zero() {
            self.touch(run.offsets.clone());
            self.runs.insert(Run { state: State::Available, ..run });
        } else {
            self.counts.deferred += run.records().unsigned_abs();
            for offset in (run.offsets.start.0..run.offsets.end.0).map(Offset) {
                let state = State::Deferred { until: now + self.backoff(offset, run.delivery_count, rules) };
                self.touch(offset..offset + 1);
                self.runs.insert(Run { offsets: offset..offset + 1, state, delivery_count: run.delivery_count });
            }
        }
    }

    /// Doubles the wait with each delivery, and takes off up to half.
    fn backoff(&self, offset: Offset, delivery_count: i16, rules: &Rules) -> Duration {
        let doublings = u32::try_from(delivery_count - 1).unwrap_or(0);
        let full = rules.backoff.saturating_mul(2u32.saturating_pow(doublings)).min(rules.longest_backoff());
        let chance =
            KeyHash::of([self.seed, offset.0.unsigned_abs(), doublings.into()].map(u64::to_le_bytes).as_flattened());
        full - full / 2_048 * (chance.0 % 1_024) as u32
    }
}
