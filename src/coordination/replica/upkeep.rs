//! Periodic work: ISR ticks, checkpoints of high watermarks, freeing memory, and retention, also of folders set aside.

use super::hold;
use super::registry::PartitionRegistry;
use super::slow::watch::FollowerWatch;
use highwater_log::disk::folder::StrayFolder;
use highwater_metadata::image::hold::HoldPart;
use highwater_platform::{clock, threads};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const TICK: Duration = Duration::from_millis(250);
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);

/// Ticks the partitions that asked for it, and those with a broker in their ISR that fell silent or was found slow.
pub(super) async fn tick(registry: Arc<PartitionRegistry>) {
    let mut silent_before = BTreeSet::new();
    let mut watch = FollowerWatch::new(clock::now());
    loop {
        tokio::time::sleep(TICK).await;
        let now = clock::now();
        let silent: BTreeSet<_> =
            registry.node.silent_for(registry.node.config.lag_time_max, now).into_iter().collect();
        let mut fell: Vec<_> = silent.difference(&silent_before).copied().collect();
        fell.extend(watch.adopt_verdicts(&registry));
        if !fell.is_empty() {
            // Idle partitions are on no list. All partitions are searched only here, once for each such broker.
            for partition in registry.all() {
                if partition.relies_on(&fell) {
                    partition.queue_for_tick();
                }
            }
        }
        silent_before = silent;
        let image = registry.node.image.load_full();
        for partition in registry.queues.take_queued_for_tick() {
            if partition.tick(&image, now) {
                registry.queues.queue_for_tick(partition);
            }
        }
        watch.report_delays(&registry, now);
    }
}

pub(super) async fn checkpoint(registry: Arc<PartitionRegistry>) {
    loop {
        tokio::time::sleep(CHECKPOINT_INTERVAL).await;
        if registry.node.take_high_watermarks_moved() {
            let registry = registry.clone();
            let _stored_or_logged = threads::spawn_blocking(move || registry.store_high_watermarks()).await;
        }
    }
}

/// Returns the pause between two looks at all partitions. It grows with their number, so an idle node stays idle.
pub(super) fn round_interval(registry: &PartitionRegistry) -> Duration {
    Duration::from_millis(1_000 + registry.count() as u64)
}

/// Frees the memory of expired producers and of idle logs.
pub(super) async fn tidy(registry: Arc<PartitionRegistry>) {
    loop {
        tokio::time::sleep(2 * round_interval(&registry)).await;
        let registry = registry.clone();
        let _done = threads::spawn_blocking(move || {
            let (now, now_ms) = (clock::now(), clock::wall_ms());
            registry.folders.online().for_each(|folder| folder.drop_old_batches(now_ms));
            registry.all().iter().for_each(|partition| partition.tidy(now, now_ms));
        })
        .await;
    }
}

/// Applies retention to one log at a time, away from the threads that serve requests.
pub(super) async fn retention(registry: Arc<PartitionRegistry>) {
    loop {
        let interval = registry.node.config.retention_check_interval;
        let _due_either_way = tokio::time::timeout(interval, registry.node.retention_due.notified()).await;
        let registry = registry.clone();
        let _done_or_logged = threads::spawn_blocking(move || {
            if let Err(error) = registry.folders.retry_deletions() {
                logging::warn!(%error, "the folders of a deleted topic still cannot be removed; check the disk");
            }
            let is_held = registry.quorum.image().holds(HoldPart::Cluster);
            let grace_ms = if is_held { -1 } else { registry.node.config.stray_retention_ms };
            for StrayFolder { path, bytes } in registry.folders.remove_old_strays(clock::wall_ms(), grace_ms) {
                logging::warn!(path = %path.display(), bytes, "removed a stray folder, because its grace time is over");
            }
            if !hold::trusts_configs(&registry) {
                return;
            }
            for partition in registry.all() {
                match partition.apply_retention(clock::wall_ms()) {
                    Ok(0) => {}
                    Ok(bytes) => logging::info!(?partition, bytes, "retention removed segments"),
                    Err(error) => logging::error!(?partition, %error, "retention failed; check the disk"),
                }
            }
        })
        .await;
    }
}
