//! Decides who may fetch and commit the offsets of a group.

use super::{Machine, NOT_FOR_CONSUMERS, not_woken};
use crate::error::GroupError;
use crate::offsets::requests::OffsetCommit;
use crate::timers::Millis;

impl Machine {
    /// Checks that this caller may fetch offsets now; `None` if it names no member.
    pub(crate) fn check_offset_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), GroupError> {
        match self {
            // Anybody may fetch the offsets of a classic group. A share group has none.
            Machine::Classic(_) | Machine::Share(_) => Ok(()),
            Machine::Consumer(group) => group.check_offset_fetch(member, epoch),
            Machine::Streams(group) => group.check_offset_fetch(member, epoch),
            Machine::Dormant(_) => not_woken(),
        }
    }

    /// Checks that a producer may commit these offsets in its transaction now.
    pub(crate) fn check_transactional_commit(&self, commit: &OffsetCommit) -> Result<(), GroupError> {
        match self {
            Machine::Classic(group) => group.check_transactional_commit(commit),
            Machine::Consumer(group) => group.check_transactional_commit(commit),
            Machine::Share(_) => Err(NOT_FOR_CONSUMERS),
            Machine::Streams(group) => group.check_transactional_commit(commit),
            Machine::Dormant(_) => not_woken(),
        }
    }

    /// Checks that this caller may commit offsets of these partitions now. `knows_epochs` is true if the request's
    /// version carries member epochs (KIP-848).
    pub(crate) fn check_offset_commit<'a>(
        &mut self,
        member: &str,
        instance: Option<&str>,
        generation: i32,
        knows_epochs: bool,
        partitions: impl Iterator<Item = (&'a str, i32)>,
        now: Millis,
    ) -> Result<(), GroupError> {
        match self {
            Machine::Classic(group) => group.check_offset_commit(member, instance, generation, now),
            Machine::Consumer(group) => {
                group.check_offset_commit(member, instance, generation, knows_epochs, partitions)
            }
            Machine::Share(_) => Err(NOT_FOR_CONSUMERS),
            Machine::Streams(group) => group.check_offset_commit(member, generation, knows_epochs, partitions),
            Machine::Dormant(_) => not_woken(),
        }
    }
}
