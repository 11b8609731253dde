//! Deletes expired offsets, and removes the groups that have neither members nor offsets.
//!
//! Both work in steps, and wait for the writes of each step. So their memory is bounded however much is due.

use super::expiry::Expiry;
use crate::activity::GroupActivity;
use crate::coordinator::Coordinator;
use crate::error::GroupError;
use crate::handle::{GroupHandle, GroupState};
use crate::offsets_partition::OffsetsPartition;
use crate::runtime::GroupRuntime;
use crate::settings::{EXPIRED_GROUPS_PER_STEP_MAX, EXPIRED_OFFSETS_PER_STEP_MAX};
use futures::future::{join_all, try_join_all};
use highwater_metadata::image::hold::HoldPart;
use highwater_platform::{clock, threads};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

/// The longest and the shortest time between two looks at the room that is left for groups.
const SWEEP_PAUSE_MAX: Duration = Duration::from_secs(1);
const SWEEP_PAUSE_MIN: Duration = Duration::from_millis(100);
/// Unused groups are looked for so many times in each `offsets.retention.check.interval.ms`.
const SWEEPS_PER_INTERVAL: u64 = 10;

/// The number of tombstones in one step, and the outcomes of their appends.
type Deletions = (usize, Vec<oneshot::Receiver<Result<(), GroupError>>>);

impl Coordinator {
    /// Counts the expired offsets, and names some of their groups. Returns `None` while groups are being loaded. Costs
    /// O(offsets).
    pub fn expired_offsets(&self, named_max: usize) -> Option<(u64, Vec<String>)> {
        let (runtime, now_ms, mut total, mut groups) = (&self.runtime, clock::wall_ms(), 0, Vec::new());
        for partition in runtime.partitions() {
            for handle in partition.groups()? {
                let state = handle.lock();
                let activity = runtime.activity(&handle, &state);
                let expiry =
                    Expiry { activity: &activity, retention_ms: runtime.settings.offsets_retention_ms, now_ms };
                let count = expiry.count(&state.offsets);
                total += count as u64;
                groups.extend((count > 0 && groups.len() < named_max).then(|| handle.group.clone()));
            }
        }
        Some((total, groups))
    }
}

impl GroupRuntime {
    /// Runs passes until the coordinator is gone.
    pub(crate) async fn run_expirer(runtime: Weak<GroupRuntime>, interval: Duration) {
        loop {
            tokio::time::sleep(interval).await;
            let Some(runtime) = runtime.upgrade() else { return };
            runtime.expire(clock::wall_ms()).await;
        }
    }

    /// Removes unused groups once their time is over, or at once if they are in the way.
    pub(crate) async fn run_sweeper(runtime: Weak<GroupRuntime>, wake: Arc<Notify>) {
        let (mut swept_at, mut refusals) = (0, 0);
        loop {
            tokio::time::sleep(SWEEP_PAUSE_MIN).await;
            let _woken_or_due = tokio::time::timeout(SWEEP_PAUSE_MAX, wake.notified()).await;
            let Some(runtime) = runtime.upgrade() else { return };
            let (now, interval_ms) = (runtime.timers.now(), runtime.settings.expiry_interval_ms);
            let is_due = now - swept_at >= interval_ms.unsigned_abs() / SWEEPS_PER_INTERVAL;
            if is_due {
                swept_at = now;
            }
            runtime.assign_withheld_partitions();
            let (count, _) = runtime.memory.groups.pool().refusals();
            let has_refused = std::mem::replace(&mut refusals, count) < count;
            let mut partitions = runtime.partitions();
            partitions.retain(|partition| partition.totals.unused_groups() > 0);
            let (crowded, others): (Vec<_>, Vec<_>) =
                partitions.into_iter().partition(|partition| has_refused || runtime.is_crowded(partition));
            runtime.remove_unused_groups(&crowded, i64::MAX).await;
            if is_due {
                runtime.remove_unused_groups(&others, clock::wall_ms() - interval_ms).await;
            }
        }
    }

    /// Checks every group.
    pub(crate) async fn expire(self: &Arc<Self>, now_ms: i64) {
        let (partitions, mut offsets) = (self.partitions(), 0);
        for partition in &partitions {
            match self.expire_offsets(partition, now_ms).await {
                Ok(count) => offsets += count,
                Err(error) => logging::warn!(
                    partition = partition.id.partition,
                    %error,
                    "cannot delete expired offsets; the next check tries again"
                ),
            }
        }
        if offsets > 0 {
            logging::info!(offsets, "deleted expired offsets");
        }
        self.remove_unused_groups(&partitions, now_ms.saturating_sub(self.settings.expiry_interval_ms)).await;
    }

