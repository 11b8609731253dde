//! The task that tells the controller where the logs went on after unclean elections (docs/internals/history.md).
//!
//! The offset comes from the log's leader epochs. So if a leader dies before its report, the next one can make it.

use super::registry::PartitionRegistry;
use highwater_ids::*;
use highwater_metadata::history::{ForkReport, HistoryChange};
use highwater_metadata::intent::Intent;
use highwater_metadata::share_state::key_of;
use std::sync::Arc;
use std::time::Duration;

/// Keeps a command well below the 256 KiB that one Raft entry may have.
const REPORTS_MAX: usize = 1_000;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause before the next look at forks that are still open.
const PAUSE: Duration = Duration::from_millis(50);

pub(super) async fn send(registry: Arc<PartitionRegistry>) {
    let mut followed = registry.followed.subscribe();
    loop {
        let Some(forks) = reports(&registry) else {
            // This cannot fail, because the registry holds the sender.
            let _ = followed.changed().await;
            continue;
        };
        if !forks.is_empty() {
            let intent = Intent::from(HistoryChange { forks, ..Default::default() });
            if let Err(error) = registry.controller.submit(intent, RESPONSE_TIMEOUT).await {
                logging::debug!(%error, "reports of forks got no response; sending them again");
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns the reports that are ready, or `None` if this broker leads no partition with an open fork.
fn reports(registry: &PartitionRegistry) -> Option<Vec<ForkReport>> {
    let image = registry.quorum.image();
    let led = image.history.open_forks().filter_map(|(id, fork_epoch)| {
        let view = image.partition(id).filter(|view| view.leader == Some(registry.node.broker))?;
        Some((id, view.leader_epoch, fork_epoch))
    });
    let led: Vec<(TopicPartition, LeaderEpoch, LeaderEpoch)> = led.collect();
    let ready = led.iter().filter_map(|&(id, leader_epoch, fork_epoch)| {
        let (last_epoch, end) = registry.get(id)?.end_before_epoch(leader_epoch, fork_epoch)?;
        Some(ForkReport {
            partition: Some(key_of(id)),
            leader_epoch: leader_epoch.0,
            fork_epoch: fork_epoch.0,
            end: end.0,
            last_epoch: last_epoch.0,
        })
    });
    let ready = ready.take(REPORTS_MAX).collect();
    (!led.is_empty()).then_some(ready)
}
