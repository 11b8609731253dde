//! Commits the group's state through Raft, and then answers the members that wait for it.

use super::group::Group;
use super::member::Request;
use super::requests::HeartbeatAnswer;
use crate::effect::{Attempt, Effect};
use crate::error::GroupError;
use crate::settings::WAITING_MEMBER_INTERVAL_MS;
use crate::timers::Millis;
use highwater_metadata::group_change::{GroupHeader, GroupMember, MemberState, TopicPartitions};

/// The pause before a failed write is repeated.
const RETRY_MS: Millis = 500;

impl Group {
    /// Starts a commit of the group's state. [`Group::committed`] handles its outcome.
    pub(super) fn write(&mut self) {
        let header = self.header();
        let members = &self.members;
        let stored = |id: &str| members.get(id).map(|member| GroupMember::Consumer(member.stored.clone()));
        let (attempt, write) = self.draft.write(header, self.rebalance.clone(), stored);
        self.is_dirty = false;
        self.is_stored = true;
        self.retry_at = None;
        self.writing = Some(attempt);
        self.effects.push(Effect::Commit { attempt, write });
    }

    pub(super) fn header(&self) -> GroupHeader {
        GroupHeader::Consumer {
            epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            topics_hash: self.pace.hash_to_store(self.partition_counts.hash()),
            assignor: self.assignor.name().to_string(),
            is_whole: true,
        }
    }

    /// Handles the outcome of a write, and answers the members whose changes it held.
    pub(crate) fn committed(&mut self, attempt: Attempt, outcome: Result<(), GroupError>, now: Millis) -> Vec<Effect> {
        if outcome.is_ok() {
            self.draft.committed(attempt);
            for member in self.members.values_mut() {
                member.unsaved = member.unsaved.filter(|since| *since > attempt);
            }
        }
        if self.writing == Some(attempt) {
            self.writing = None;
            match outcome {
                Ok(()) => {
                    self.rebalance = None;
                    self.answer_written(now);
                    self.answer_leavers(Some(attempt));
                    self.process_changes(now);
                }
                Err(error) => self.fail(&error, now),
            }
        }
        self.take_effects()
    }

    fn answer_written(&mut self, now: Millis) {
        for id in self.parked_members.clone() {
            if self.members[&id].parked.as_ref().is_some_and(|parked| parked.is_written) {
                self.answer(&id, now);
            }
        }
    }

    /// Answers the members that left, if their departure belongs to this write. `None` stands for departures that no
    /// write holds.
    pub(super) fn answer_leavers(&mut self, attempt: Option<Attempt>) {
        let (done, left): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.leavers).into_iter().partition(|(_, _, held)| *held == attempt);
        self.leavers = left;
        self.effects.extend(done.into_iter().map(|(ticket, answer, _)| Effect::HeartbeatAnswered(ticket, Ok(answer))));
    }

    /// Handles a write that failed or whose outcome is unknown. The members that waited for it are refused, and ask
    /// again. The next write holds the same changes once more.
    fn fail(&mut self, error: &GroupError, now: Millis) {
        for id in self.parked_members.clone() {
            let member = self.members.get_mut(&id).expect("each parked request belongs to a member");
            if let Some(parked) = member.parked.take_if(|parked| parked.is_written) {
                self.parked_members.remove(&id);
                self.refuse(parked.request, error.clone());
                self.refresh_session(&id, now);
                self.restart_rebalance_deadline(&id, now);
            }
        }
        for (ticket, _, _) in std::mem::take(&mut self.leavers) {
            self.effects.push(Effect::HeartbeatAnswered(ticket, Err(error.clone())));
        }
        self.is_dirty = true;
        self.retry_at = Some(now + RETRY_MS);
    }

    /// Answers a member's parked request with its committed state.
    pub(super) fn answer(&mut self, id: &str, now: Millis) {
        self.parked_members.remove(id);
        let Some(member) = self.members.get_mut(id) else { return };
        let Some(parked) = member.parked.take() else { return };
        member.knows_its_id = true;
        member.has_unsent_changes = false;
        self.refresh_session(id, now);
        match parked.request {
            Request::Heartbeat(ticket) => {
                let answer = self.heartbeat_answer(id, parked.known.as_ref());
                self.effects.push(Effect::HeartbeatAnswered(ticket, Ok(answer)));
            }
            Request::Join(ticket) => self.answer_join(ticket, id, now),
        }
    }

    /// Builds the answer to a heartbeat. It leaves the assignment out if that is `known`, the one that the member
    /// already has.
    pub(super) fn heartbeat_answer(&self, id: &str, known: Option<&TopicPartitions>) -> HeartbeatAnswer {
        let member = &self.members[id];
        let (_, interval_ms) = self.session_and_heartbeat_ms();
        // A member that waits for others to release partitions sends heartbeats more often, so that the rebalance is
        // short.
        let waits = member.stored.state == MemberState::Unreleased;
        let interval_ms = if waits { interval_ms.min(WAITING_MEMBER_INTERVAL_MS) } else { interval_ms };
        HeartbeatAnswer {
            member: id.to_string(),
            epoch: member.stored.member_epoch,
            interval_ms,
            assignment: (known != Some(&member.stored.assigned)).then(|| member.stored.assigned.clone()),
        }
    }
}
