//! Decides which members may commit and fetch offsets.

use super::group::Group;
use super::member::Member;
use crate::error::GroupError;
use crate::offsets::requests::OffsetCommit;

impl Group {
    /// Checks whether the caller may commit offsets of these partitions now. `epoch` is the member's epoch, or a
    /// classic member's generation. `knows_epochs` tells whether the request's version supports member epochs. An older
    /// epoch is accepted if the member has held all the partitions since then (KIP-1251).
    pub(crate) fn check_offset_commit<'a>(
        &self,
        member: &str,
        instance: Option<&str>,
        epoch: i32,
        knows_epochs: bool,
        mut partitions: impl Iterator<Item = (&'a str, i32)>,
    ) -> Result<(), GroupError> {
        self.core.check_alive()?;
        // The caller is an operator, or a consumer that assigns its own partitions.
        if epoch < 0 && self.members.is_empty() {
            return Ok(());
        }
        // The error must say "fenced", not "unknown", so that the client does not come back.
        if instance.and_then(|instance| self.statics.get(instance)).is_some_and(|current| current != member) {
            return Err(GroupError::FencedInstance);
        }
        if !knows_epochs && self.members.get(member).is_some_and(|member| !member.is_classic()) {
            return Err(GroupError::UnsupportedVersion);
        }
        let known = self.members.get(member).ok_or(GroupError::UnknownMember)?;
        let has_since = |(topic, partition): (&str, i32)| {
            let owner = self.core.image.topic_ids.get(topic).and_then(|topic| self.owners.get(&(*topic, partition)));
            owner.is_some_and(|owner| *owner.member == *member && owner.since <= epoch)
        };
        let current = known.stored.member_epoch;
        if epoch == current || epoch < current && partitions.all(has_since) { Ok(()) } else { Err(other_epoch(known)) }
    }

    /// Checks whether a producer may commit these offsets in its transaction.
    pub(crate) fn check_transactional_commit(&self, commit: &OffsetCommit) -> Result<(), GroupError> {
        if !commit.names_member() {
            return self.core.check_alive();
        }
        let partitions = commit.offsets.iter().map(|write| (&*write.topic, write.partition));
        match self.check_offset_commit(&commit.member, commit.instance.as_deref(), commit.generation, true, partitions)
        {
            // Producers know only the error of the classic protocol.
            Err(GroupError::StaleMemberEpoch) => Err(GroupError::IllegalGeneration),
            checked => checked,
        }
    }

    /// Checks whether the caller may fetch offsets now. A caller that names no member always may.
    pub(crate) fn check_offset_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), GroupError> {
        self.core.check_alive()?;
        match member {
            None if epoch < 0 => Ok(()),
            member => self.check_member_epoch(member.unwrap_or_default(), epoch),
        }
    }

    fn check_member_epoch(&self, id: &str, epoch: i32) -> Result<(), GroupError> {
        let member = self.members.get(id).ok_or(GroupError::UnknownMember)?;
        let stored = &member.stored;
        // The member cannot know its new epoch while that is being committed. Until then it keeps its partitions and
        // names the previous epoch.
        let is_on_its_way = member.has_unsent_changes && self.core.draft.is_changed(id);
        let is_before = (1..stored.member_epoch).contains(&epoch) && epoch == stored.previous_epoch;
        if epoch == stored.member_epoch || is_on_its_way && is_before { Ok(()) } else { Err(other_epoch(member)) }
    }
}

/// Returns the error for an epoch or generation that is not the member's.
fn other_epoch(member: &Member) -> GroupError {
    if member.is_classic() { GroupError::IllegalGeneration } else { GroupError::StaleMemberEpoch }
}
