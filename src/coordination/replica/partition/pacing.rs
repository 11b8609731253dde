//! Makes producers wait while the in-sync replicas are far behind. Without this, producers with any acks setting could
//! outrun replication without bound, and a burst would push busy followers out of the ISR. `leader/pace.rs` judges the
//! pace; this file waits.

use super::Partition;
use crate::watcher::Watcher;
use std::sync::Arc;
use std::time::Duration;

/// The pace is checked this often, because it may improve while the high watermark stands still, as when a replica
/// leaves the ISR.
const PACE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Waits until the replicas of all `partitions` have caught up a little, or until `longest` has passed.
pub async fn wait_for_replicas(partitions: Vec<Arc<Partition>>, longest: Duration) {
    let watcher = Watcher::of_consumer();
    partitions.iter().zip(0..).for_each(|(partition, token)| partition.watch(&watcher, token));
    let caught_up = async {
        loop {
            // Taken before the check, so that a change after it wakes this task.
            watcher.take();
            if !partitions.iter().any(|partition| partition.is_ahead_of_replicas()) {
                return;
            }
            let _changed_or_late = tokio::time::timeout(PACE_CHECK_INTERVAL, watcher.marked()).await;
        }
    };
    // After a timeout the append itself decides.
    let _caught_up_or_late = tokio::time::timeout(longest, caught_up).await;
    partitions.iter().for_each(|partition| partition.unwatch(&watcher));
}
