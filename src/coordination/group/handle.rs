//! One group under its lock: the state machine, its offsets, and the requests that are parked.

use super::classic::requests::{Joined, Synced};
use super::consumer::requests::HeartbeatAnswer;
use super::effect::{Attempt, Effect, Ticket};
use super::error::GroupError;
use super::machine::Machine;
use super::memory::{GroupAccount, GroupUsage, PartitionTotals};
use super::offsets::committed::Offsets;
use super::revisions::Revisions;
use super::streams::requests::HeartbeatResponse;
use super::timers::Millis;
use super::unheard_statics::UnheardStatics;
use highwater_metadata::group_change::GroupWrite;
use highwater_platform::clock;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use tokio::sync::oneshot;

/// A deadline that is checked later than this was missed because this process did not run.
const LATE_DEADLINE_MS: Millis = 1_000;
/// The least time between two restarts of a group's sessions for that reason.
const RESTART_INTERVAL_MS_MIN: Millis = 120_000;
/// The heap of a group's entries in the maps of its partition. Its name is there twice, and once in the handle.
const ENTRIES_BYTES: usize = 192;

/// The channel for the answer to a parked request.
pub(crate) enum AnswerSender {
    Join(oneshot::Sender<Result<Joined, GroupError>>),
    Sync(oneshot::Sender<Result<Synced, GroupError>>),
    Streams(oneshot::Sender<Result<HeartbeatResponse, GroupError>>),
    /// A heartbeat of the consumer protocol.
    Heartbeat(oneshot::Sender<Result<HeartbeatAnswer, GroupError>>),
}

/// A change of one group that is to be committed through Raft.
#[allow(clippy::large_enum_variant, reason = "nearly all are writes")]
pub(crate) enum Proposal {
    Write {
        attempt: Attempt,
        write: GroupWrite,
    },
    /// Removes the group, and reports the outcome.
    Remove(oneshot::Sender<Result<(), GroupError>>),
}

/// A group that this broker coordinates.
pub(crate) struct GroupHandle {
    pub group: String,
    state: Mutex<GroupState>,
}

/// The state of one group that its lock guards.
pub(crate) struct GroupState {
    pub machine: Machine,
    pub offsets: Offsets,
    pub unheard_statics: UnheardStatics,
    parked: BTreeMap<Ticket, AnswerSender>,
    tickets: u64,
    /// The newest change that the committer has not taken yet. Raft gets a group's writes one after the other.
    proposed: Option<Box<Proposal>>,
    is_committing: bool,
    /// Kept for the committer.
    pub revisions: Revisions,
    account: GroupAccount,
    /// When the group last had a member or a commit, or was loaded, by the wall clock.
    pub used_ms: i64,
    /// The group has had a member or a commit since it was loaded.
    pub is_resumed: bool,
    /// The time at which the group went on in the cluster from which it has its mark of lost progress, or 0.
    pub inherited_ms: i64,
    /// The deadline under which the timers hold this group.
    pub scheduled: Option<Millis>,
    /// The last deadline was checked too late.
    is_late: bool,
    sessions_restarted_at: Option<Millis>,
}

/// Work that the caller of [`GroupState::perform`] does once it has released the lock.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct FollowUp {
    /// The committer does not have this group in its queue yet, and must be told.
    pub starts_commit: bool,
    /// The group has been empty for long. It is removed if it has no offsets.
    pub is_long_empty: bool,
}

impl GroupHandle {
    pub(crate) fn new(group: String, machine: Machine, offsets: Offsets, totals: Arc<PartitionTotals>) -> GroupHandle {
        let mut state = GroupState {
            machine,
            offsets,
            unheard_statics: UnheardStatics::default(),
            parked: BTreeMap::new(),
            tickets: 0,
            proposed: None,
            is_committing: false,
            revisions: Revisions::default(),
            account: GroupAccount::new(totals),
            used_ms: clock::wall_ms(),
            is_resumed: false,
            inherited_ms: 0,
            scheduled: None,
            is_late: false,
            sessions_restarted_at: None,
        };
        state.count(&group);
        GroupHandle { group, state: Mutex::new(state) }
    }

    /// Locks the group. The lock is never held over an await.
    pub(crate) fn lock(&self) -> LockedGroup<'_> {
        LockedGroup { name: &self.group, state: self.state.lock(), is_changed: false }
    }
}

/// Counts a changed group's memory when its lock is released, so that no change is missed.
pub(crate) struct LockedGroup<'a> {
    name: &'a str,
    state: MutexGuard<'a, GroupState>,
    is_changed: bool,
}

impl Deref for LockedGroup<'_> {
    type Target = GroupState;

    fn deref(&self) -> &GroupState {
        &self.state
    }
}

impl DerefMut for LockedGroup<'_> {
    fn deref_mut(&mut self) -> &mut GroupState {
        self.is_changed = true;
        &mut self.state
    }
}

impl Drop for LockedGroup<'_> {
    fn drop(&mut self) {
        if self.is_changed {
            self.state.count(self.name);
        }
    }
}

impl GroupState {
    fn count(&mut self, name: &str) {
        let GroupState { machine, offsets, account, .. } = self;
        account.set(GroupUsage {
            group_bytes: size_of::<GroupHandle>() + ENTRIES_BYTES + 3 * name.len() + machine.heap_bytes(),
            member_bytes: machine.bytes(),
            offset_bytes: offsets.visible_bytes(),
            pending_bytes: offsets.pending_bytes(),
            share_state_bytes: offsets.shares.heap_bytes(),
            is_unused: (machine.is_dormant() || machine.is_dead()) && offsets.is_empty(),
            has_standalone_write: matches!(machine, Machine::Classic(_)) && machine.is_unused() && !offsets.is_empty(),
        });
    }

