//! The part of the machine for *stranded* locks, whose share session ended with its leader or its connection.
//!
//! Clients neither acknowledge nor renew such a record, although their worker goes on with it. So the lock stays with
//! its member, and that member's next fetch gets the record again. No other member may get it, because a client that
//! fetches ahead may still be at work.
//!
//! A former leader's delivery does not count as an attempt. One of the present leader does, so that a record which
//! breaks its worker's connection still dies.

use super::Machine;
use crate::runs::{LockSession, Run, State};
use crate::types::Rules;
use highwater_ids::{LeaderEpoch, Offset};
use highwater_metadata::share_state::{from_steps, to_steps};
use highwater_proto::metadata::LockHolder;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Each write repeats the holders. The locks of further ones can only expire at a new leader.
const HOLDERS_MAX: usize = 2_000;
/// How long a leader renews inherited locks. The client of a job that hangs may send heartbeats for ever.
const RENEWALS_MAX: Duration = Duration::from_secs(3_600);

impl Machine {
    /// Returns the members of the locks, as the leader of `epoch` stores them.
    pub(crate) fn holders(&self, epoch: LeaderEpoch) -> Vec<LockHolder> {
        let mut found = BTreeMap::<_, Vec<i64>>::new();
        for run in self.runs.held().take_while(|_| self.is_ordered()) {
            if let State::Acquired { member, session, is_renewed, .. } = &run.state {
                let epoch = (*session != LockSession::OfFormerLeader && !run.needs_renewals()).then_some(epoch.0);
                found.entry((member, *is_renewed, epoch)).or_default().extend(run.offsets.start.0..run.offsets.end.0);
            }
        }
        let holders = found.into_iter().map(|((member, is_renewed, leader_epoch), offsets)| LockHolder {
            member: member.to_string(),
            offsets: to_steps(offsets),
            is_renewed,
            leader_epoch,
            has_left: false,
        });
        holders.take(HOLDERS_MAX).collect()
    }

    /// Gives the locks of a loaded state to their stored members, on the leader of `epoch`.
    pub(crate) fn adopt_holders(&mut self, epoch: LeaderEpoch) {
        for LockHolder { member, offsets, is_renewed, leader_epoch, .. } in std::mem::take(&mut self.extras.holders) {
            // A leader also loads again after a record has killed the group's last worker, and that delivery counts.
            let session = if leader_epoch == Some(epoch.0) { LockSession::Broken } else { LockSession::OfFormerLeader };
            let member: Arc<str> = member.into();
            for offset in from_steps(&offsets).map(Offset) {
                if let Some(until) = self.runs.at(offset).and_then(Run::locked_until) {
                    let state = State::Acquired { member: member.clone(), until, session, is_renewed };
                    self.runs.change(offset..offset + 1, |_| true, &state);
                }
            }
        }
    }

    pub(crate) fn has_stranded(&self, member: &Arc<str>) -> bool {
        self.runs.stranded(member, Offset::ZERO).next().is_some()
    }

    /// Notes that the member has lost its session.
    pub(crate) fn strand(&mut self, member: &str) {
        let held = self.runs.held().take_while(|_| self.is_ordered());
        for mut run in Vec::from_iter(held.filter(|run| run.is_held_by(member)).cloned()) {
            let lost = if run.needs_renewals() { LockSession::OfFormerLeader } else { LockSession::Broken };
            if let State::Acquired { session: session @ (LockSession::Open | LockSession::Resumed), .. } =
                &mut run.state
            {
                *session = lost;
                self.runs.change(run.offsets, |_| true, &run.state);
            }
        }
    }

    /// Renews locks in place of the living members that renewed them at a former leader.
    pub(crate) fn renew_stranded(&mut self, is_alive: impl Fn(&str) -> bool, rules: &Rules, now: Instant) {
        let goes_on = now < *self.renewals_end.get_or_insert(now + RENEWALS_MAX);
        let inherited = self.runs.held().filter(|run| run.needs_renewals());
        for mut run in Vec::from_iter(inherited.cloned()) {
            if let State::Acquired { member, until, is_renewed, .. } = &mut run.state
                && is_alive(member)
            {
                (*until, *is_renewed) = ((*until).max(now + rules.lock_duration), goes_on);
                self.runs.change(run.offsets, |_| true, &run.state);
            }
        }
    }

    /// Lets the stranded locks of a member run out whose records it cannot get again: they have had their last delivery,
    /// or they are `gone` from the log. Those that are gone with an unknown key end now, because they stop all keys.
    pub(crate) fn end_stranded(&mut self, member: &Arc<str>, gone: Range<Offset>, rules: &Rules, now: Instant) {
        let is_own = |run: &Run| run.stranded_with() == Some(member);
        let lacks_keys = self.unread_keys().is_some();
        for mut run in Vec::from_iter(self.runs.stranded(member, Offset::ZERO).cloned()) {
            let is_used_up = run.counted_deliveries() >= rules.delivery_limit;
            let within = run.offsets.start.max(gone.start)..run.offsets.end.min(gone.end);
            if lacks_keys {
                for part in self.runs.take(within, is_own) {
                    self.counts.released += part.records().unsigned_abs();
                    self.put_back(Run { delivery_count: part.counted_deliveries(), ..part }, rules, now);
                }
            } else if let State::Acquired { session, .. } = &mut run.state {
                *session = LockSession::Expiring;
                self.runs.change(if is_used_up { run.offsets } else { within }, is_own, &run.state);
            }
        }
    }

    /// Releases the records that a member got from a former leader, after it has closed its consumer. Renewed locks run
    /// out instead, because Java's client also leaves the group if a job goes on without renewals for five minutes.
    pub(crate) fn release_departed(&mut self, member: &str, rules: &Rules, now: Instant) {
        let is_chosen = |run: &Run| {
            run.is_held_by(member)
                && matches!(run.state, State::Acquired { session: LockSession::OfFormerLeader, is_renewed: false, .. })
        };
        self.counts.released += self.unlock(is_chosen, rules, now);
    }
}
