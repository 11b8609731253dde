//! Handles the events of consumer, share and streams groups that are not requests: deadlines, the outcome of a write,
//! and the end of the group on this coordinator.
//!
//! ```text
//! an event ─→ process_changes: a new epoch, a write ─→ Raft ─→ committed ─→ respond ─→ process_changes
//! ```
//!
//! A group has one write under way at a time. Changes that arrive meanwhile share the next epoch and the next write. A
//! member is told only the state that is committed.

use super::effect::{Attempt, Effect};
use super::error::GroupError;
use super::group_core::{GroupCore, Leaver};
use super::settings::COMMIT_RETRY_MS;
use super::timers::Millis;
use highwater_metadata::group_change::RebalanceReason;

/// The times at which a member is removed.
pub(crate) struct Deadlines {
    /// The end of the session. It counts only while no request of the member is parked.
    pub session: Millis,
    /// The end of the time for the member's part in a rebalance.
    pub rebalance: Option<Millis>,
}

/// Each type of group supplies the first methods, and gets the others.
pub(crate) trait Upkeep {
    /// The part of a parked request that its response depends on.
    type Report;
    /// Whether a failed write also refuses the members that left after it began. Otherwise they wait for the next.
    const REFUSES_LATER_LEAVERS: bool = true;

    fn core(&self) -> &GroupCore<Self::Report>;

    fn core_mut(&mut self) -> &mut GroupCore<Self::Report>;

    /// Lists all members by their ids.
    fn deadlines(&self) -> impl Iterator<Item = (&String, Deadlines)>;

    /// Gives a member its whole session again, and its whole time for its part in a rebalance.
    fn restart_deadlines(&mut self, id: &str, now: Millis);

    /// Removes a member, and asks for a new epoch.
    fn remove_member(&mut self, id: &str, reason: RebalanceReason, now: Millis);

    /// Responds to a member's parked request with its committed state, and renews its session.
    fn respond(&mut self, id: &str, now: Millis);

    /// Completes an event: begins a new epoch if there is a reason for one, moves waiting members towards their
    /// targets, and then writes the changes or responds. It does nothing while a write is under way.
    fn process_changes(&mut self, now: Millis);

    /// Responds to the parked requests whose members have no uncommitted changes. The others wait for the write.
    fn respond_or_await_write(&mut self, now: Millis) {
        for id in self.core().parked_ids() {
            let core = self.core_mut();
            match core.parked.get_mut(&id) {
                Some(parked) if core.draft.is_changed(&id) => parked.awaits_write = true,
                _ => self.respond(&id, now),
            }
        }
    }

    /// Handles the outcome of a write. After a failure the members that waited for it are refused, and ask again. The
    /// next write holds the same changes once more.
    fn committed(&mut self, attempt: Attempt, outcome: Result<(), GroupError>, now: Millis) -> Vec<Effect> {
        let core = self.core_mut();
        // A later number than ours belongs to the unused classic group that a share group has replaced.
        if outcome.is_ok() && attempt < core.draft.next() {
            core.draft.committed(attempt);
        }
        if core.writing.take_if(|writing| *writing == attempt).is_none() {
            return Vec::new();
        }
        let waiting = core.parked.iter().filter(|(_, parked)| parked.awaits_write);
        let waiting: Vec<String> = waiting.map(|(id, _)| id.clone()).collect();
        let refuses_all = outcome.is_err() && Self::REFUSES_LATER_LEAVERS;
        let leavers: Vec<Leaver> = core.leavers.extract_if(.., |it| refuses_all || it.since <= attempt).collect();
        match outcome {
            Ok(()) => {
                core.rebalance = None;
                waiting.iter().for_each(|id| self.respond(id, now));
                self.core_mut().effects.extend(leavers.into_iter().map(|leaver| leaver.response));
                self.process_changes(now);
            }
            Err(error) => {
                (core.is_dirty, core.retry_at) = (true, Some(now + COMMIT_RETRY_MS));
                waiting.iter().for_each(|id| core.refuse_parked(id, &error));
                core.effects.extend(leavers.into_iter().map(|leaver| leaver.request.refusal(error.clone())));
                waiting.iter().for_each(|id| self.restart_deadlines(id, now));
            }
        }
        self.core_mut().take_effects()
    }

    /// Handles the deadlines that have passed: removes members whose time is over, begins a postponed epoch, repeats a
    /// failed write, and reports a group that has been empty for long.
    fn tick(&mut self, now: Millis) -> Vec<Effect> {
        if self.core().end_error.is_some() {
            return Vec::new();
        }
        if self.core().earliest_deadline.is_some_and(|earliest| earliest <= now) {
            self.expire(now);
        }
        let core = self.core_mut();
        for deadline in [&mut core.retry_at, &mut core.delay_until, &mut core.pace.due_at] {
            deadline.take_if(|at| *at <= now);
        }
        if core.retry_at.is_none() {
            self.process_changes(now);
        }
        let core = self.core_mut();
        if core.empty_check.is_some_and(|at| at <= now) {
            core.note_empty(now);
            core.effects.push(Effect::LongEmpty);
        }
        core.take_effects()
    }

    /// Removes the members that missed a deadline.
    fn expire(&mut self, now: Millis) {
        let (mut gone, mut earliest) = (Vec::new(), None);
        for (id, Deadlines { session, rebalance }) in self.deadlines() {
            let session = (!self.core().parked.contains_key(id)).then_some(session);
            if session.is_some_and(|at| at <= now) {
                gone.push((id.clone(), RebalanceReason::MemberTimedOut(id.clone())));
            } else if rebalance.is_some_and(|at| at <= now) {
                gone.push((id.clone(), RebalanceReason::MemberTooSlow(id.clone())));
            } else {
                earliest = [earliest, session, rebalance].into_iter().flatten().min();
            }
        }
        self.core_mut().earliest_deadline = earliest;
        gone.into_iter().for_each(|(id, reason)| self.remove_member(&id, reason, now));
    }

    /// Returns when [`Upkeep::tick`] has something to do if no other event comes before. The time may be too early, but
    /// never too late.
    fn next_deadline(&self) -> Option<Millis> {
        let core = self.core();
        let all = [core.earliest_deadline, core.retry_at, core.delay_until, core.pace.due_at, core.empty_check];
        all.into_iter().flatten().min().filter(|_| core.end_error.is_none())
    }

    /// Restarts every session. The coordinator was asleep or is new, so it cannot tell whether its members were silent.
    fn restart_sessions(&mut self, now: Millis) {
        let ids: Vec<String> = self.deadlines().map(|(id, _)| id.clone()).collect();
        ids.iter().for_each(|id| self.restart_deadlines(id, now));
    }

    /// Ends the group on this coordinator, because the coordinator moved or the group is deleted.
    fn end(&mut self, why: GroupError) -> Vec<Effect> {
        self.core_mut().end(why)
    }

    /// Brings an empty group back after its deletion failed.
    fn revive_empty(&mut self, now: Millis) {
        assert!(self.deadlines().next().is_none(), "only empty groups are deleted");
        self.core_mut().end_error = None;
        self.core_mut().note_empty(now);
    }
}
