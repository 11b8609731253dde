//! The task that stores recovery points, so that a start after a crash has little to check.
//!
//! A point costs five syncs. So the task stores them one by one, for the largest backlog first, and only until the
//! node's whole backlog is small.

use super::partition::Partition;
use super::registry::PartitionRegistry;
use super::upkeep::round_interval;
use highwater_log::partition::recovery_point::state::RecoveryBacklog;
use highwater_metadata::levels::Feature;
use highwater_platform::{clock, simulated, threads};
use std::cmp::Reverse;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// A start may check this many bytes, or this fraction of all active segments.
const UNCHECKED_BYTES: u64 = 16 << 20;
const UNCHECKED_FRACTION: u64 = 250;
/// The pause after the point of a log that keeps growing, and after that of an idle one.
const BUSY_PAUSE: Duration = Duration::from_millis(125);
const IDLE_PAUSE: Duration = Duration::from_millis(20);

pub(super) async fn store(registry: Arc<PartitionRegistry>) {
    loop {
        let next_round = clock::now() + round_interval(&registry);
        if registry.node.image.load().allows(Feature::RecoveryPoints) {
            let partitions = registry.all();
            for (partition, backlog) in threads::spawn_blocking(move || due(&partitions)).await.unwrap_or_default() {
                let Some(partition) = partition.upgrade() else { continue };
                partition.store_recovery_point().await;
                tokio::time::sleep(if backlog.is_idle { IDLE_PAUSE } else { BUSY_PAUSE }).await;
                if clock::now() >= next_round {
                    break;
                }
            }
        }
        tokio::time::sleep(next_round.saturating_duration_since(clock::now())).await;
    }
}

/// Returns the partitions that need a point, the most urgent first.
fn due(partitions: &[Arc<Partition>]) -> Vec<(Weak<Partition>, RecoveryBacklog)> {
    let now = clock::now();
    let mut all =
        Vec::from_iter(partitions.iter().filter_map(|it| Some((Arc::downgrade(it), it.recovery_backlog(now)?))));
    let active_bytes: u64 = all.iter().map(|(_, backlog)| backlog.active_bytes).sum();
    let mut unchecked_bytes: u64 = all.iter().map(|(_, backlog)| backlog.unchecked_bytes).sum();
    let bytes_max = (active_bytes / UNCHECKED_FRACTION).max(simulated::limit("unchecked bytes", UNCHECKED_BYTES));
    all.retain(|(_, backlog)| backlog.is_due || backlog.revives_producers);
    all.sort_by_key(|(_, backlog)| Reverse(backlog.unchecked_bytes));
    all.retain(|(_, backlog)| {
        let is_needed = unchecked_bytes > bytes_max || backlog.revives_producers;
        unchecked_bytes -= backlog.unchecked_bytes;
        is_needed
    });
    all
}