    /// Makes the group dormant if it is empty, and no request or write is under way.
    pub(crate) fn sleep_if_idle(&mut self) {
        if self.machine.is_empty() && !self.is_committing && self.parked.is_empty() {
            self.machine.sleep_if_idle();
            // An emptied map would keep its last node.
            (self.parked, self.unheard_statics) = Default::default();
        }
    }

    /// Parks a request until an effect answers it. Bound: a member has at most one parked request of each kind, and the
    /// number of members is bounded.
    pub(crate) fn park(&mut self, answer: AnswerSender) -> Ticket {
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        self.parked.insert(ticket, answer);
        ticket
    }

    /// Decides whether sessions start anew, because a deadline was checked `late` milliseconds after it was due. A long
    /// delay means that this process did not run. Restarts are rare, because on a host that is always late, sessions
    /// would otherwise never end.
    pub(crate) fn should_restart_sessions(&mut self, late: Millis, now: Millis) -> bool {
        let was_late = std::mem::replace(&mut self.is_late, late > LATE_DEADLINE_MS);
        let is_rested = self.sessions_restarted_at.is_none_or(|at| now.saturating_sub(at) >= RESTART_INTERVAL_MS_MIN);
        let renews = self.is_late && !was_late && is_rested;
        if renews {
            self.sessions_restarted_at = Some(now);
        }
        renews
    }

    pub(crate) fn parked_joins(&self) -> usize {
        self.parked.values().filter(|sender| matches!(sender, AnswerSender::Join(_))).count()
    }

    /// Answers parked requests and notes writes to commit. An answer to a client that went away is dropped.
    pub(crate) fn perform(&mut self, effects: Vec<Effect>) -> FollowUp {
        let mut follow_up = FollowUp::default();
        for effect in effects {
            match effect {
                Effect::Joined(ticket, answer) => {
                    if let Some(AnswerSender::Join(sender)) = self.parked.remove(&ticket) {
                        let _gone = sender.send(answer);
                    }
                }
                Effect::StreamsAnswered(ticket, answer) => {
                    if let Some(AnswerSender::Streams(sender)) = self.parked.remove(&ticket) {
                        let _gone = sender.send(answer);
                    }
                }
                Effect::Synced(ticket, answer) => {
                    if let Some(AnswerSender::Sync(sender)) = self.parked.remove(&ticket) {
                        let _gone = sender.send(answer);
                    }
                }
                Effect::HeartbeatAnswered(ticket, answer) => {
                    if let Some(AnswerSender::Heartbeat(sender)) = self.parked.remove(&ticket) {
                        let _gone = sender.send(answer);
                    }
                }
                Effect::Commit { attempt, mut write } => {
                    if let Some(rebalance) = &mut write.rebalance {
                        rebalance.at_ms = clock::wall_ms();
                    }
                    follow_up.starts_commit |= self.propose(Proposal::Write { attempt, write });
                }
                Effect::LongEmpty => follow_up.is_long_empty = true,
            }
        }
        follow_up
    }

    /// Replaces the change that is waiting for the committer. Returns true if the committer must be told.
    pub(crate) fn propose(&mut self, proposal: Proposal) -> bool {
        self.proposed = Some(Box::new(proposal));
        !std::mem::replace(&mut self.is_committing, true)
    }

    /// Continues from the state that another coordinator wrote. The caller answers the parked requests.
    pub(crate) fn restart(&mut self, machine: Machine, revision: u64) {
        self.machine = machine;
        self.revisions = Revisions::at(revision);
        self.proposed = None;
    }

    /// Takes the waiting change. The committer calls this once each time that it is told of the group.
    pub(crate) fn take_proposal(&mut self) -> Option<Proposal> {
        self.proposed.take().map(|proposal| *proposal)
    }

    /// Ends the commit that is under way. Returns true if another change is waiting.
    pub(crate) fn finish_commit(&mut self) -> bool {
        self.is_committing = self.proposed.is_some();
        self.is_committing
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::GroupMemory;
    use crate::settings::Settings;
    use highwater_ids::BrokerId;

    #[test]
    fn sessions_restart_at_the_first_late_check_only() {
        let machine = Machine::new(Settings::for_tests().rules, 0);
        let totals = PartitionTotals::new(GroupMemory::new(&Settings::for_tests().pools, BrokerId(1)));
        let handle = GroupHandle::new("g".into(), machine, Offsets::default(), totals);
        let mut state = handle.lock();
        assert!(!state.should_restart_sessions(LATE_DEADLINE_MS, 50_000));
        assert!(state.should_restart_sessions(LATE_DEADLINE_MS + 1, 100_000));
        assert!(!state.should_restart_sessions(60_000, 900_000), "the check before this one was late too");
        assert!(!state.should_restart_sessions(0, 901_000), "in time");
        assert!(state.should_restart_sessions(2_000, 902_000));
        assert!(!state.should_restart_sessions(0, 903_000));
        assert!(!state.should_restart_sessions(2_000, 904_000), "the last restart was too recent");
        assert!(!state.should_restart_sessions(0, 905_000));
        assert!(state.should_restart_sessions(2_000, 902_000 + RESTART_INTERVAL_MS_MIN));
    }
}
