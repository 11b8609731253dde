//! Handles Heartbeat, and checks the member and the generation that a request names.

use super::group::{Group, Phase};
use crate::error::GroupError;
use crate::timers::Millis;

impl Group {
    /// Handles a heartbeat, which is answered at once.
    pub(crate) fn heartbeat(
        &mut self,
        member: &str,
        instance: Option<&str>,
        generation: i32,
        now: Millis,
    ) -> Result<(), GroupError> {
        self.check_alive()?;
        self.check_identity(member, instance)?;
        self.check_generation(generation)?;
        self.refresh_session(member, now);
        match self.phase {
            Phase::PreparingRebalance => Err(GroupError::RebalanceInProgress),
            Phase::CompletingRebalance | Phase::Stable => Ok(()),
            Phase::Empty | Phase::Dead => Err(GroupError::UnknownMember),
        }
    }

    /// Checks that the member is in the group, and that its instance id still belongs to it.
    pub(super) fn check_identity(&self, member: &str, instance: Option<&str>) -> Result<(), GroupError> {
        match instance {
            Some(instance) => match self.statics.get(instance) {
                None => Err(GroupError::UnknownMember),
                Some(current) if current != member => Err(GroupError::FencedInstance),
                Some(_) => Ok(()),
            },
            None if self.members.contains_key(member) => Ok(()),
            None => Err(GroupError::UnknownMember),
        }
    }

    pub(super) fn check_generation(&self, generation: i32) -> Result<(), GroupError> {
        if generation == self.generation { Ok(()) } else { Err(GroupError::IllegalGeneration) }
    }
}
