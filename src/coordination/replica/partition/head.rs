//! Replicas of a partition that is no longer tiered, and whose logs begin later than another replica's.

use super::Partition;
use super::state::PartitionState;
use highwater_ids::*;
use highwater_log::partition::compaction::prepend::Prefix;
use highwater_tier::partition::steps::HeadCopy;
use std::io;

impl Partition {
    /// Returns the oldest records that this replica lacks, and a replica that has them.
    pub(crate) fn missing_head(&self) -> Option<HeadCopy> {
        self.missing_head_in(&self.state.lock())
    }

    pub(super) fn missing_head_in(&self, state: &PartitionState) -> Option<HeadCopy> {
        let (log, role) = (state.online_log()?, &state.role);
        let (holder, start, removed_tombstones_end) = match role.leader() {
            // Without a stored log start, a follower's older records may be deleted ones.
            Some(_) if state.tier.is_none() => return None,
            Some(leader) => {
                let known = leader.followers().filter(|one| one.end.is_some() && leader.is_in_isr(one.broker));
                known.min_by_key(|one| one.log_start).map(|one| (one.broker, one.log_start, Offset::ZERO))?
            }
            None => (role.hint().leader?, role.leader_log()?.start, role.leader_log()?.removed_tombstones_end),
        };
        if start >= log.log_start() {
            return None;
        }
        let deleted_end = match &state.tier {
            // The other disk may have values whose tombstones are gone from the records that were downloaded here.
            Some(_) if log.compaction().removed_tombstones_end > log.log_start() => return None,
            Some(tier) => tier.final_start()?,
            None => self.node.image.load().has_ended_tiering(self.id).then_some(Offset::ZERO)?,
        };
        let offsets = start.max(deleted_end)..log.log_start();
        (!offsets.is_empty()).then(|| HeadCopy { holder, epoch: role.epoch(), offsets, removed_tombstones_end })
    }

    /// Returns whether the log now begins with `prefix`, which was read in `epoch`. Waits for the disk.
    pub(crate) fn prepend_head(&self, prefix: Prefix, epoch: LeaderEpoch) -> io::Result<bool> {
        self.prepend_if(prefix, |state| state.role.epoch() == epoch)
    }

    /// Returns the followers that lack the oldest records of this leader, if the partition was tiered.
    pub fn followers_without_head(&self) -> Vec<BrokerId> {
        if !self.node.image.load().has_ended_tiering(self.id) {
            return Vec::new();
        }
        let state = self.state.lock();
        let Ok((log, leader)) = state.leading(LeaderEpoch::NONE) else { return Vec::new() };
        leader.followers().filter(|one| one.log_start > log.log_start()).map(|one| one.broker).collect()
    }
}