    async fn expire_offsets(&self, partition: &Arc<OffsetsPartition>, now_ms: i64) -> Result<usize, GroupError> {
        if self.image().holds(HoldPart::Cluster) {
            return Ok(0);
        }
        let (mut left, mut total) = (partition.groups().unwrap_or_default(), 0);
        while !left.is_empty() {
            let (runtime, partition) = (self.to_arc(), partition.clone());
            // A step may check a million offsets, so keep it off the threads that serve requests.
            let step = threads::spawn_blocking(move || (runtime.delete_expired(&partition, &mut left, now_ms), left));
            let (deletions, rest) = step.await.map_err(|_| GroupError::NotCoordinator)?;
            let (count, writes) = deletions?;
            try_join_all(writes.into_iter().map(|write| self.wait_for_write(write))).await?;
            (left, total) = (rest, total + count);
        }
        Ok(total)
    }

    /// Appends the tombstones of one step, and takes the groups that are done out of `left`.
    fn delete_expired(
        &self,
        partition: &Arc<OffsetsPartition>,
        left: &mut Vec<Arc<GroupHandle>>,
        now_ms: i64,
    ) -> Result<Deletions, GroupError> {
        let (mut count, mut writes) = (0, Vec::new());
        while writes.len() < EXPIRED_GROUPS_PER_STEP_MAX
            && let Some(handle) = left.pop()
        {
            let mut state = handle.lock();
            self.write_tombstones(partition, &handle, &mut state);
            let activity = self.activity(&handle, &state);
            let expiry = Expiry { activity: &activity, retention_ms: self.settings.offsets_retention_ms, now_ms };
            let tombstones = expiry.tombstones(&handle.group, &state.offsets, EXPIRED_OFFSETS_PER_STEP_MAX - count);
            if !tombstones.is_empty() {
                logging::debug!(group = handle.group, offsets = tombstones.len(), "deleting expired offsets");
                count += tombstones.len();
                writes.push(self.write_offsets(partition, &handle, &mut state, tombstones)?);
            }
            if count == EXPIRED_OFFSETS_PER_STEP_MAX {
                left.push(handle.clone());
                break;
            }
        }
        Ok((count, writes))
    }

    /// Removes the groups without members and offsets that were not used after `until_ms`.
    async fn remove_unused_groups(&self, partitions: &[Arc<OffsetsPartition>], until_ms: i64) {
        let mut removals = Vec::new();
        for partition in partitions {
            for handle in partition.groups().unwrap_or_default() {
                if self.end_if_unused(partition, &handle, until_ms) {
                    removals.push(self.tokio.spawn(self.to_arc().remove_unused(partition.clone(), handle)));
                }
                if removals.len() == EXPIRED_GROUPS_PER_STEP_MAX {
                    join_all(removals.drain(..)).await;
                }
            }
            tokio::task::yield_now().await;
        }
        join_all(removals).await;
    }

    fn end_if_unused(&self, partition: &Arc<OffsetsPartition>, handle: &Arc<GroupHandle>, until_ms: i64) -> bool {
        let is_due = |state: &GroupState| {
            self.has_nothing_to_keep(partition, &handle.group, state)
                && state.machine.is_empty()
                && match self.activity(handle, state) {
                    GroupActivity::Empty { since_ms: Some(since_ms) } => since_ms <= until_ms,
                    _ => state.used_ms <= until_ms,
                }
        };
        // An empty group that is awake may have given out a member id, so it keeps its whole time.
        let state = handle.lock();
        if !(is_due(&state) && (state.machine.is_dormant() || until_ms < i64::MAX)) {
            return false;
        }
        drop(state);
        self.with_group(partition, handle, |state, _| match is_due(state) {
            true => (true, state.machine.end(GroupError::NotAvailable)),
            false => (false, Vec::new()),
        })
    }

    /// Reads the image under the group's lock, so that it is no older than the one that the group last saw.
    fn activity(&self, handle: &GroupHandle, state: &GroupState) -> GroupActivity {
        match GroupActivity::of(&handle.group, state, &self.image()) {
            GroupActivity::Empty { since_ms: None } => GroupActivity::Empty { since_ms: Some(state.used_ms) },
            activity => activity,
        }
    }
}
