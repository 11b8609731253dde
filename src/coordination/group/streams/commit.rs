//! Commits the group's state through Raft, and then responds to the members that wait for it.

use super::group::Group;
use crate::effect::{Attempt, Effect};
use crate::error::GroupError;
use crate::settings::COMMIT_RETRY_MS;
use crate::timers::Millis;
use highwater_metadata::group_change::{GroupHeader, GroupMember};

impl Group {
    /// Starts a commit of the group's state. [`Group::committed`] handles its outcome.
    pub(super) fn write(&mut self) {
        let header = self.header();
        let stored = |id: &str| self.members.get(id).map(|member| GroupMember::Streams(member.stored.clone()));
        let (attempt, write) = self.draft.write(header, self.rebalance.clone(), stored);
        self.leavers.iter_mut().for_each(|leaver| leaver.is_written = true);
        (self.is_dirty, self.is_stored) = (false, true);
        (self.retry_at, self.writing) = (None, Some(attempt));
        self.effects.push(Effect::Commit { attempt, write });
    }

    pub(super) fn header(&self) -> GroupHeader {
        GroupHeader::Streams {
            epoch: self.epoch,
            topology: self.topology_blobs.clone(),
            targets_hash: self.pace.hash_to_store(self.targets_hash),
            shutdown_by: self.shutdown_by.clone(),
            is_whole: true,
        }
    }

    /// Handles the outcome of a write. After a failure the members that waited for it are refused, and ask again. The
    /// next write holds the same changes once more.
    pub(crate) fn committed(&mut self, attempt: Attempt, outcome: Result<(), GroupError>, now: Millis) -> Vec<Effect> {
        if outcome.is_ok() {
            self.draft.committed(attempt);
            for member in self.members.values_mut() {
                member.unsaved = member.unsaved.filter(|since| *since > attempt);
            }
        }
        if self.writing.take_if(|writing| *writing == attempt).is_none() {
            return Vec::new();
        }
        let written = self.parked.iter().filter(|(_, parked)| parked.is_written).map(|(id, _)| id.clone());
        let written: Vec<String> = written.collect();
        for leaver in self.leavers.extract_if(.., |leaver| leaver.is_written) {
            self.effects.push(leaver.response(outcome.clone()));
        }
        match outcome {
            Ok(()) => {
                self.rebalance = None;
                written.iter().for_each(|id| self.respond(id, now));
                self.process_changes(now);
            }
            Err(error) => {
                for id in &written {
                    if let Some(parked) = self.parked.remove(id) {
                        self.refuse(parked.ticket, error.clone());
                    }
                    self.restart_deadlines(id, now);
                }
                self.is_dirty = true;
                self.retry_at = Some(now + COMMIT_RETRY_MS);
            }
        }
        self.take_effects()
    }
}
