//! The part of the machine that keeps the order of each key.
//!
//! A key is free as soon as its record is finished in memory. That is safe because the next record's lock is stored
//! before its member gets it, and that write holds all earlier changes.
//!
//! If the order is turned on while the group runs, locked records stay with their members, even if they have the same
//! key. A deferred record that becomes blocked then waits only for its key. A deferred record that compaction has
//! removed may block its key until its wait is over.

use super::Machine;
use crate::claim::Claim;
use crate::key_lines::{KeyLines, Order};
use crate::runs::{LockSession, Run, State};
use crate::types::{Acquired, Blocker, KeyHash, Rules};
use highwater_ids::Offset;
use std::ops::Range;
use std::time::Instant;

impl Machine {
    pub(crate) fn is_ordered(&self) -> bool {
        !matches!(self.order, Order::None)
    }

    pub(crate) fn set_ordered(&mut self, is_ordered: bool) {
        if is_ordered == self.is_ordered() {
            return;
        }
        // Each period of order has its own version, and stores its locks.
        self.raise_version();
        self.touch_locks();
        self.runs.change(self.start()..self.end, |run| run.state == State::Blocked, &State::Available);
        self.order = match is_ordered {
            true if self.unfinished().total() == 0 => Order::Known(KeyLines::default()),
            true => Order::Unread(self.version),
            false => Order::None,
        };
    }

    /// Has the rest of each lock stored again. A new leader waits that long, so it needs no clock in common with this.
    pub(crate) fn touch_locks(&mut self) {
        let locked = self.runs.held().filter(|run| run.locked_until().is_some());
        for offsets in Vec::from_iter(locked.map(|run| run.offsets.clone())) {
            self.touch(offsets);
        }
    }

    /// Limits locks to the group's present lock duration if a former leader gave them, or if their member has left the
    /// group. No acknowledgement will end them. An operator can thus free keys that would wait for hours.
    pub(crate) fn shorten_orphaned_locks(&mut self, is_member: impl Fn(&str) -> bool, rules: &Rules, now: Instant) {
        let too_long = self.runs.held().filter(|run| run.locked_until() > Some(now + rules.lock_duration));
        for mut run in Vec::from_iter(too_long.cloned()) {
            if let State::Acquired { member, until, session, .. } = &mut run.state
                && (matches!(session, LockSession::OfFormerLeader | LockSession::Expiring) || !is_member(member))
            {
                *until = now + rules.lock_duration;
                self.runs.take(run.offsets.clone(), |_| true);
                self.lock(run);
            }
        }
    }

    /// Returns a token for [`Machine::set_keys`], if the keys of the unfinished records have to be read.
    pub(crate) fn unread_keys(&self) -> Option<u64> {
        if let Order::Unread(token) = self.order { Some(token) } else { None }
    }

    /// Takes the ascending keys of all records that were unfinished when the `token` was given, and the offsets of
    /// those that the log has lost. Returns false while one of these is locked, because it may have any key.
    pub(crate) fn set_keys(&mut self, token: u64, keys: &[(Offset, KeyHash)], gone: &[Offset]) -> bool {
        if self.unread_keys() != Some(token) {
            return true;
        }
        if gone.iter().any(|offset| self.runs.at(*offset).and_then(Run::locked_until).is_some()) {
            return false;
        }
        // A record that was delivered keeps its key's turn, although a redrive may have revived an older one.
        let (mut lines, mut failed, mut new) = (KeyLines::default(), Vec::new(), Vec::new());
        for &(offset, key) in keys {
            match self.runs.at(offset) {
                Some(run) if !run.is_waiting() => lines.add_head(offset, key),
                Some(run) if run.delivery_count > 0 => failed.push((offset, key)),
                Some(_) => new.push((offset, key)),
                None => {}
            }
        }
        self.order = Order::Known(lines);
        failed.into_iter().chain(new).for_each(|(offset, key)| self.join_line(offset, key));
        true
    }

    /// Locks the record at [`Machine::end`], or blocks it if another record has its key.
    pub(crate) fn acquire_keyed(
        &mut self,
        key: Option<KeyHash>,
        claim: &mut Claim,
        rules: &Rules,
        now: Instant,
    ) -> Option<Acquired> {
        let offsets = self.end..self.end + 1;
        if let (Order::Known(lines), Some(key)) = (&mut self.order, key)
            && lines.block(offsets.start, key)
        {
            self.end = offsets.end;
            self.raise_version();
            self.runs.insert(Run { offsets, state: State::Blocked, delivery_count: 0 });
            return None;
        }
        let acquired = self.acquire(offsets, claim, rules, now)?;
        if let (Order::Known(lines), Some(key)) = (&mut self.order, key) {
            lines.add_head(acquired.offsets.start, key);
        }
        Some(acquired)
    }

    pub(crate) fn blocker(&self, is_member: impl Fn(&str) -> bool, now: Instant) -> Option<Blocker> {
        let Order::Known(lines) = &self.order else { return None };
        let (offset, blocked) = lines.longest()?;
        let run = self.runs.at(offset)?;
        let state = match run.state {
            State::Available | State::Blocked => "waiting",
            State::Acquired { .. } => "locked",
            State::Deferred { .. } => "deferred",
            State::Archiving(_) => "dead",
        };
        let orphaned_for = match &run.state {
            State::Acquired { member, until, .. } if !is_member(member) => Some(until.saturating_duration_since(now)),
            _ => None,
        };
        Some(Blocker { offset, state, delivery_count: run.delivery_count, blocked: blocked.into(), orphaned_for })
    }

    /// Puts a waiting record into the line of its key.
    pub(super) fn join_line(&mut self, offset: Offset, key: KeyHash) {
        let Order::Known(lines) = &mut self.order else { return };
        if lines.block(offset, key) {
            self.runs.change(offset..offset + 1, |_| true, &State::Blocked);
        } else {
            lines.add_head(offset, key);
        }
    }

    /// Notes that records which have left the runs are finished.
    pub(super) fn finish(&mut self, offsets: Range<Offset>) {
        self.touch(offsets.clone());
        self.pass_keys_on(offsets);
    }

    /// Removes the chosen runs within `offsets`, which must include the blocked ones. Returns whether there were any.
    pub(super) fn drop_runs(&mut self, offsets: Range<Offset>, is_chosen: impl Fn(&Run) -> bool) -> bool {
        let dropped = self.runs.take(offsets.clone(), is_chosen);
        if let Order::Known(lines) = &mut self.order
            && dropped.iter().any(|run| run.state == State::Blocked)
        {
            lines.remove_blocked(&offsets);
        }
        dropped.iter().for_each(|run| self.pass_keys_on(run.offsets.clone()));
        !dropped.is_empty()
    }

    fn pass_keys_on(&mut self, finished: Range<Offset>) {
        let Order::Known(lines) = &mut self.order else { return };
        for next in lines.remove_heads(finished) {
            self.runs.change(next..next + 1, |_| true, &State::Available);
        }
    }
}
