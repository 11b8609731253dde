//! Decides which members may commit offsets. Anybody may fetch the offsets of a classic group.

use super::group::{Group, Phase};
use crate::error::GroupError;
use crate::offsets::requests::OffsetCommit;
use crate::timers::Millis;

impl Group {
    /// Checks whether the caller may commit offsets now. It may while members are joining again, because it still owns
    /// its partitions.
    pub(crate) fn check_offset_commit(
        &mut self,
        member: &str,
        instance: Option<&str>,
        generation: i32,
        now: Millis,
    ) -> Result<(), GroupError> {
        self.check_alive()?;
        if generation < 0 && self.phase == Phase::Empty {
            // A consumer that assigns its own partitions, or an operator who resets offsets.
            return Ok(());
        }
        if generation >= 0 || !member.is_empty() || instance.is_some() {
            self.check_identity(member, instance)?;
            self.check_generation(generation)?;
        } else {
            return Err(GroupError::UnknownMember);
        }
        if self.phase == Phase::CompletingRebalance {
            return Err(GroupError::RebalanceInProgress);
        }
        self.refresh_session(member, now);
        Ok(())
    }

    /// Checks whether a producer may commit these offsets in its transaction. A rebalance does not prevent that,
    /// because the next owner of a partition waits for the end of the transaction. The session is not renewed.
    pub(crate) fn check_transactional_commit(&self, commit: &OffsetCommit) -> Result<(), GroupError> {
        self.check_alive()?;
        if !commit.names_member() || commit.generation < 0 && self.phase == Phase::Empty {
            return Ok(());
        }
        self.check_identity(&commit.member, commit.instance.as_deref())?;
        self.check_generation(commit.generation)
    }
}
