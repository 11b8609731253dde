//! Decides which members may commit and fetch offsets.

use super::group::Group;
use crate::error::GroupError;
use crate::offsets::requests::OffsetCommit;
use highwater_metadata::streams_group::Task;
use std::collections::{BTreeMap, BTreeSet};

impl Group {
    /// Checks whether the caller may commit offsets of these partitions now. `knows_epochs` tells whether the request's
    /// version supports member epochs. An older epoch passes if the member has had all the partitions' tasks since then,
    /// because the coordinator raises an epoch before the member hears of it (KIP-1251).
    pub(crate) fn check_offset_commit<'a>(
        &self,
        member: &str,
        epoch: i32,
        knows_epochs: bool,
        mut partitions: impl Iterator<Item = (&'a str, i32)>,
    ) -> Result<(), GroupError> {
        self.core.check_alive()?;
        // The caller is an operator.
        if epoch < 0 && self.members.is_empty() {
            return Ok(());
        }
        let stored = &self.members.get(member).ok_or(GroupError::UnknownMember)?.stored;
        if !knows_epochs {
            return Err(GroupError::UnsupportedVersion);
        }
        if epoch >= stored.member_epoch {
            return if epoch == stored.member_epoch { Ok(()) } else { Err(GroupError::StaleMemberEpoch) };
        }
        let readers = self.topology.indexed().flat_map(|(index, one)| one.inputs().map(move |name| (&**name, index)));
        let readers: BTreeMap<&str, u16> = readers.collect();
        let has_since = |(topic, partition): (&str, i32)| {
            let task = readers.get(topic).map(|subtopology| Task { subtopology: *subtopology, partition });
            task.and_then(|task| stored.active_since.get(&task)).is_some_and(|since| *since <= epoch)
        };
        if partitions.all(has_since) { Ok(()) } else { Err(GroupError::StaleMemberEpoch) }
    }

    /// Checks whether a producer may commit these offsets in its transaction.
    pub(crate) fn check_transactional_commit(&self, commit: &OffsetCommit) -> Result<(), GroupError> {
        if !commit.names_member() {
            return self.core.check_alive();
        }
        let partitions = commit.offsets.iter().map(|write| (&*write.topic, write.partition));
        match self.check_offset_commit(&commit.member, commit.generation, true, partitions) {
            // Producers know only the error of the classic protocol.
            Err(GroupError::StaleMemberEpoch) => Err(GroupError::IllegalGeneration),
            checked => checked,
        }
    }

    /// Checks whether the caller may fetch offsets now. A caller that names no member always may.
    pub(crate) fn check_offset_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), GroupError> {
        self.core.check_alive()?;
        if member.is_none() && epoch < 0 {
            return Ok(());
        }
        let id = member.unwrap_or_default();
        let member = self.members.get(id).ok_or(GroupError::UnknownMember)?;
        // The member cannot know its new epoch while that is being committed.
        let is_on_its_way = self.core.draft.is_changed(id) && epoch > 0 && epoch == member.stored.previous_epoch;
        if epoch == member.stored.member_epoch || is_on_its_way { Ok(()) } else { Err(GroupError::StaleMemberEpoch) }
    }

    /// Returns the topics whose offsets the application commits.
    pub(crate) fn input_topics(&self) -> BTreeSet<String> {
        self.topology.subtopologies.iter().flat_map(|subtopology| subtopology.inputs().cloned()).collect()
    }
}
