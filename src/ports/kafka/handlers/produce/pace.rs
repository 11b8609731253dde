//! Delays a produce while the in-sync replicas of one of its partitions are far behind.
//!
//! Meanwhile nothing more is read from the producer's connection. So the client slows down with any acks setting.

use super::entry::{Entry, Resolved};
use highwater_platform::clock;
use highwater_replica::partition::pacing;
use std::time::Duration;

/// The longest delay. Clients give a request up after 30 s or more, and the replicas still have to acknowledge it.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Returns once the produce may go on, and tells whether it has waited.
pub(crate) async fn wait(entries: &[Entry<Resolved>], acks: i16, timeout: Duration) -> bool {
    // A client that waits for a response has set a timeout. Half of it is left for the acknowledgement.
    let longest = if acks == 0 { WAIT_MAX } else { (timeout / 2).min(WAIT_MAX) };
    let mut deadline = None;
    loop {
        let partitions = entries.iter().flat_map(|entry| &entry.outcome).map(|resolved| &resolved.partition);
        let ahead: Vec<_> = partitions.filter(|partition| partition.is_ahead_of_replicas()).cloned().collect();
        if ahead.is_empty() {
            break;
        }
        let now = clock::now();
        let left = deadline.get_or_insert(now + longest).saturating_duration_since(now);
        if left.is_zero() {
            break;
        }
        // Boxed, so that the future of every produce need not have room for this rare wait.
        Box::pin(pacing::wait_for_replicas(ahead, left)).await;
    }
    deadline.is_some()
}
