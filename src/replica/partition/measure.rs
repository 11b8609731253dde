//! Figures of one partition for the metrics. Nothing here waits long for the partition's lock, because a hanging disk
//! may hold it just when the metrics matter most.

use super::Partition;
use super::state::Role;
use highwater_config::topic::Durability;
use highwater_ids::*;
use std::time::{Duration, Instant};

const LOCK_WAIT_MAX: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, Default)]
pub struct FollowerLag {
    pub records: u64,
    /// The age of the oldest missing record. Zero outside the ISR.
    pub time: Duration,
}

impl Partition {
    /// Returns the size of the log, and on a leader reports each follower's lag. `None` if the partition is busy.
    pub fn measure(&self, now: Instant, mut report: impl FnMut(BrokerId, FollowerLag)) -> Option<u64> {
        let state = self.state.try_lock_for(LOCK_WAIT_MAX)?;
        let log = state.log.as_ref()?;
        if let Role::Leader(leader) = &state.role {
            for follower in leader.followers() {
                let (records, time) = (leader.lag_records(follower, log.log_end()), leader.lag_time(follower, now));
                report(follower.broker, FollowerLag { records, time });
            }
        }
        Some(log.size_bytes())
    }

    /// Whether an append that ends at `end` has no sync left to wait for. Never waits, because serving threads ask: a
    /// busy partition counts as not synced.
    pub fn has_synced(&self, end: Offset) -> bool {
        self.state.try_lock().is_some_and(|state| {
            state.durability != Durability::Sync || state.log.as_ref().is_none_or(|log| log.durable_end() >= end)
        })
    }
}
