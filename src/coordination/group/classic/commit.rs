//! Commits the group's state through Raft, and handles the outcome.

use super::group::{CommitKind, Committing, Group, Phase};
use crate::effect::{Attempt, Effect};
use crate::error::GroupError;
use crate::settings::COMMIT_RETRY_MS;
use crate::timers::Millis;
use bytes::Bytes;
use highwater_metadata::group_change::{GroupHeader, RebalanceReason};
use std::collections::BTreeMap;

impl Group {
    /// Starts a commit of the group's state. [`Group::committed`] handles its outcome.
    pub(super) fn commit(&mut self, kind: CommitKind) {
        let header = self.header();
        let assignments = match &kind {
            CommitKind::Assignment(assignments) => Some(assignments),
            CommitKind::Replacements(_) | CommitKind::Emptied => None,
        };
        if let Some(assignments) = assignments {
            self.assigned_bytes = self.assigned_bytes.max(assignments.values().map(Bytes::len).sum());
            self.mark_reassigned(assignments);
        }
        let rebalance = match &kind {
            CommitKind::Replacements(_) => None,
            CommitKind::Assignment(_) | CommitKind::Emptied => {
                self.causes.as_ref().map(|causes| causes.rebalance(self.generation, self.members.len()))
            }
        };
        let members = &self.members;
        let (attempt, write) = self.draft.write(header, rebalance, |id| {
            let member = members.get(id)?;
            let assignment = match assignments {
                Some(assignments) => assignments.get(id).cloned().unwrap_or_default(),
                None => member.assignment.clone(),
            };
            Some(member.stored(assignment))
        });
        self.committing = Some(Committing { attempt, kind });
        self.is_stored = true;
        self.effects.push(Effect::Commit { attempt, write });
    }

    /// Stores a group that has never had a member, if it `is_wanted` in the image.
    pub(crate) fn store_standalone(&mut self, is_wanted: impl FnOnce() -> bool) -> Vec<Effect> {
        if self.is_stored || self.phase != Phase::Empty || !is_wanted() {
            return Vec::new();
        }
        self.commit(CommitKind::Emptied);
        self.take_effects()
    }

    pub(super) fn header(&self) -> GroupHeader {
        GroupHeader::Classic {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            generation: self.generation,
            leader: self.leader.clone(),
            is_whole: true,
        }
    }

    /// Marks each member as changed if its assignment differs from the given one.
    fn mark_reassigned(&mut self, assignments: &BTreeMap<String, Bytes>) {
        for (id, member) in self.members.iter() {
            if assignments.get(id).map_or(&[][..], |given| given) != member.assignment {
                self.draft.mark_changed(id);
            }
        }
    }

    /// Abandons the commit that is under way. Raft may still apply its assignment. So the members whose assignments it
    /// changes count as changed, and the next write restores their present ones.
    pub(super) fn abandon_commit(&mut self) {
        if let Some(Committing { kind: CommitKind::Assignment(assignments), .. }) = self.committing.take() {
            self.mark_reassigned(&assignments);
        }
    }

    /// Handles the outcome of a commit. No request waits for a commit that was abandoned.
    pub(crate) fn committed(&mut self, attempt: Attempt, outcome: Result<(), GroupError>, now: Millis) -> Vec<Effect> {
        if outcome.is_ok() {
            self.draft.committed(attempt);
        }
        if self.committing.as_ref().is_none_or(|committing| committing.attempt != attempt) {
            return Vec::new();
        }
        let Some(committing) = self.committing.take() else { return Vec::new() };
        match (committing.kind, outcome) {
            (CommitKind::Assignment(assignments), Ok(())) => {
                self.causes = None;
                self.become_stable(&assignments, now);
            }
            (CommitKind::Assignment(_), Err(error)) => {
                self.answer_syncs(|_| Err(error.clone()), now);
                // If the coordinator moved, the new one decides. Otherwise every member joins again.
                if error != GroupError::NotCoordinator {
                    self.prepare_rebalance(RebalanceReason::NotCommitted, None, now);
                }
            }
            (CommitKind::Replacements(told), Ok(())) => {
                self.answer_replacements(told, now);
                self.commit_replacements();
            }
            (CommitKind::Replacements(told), Err(error)) => {
                for id in told.keys() {
                    let ticket = self.take_joining(id);
                    self.refresh_session(id, now);
                    self.effects.extend(ticket.map(|ticket| Effect::Joined(ticket, Err(error.clone()))));
                }
                self.commit_replacements();
            }
            (CommitKind::Emptied, Ok(())) => self.causes = None,
            // If the coordinator moved, the new one still finds the members in the image, and waits until their
            // sessions end.
            (CommitKind::Emptied, Err(GroupError::NotCoordinator)) => {}
            (CommitKind::Emptied, Err(_)) => self.retry_emptied_at = Some(now + COMMIT_RETRY_MS),
        }
        self.take_effects()
    }
}
