//! Searches at intervals for expired offsets, and for groups that have neither members nor offsets.

use super::expiry::Expiry;
use crate::activity::GroupActivity;
use crate::effect::Effect;
use crate::handle::GroupHandle;
use crate::offsets_partition::OffsetsPartition;
use crate::runtime::GroupRuntime;
use crate::settings::{EXPIRED_PER_GROUP_MAX, EXPIRED_PER_PASS_MAX};
use highwater_platform::{clock, threads};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The pause after a pass that stopped at its bound.
const PAUSE: Duration = Duration::from_secs(1);

/// Remembers empty groups between passes. Bound: the groups that this broker coordinates.
#[derive(Default)]
pub(crate) struct Expirer {
    /// When each empty group was first seen empty, for groups whose last member's departure is not recorded.
    empty_since: BTreeMap<String, i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pass {
    Whole,
    /// The pass stopped at its bound. The next one continues.
    Bounded,
}

impl Expirer {
    /// Runs passes until the coordinator is gone.
    pub(crate) async fn run(runtime: Weak<GroupRuntime>, interval: Duration) {
        let mut expirer = Expirer::default();
        let mut wait = interval;
        loop {
            tokio::time::sleep(wait).await;
            let Some(runtime) = runtime.upgrade() else { return };
            // A pass may check some hundred thousand offsets, so keep it off the threads that serve requests.
            let passed = threads::spawn_blocking(move || {
                let pass = expirer.pass(&runtime, clock::wall_ms());
                (expirer, pass)
            });
            let Ok((back, pass)) = passed.await else { return };
            expirer = back;
            wait = if pass == Pass::Whole { interval } else { PAUSE.min(interval) };
        }
    }

    /// Checks every group. Appends tombstones without waiting for their replication.
    pub(crate) fn pass(&mut self, runtime: &GroupRuntime, now_ms: i64) -> Pass {
        let mut left = EXPIRED_PER_PASS_MAX;
        let mut seen = BTreeMap::new();
        for partition in runtime.partitions() {
            for handle in partition.groups().unwrap_or_default() {
                if left == 0 {
                    self.empty_since.extend(seen);
                    return Pass::Bounded;
                }
                left -= self.check_group(runtime, &partition, &handle, now_ms, left, &mut seen);
            }
        }
        self.empty_since = seen;
        Pass::Whole
    }

    /// Checks one group. Returns the number of offsets that it deletes.
    fn check_group(
        &self,
        runtime: &GroupRuntime,
        partition: &Arc<OffsetsPartition>,
        handle: &Arc<GroupHandle>,
        now_ms: i64,
        most: usize,
        seen: &mut BTreeMap<String, i64>,
    ) -> usize {
        let mut state = handle.lock();
        runtime.write_tombstones(partition, handle, &mut state);
        // Read the image under the lock, so that it is no older than the one from which the group last learned of
        // topics.
        let image = runtime.image();
        let mut activity = GroupActivity::of(&handle.group, &state, &image);
        let known = self.empty_since.get(&handle.group).copied().unwrap_or(now_ms);
        let since = match &mut activity {
            GroupActivity::Empty { since_ms } => Some(*since_ms.get_or_insert(known)),
            GroupActivity::Standalone if state.offsets.is_empty() => Some(known),
            GroupActivity::Standalone | GroupActivity::Live { .. } | GroupActivity::Dead => None,
        };
        if let Some(since) = since {
            seen.insert(handle.group.clone(), since);
        }
        if state.offsets.is_empty() {
            drop(state);
            let interval_ms = runtime.settings.expiry_interval_ms;
            if since.is_some_and(|since| now_ms.saturating_sub(since) >= interval_ms) {
                runtime.with_group(partition, handle, |state, _| {
                    ((), if state.machine.is_empty() { vec![Effect::LongEmpty] } else { Vec::new() })
                });
            }
            return 0;
        }
        let expiry = Expiry { activity: &activity, retention_ms: runtime.settings.offsets_retention_ms, now_ms };
        let tombstones = expiry.tombstones(&handle.group, &state.offsets, most.min(EXPIRED_PER_GROUP_MAX));
        let count = tombstones.len();
        if count == 0 {
            return 0;
        }
        match runtime.write_offsets(partition, handle, &mut state, tombstones) {
            Ok(_heard_by_nobody) => logging::info!(group = handle.group, offsets = count, "deleting expired offsets"),
            Err(error) => logging::warn!(
                group = handle.group,
                %error,
                "cannot delete expired offsets; the next check tries again"
            ),
        }
        count
    }
}
