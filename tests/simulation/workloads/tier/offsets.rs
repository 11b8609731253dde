//! Group offsets for the site's first partition, which checkpoints save.

use super::site::Site;
use crate::clients::client::{Client, CoordinatorKind};

/// Commits the end of the acknowledged records until the site stops.
///
/// A commit that failed may still take effect after a later one. So each failure leads to a new group, and no group's
/// offset ever falls.
pub async fn commit(site: &Site, client: &Client) {
    let (partition, mut failures) = (&site.partitions[0], 0);
    while !site.is_stopping.get() {
        client.pause(100, 1_000).await;
        let (group, offset) = (format!("{}-{failures}", client.name), partition.ledger.borrow().acked_end);
        let Ok(coordinator) = client.find_coordinator(CoordinatorKind::Group, &group).await else { continue };
        match client.commit_offset(coordinator, &group, &partition.topic, offset).await {
            Ok(()) => drop(site.commits.borrow_mut().insert(group, offset)),
            Err(failure) => {
                failures += 1;
                client.retry_after(failure, "OffsetCommit").await;
            }
        }
    }
}
