//! The task that compacts this node's logs, the dirtiest first (`cleanup.policy=compact`).
//!
//! ```text
//! every log.cleaner.backoff.ms: which logs are due? ─→ the dirtiest ─→ Partition::compact, in a thread of its own
//! ```
//!
//! Each replica compacts for itself. `leader/deletions.rs` says when a tombstone may go.

use super::hold;
use super::partition::Partition;
use super::registry::PartitionRegistry;
use super::throttle::TokenBucket;
use highwater_budget::{Share, pool};
use highwater_config::broker::BrokerConfigs;
use highwater_config::storage;
use highwater_ids::*;
use highwater_log::partition::compaction::error::CompactionError;
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_platform::{clock, simulated, threads};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// How long a log rests after a pass that failed, and after one that something else interrupted.
const REST_AFTER_ERROR: Duration = Duration::from_secs(60);
const REST_AFTER_CHANGE: Duration = Duration::from_secs(1);
/// Time for the check that confirms the damage that a pass has met.
const REST_AFTER_DAMAGE: Duration = Duration::from_secs(5);
/// The least memory for the keys of one pass. With less, a log would need very many passes.
const MAP_BYTES_MIN: usize = 1 << 20;
/// The buffers of one pass, for reading, for rewriting a batch, and for writing.
const BUFFER_BYTES: usize = 3 << 20;
/// The longest sleep of a throttled pass, so that it soon sees that the node stops.
const SLEEP_MAX: Duration = Duration::from_millis(50);
const SETTINGS_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The rate is checked after so many bytes.
const PACE_BYTES: u64 = 256 << 10;

/// The brokers' configs that steer compaction. They may change at any time.
#[derive(PartialEq)]
pub(super) struct Settings {
    pub is_enabled: bool,
    pub threads: usize,
    pub backoff: Duration,
    /// Memory for the keys of one pass.
    pub map_bytes_max: usize,
    bytes_per_second: i64,
}

impl Settings {
    pub(crate) fn of(registry: &PartitionRegistry, image: &Image) -> Settings {
        let layers = ConfigLayers::new(&image.configs, &registry.config.kafka, registry.node.broker);
        let mut threads = layers.get(storage::CLEANER_THREADS);
        let mut maps_bytes = layers.get(storage::CLEANER_BUFFER_BYTES);
        let is_set = registry.config.kafka.explicit(storage::CLEANER_BUFFER_BYTES).is_some()
            || maps_bytes != BrokerConfigs::default().get(storage::CLEANER_BUFFER_BYTES);
        if !is_set {
            let share_bytes = pool(Share::Compaction).limit();
            threads = threads.min((share_bytes / (MAP_BYTES_MIN + BUFFER_BYTES)).max(1));
            maps_bytes = maps_bytes.min(share_bytes.saturating_sub(threads * BUFFER_BYTES));
        }
        Settings {
            is_enabled: layers.get(storage::CLEANER_ENABLE) && threads > 0,
            threads,
            backoff: layers.get(storage::CLEANER_BACKOFF).max(Duration::from_millis(10)),
            map_bytes_max: (maps_bytes / threads.max(1)).max(MAP_BYTES_MIN),
            // A rate beyond the range of the type means no limit.
            bytes_per_second: layers.get(storage::CLEANER_RATE) as i64,
        }
    }
}

/// Limits how fast all passes together read and write.
struct Limit {
    bucket: Mutex<TokenBucket>,
    /// A new rate applies to the passes that are under way too.
    bytes_per_second: AtomicI64,
    /// Set while compaction is turned off, and when the task ends.
    is_stopped: AtomicBool,
}

impl Limit {
    /// Takes the bytes that a pass has just read or written, and sleeps if there were too many. Returns false once the
    /// pass must end.
    fn take(&self, bytes: u64) -> bool {
        simulated::let_others_run();
        self.bucket.lock().take(usize::try_from(bytes).unwrap_or(usize::MAX));
        while !self.is_stopped.load(Ordering::Relaxed) {
            let until = self.bucket.lock().wait(self.bytes_per_second.load(Ordering::Relaxed), clock::now());
            let Some(until) = until else { return true };
            threads::sleep(until.saturating_duration_since(clock::now()).min(SLEEP_MAX));
        }
        false
    }
}

/// Ends all passes when the task is dropped.
struct StopsPasses(Arc<Limit>);

impl Drop for StopsPasses {
    fn drop(&mut self) {
        self.0.is_stopped.store(true, Ordering::Relaxed);
    }
}

pub(super) async fn compact(registry: Arc<PartitionRegistry>) {
    let limit = Limit {
        bucket: Mutex::new(TokenBucket::new(clock::now())),
        bytes_per_second: AtomicI64::new(i64::MAX),
        is_stopped: AtomicBool::new(false),
    };
    let limit = StopsPasses(Arc::new(limit));
    let mut passes: JoinSet<(TopicPartition, Option<Duration>)> = JoinSet::new();
    // Logs with a pass under way, and those that rest after an error until that time.
    let mut busy: BTreeMap<TopicPartition, Option<Instant>> = BTreeMap::new();
    // Logs that were due at the last search, the dirtiest first.
    let mut waiting = VecDeque::new();
    loop {
        let image = registry.node.image.load_full();
        let settings = Settings::of(&registry, &image);
        limit.0.bytes_per_second.store(settings.bytes_per_second, Ordering::Relaxed);
        limit.0.is_stopped.store(!settings.is_enabled, Ordering::Relaxed);
        let now = clock::now();
        busy.retain(|_, rests_until| rests_until.is_none_or(|until| until > now));
        if !settings.is_enabled {
            waiting.clear();
        } else if passes.len() < settings.threads {
            if waiting.is_empty() {
                waiting = due(&registry, &busy).await;
            }
            let count = waiting.len().min(settings.threads - passes.len());
            for partition in waiting.drain(..count).filter_map(|partition| partition.upgrade()) {
                busy.insert(partition.id, None);
                let (limit, node) = (limit.0.clone(), registry.node.clone());
                let map_bytes_max = simulated::limit("key map bytes", settings.map_bytes_max as u64) as usize;
                threads::spawn_blocking_in(&mut passes, move || {
                    // The settings have fitted the number and the size of the passes to the share.
                    let _memory = pool(Share::Compaction).charge(map_bytes_max + BUFFER_BYTES);
                    let (mut unpaid, unpaid_max) = (0, simulated::limit("compaction pace bytes", PACE_BYTES));
                    let mut pace = |bytes| {
                        node.gauges.compacted(bytes);
                        unpaid += bytes;
                        unpaid < unpaid_max || limit.take(std::mem::take(&mut unpaid))
                    };
                    let outcome = partition.compact(clock::wall_ms(), map_bytes_max, &mut pace);
                    // Without this, passes over small logs would never be throttled.
                    limit.take(unpaid);
                    if matches!(
                        outcome,
                        Err(CompactionError::Damaged(_) | CompactionError::NoRoom | CompactionError::Disk(_))
                    ) {
                        node.gauges.compaction_failed();
                    }
                    (partition.id, rest_after(&partition, outcome))
                });
            }
        }
        registry.node.gauges.set_compaction_due(waiting.len() + passes.len());
        tokio::select! {
            Some(ended) = passes.join_next() => {
                // A pass that panicked ends the process.
                let Ok((id, rest)) = ended else { continue };
                if rest.is_none() {
                    registry.node.gauges.compaction_ended();
                }
                busy.insert(id, Some(clock::now() + rest.unwrap_or_default()));
            }
            () = back_off(&registry, &settings) => {}
        }
    }
}

/// Ends early if the settings change. Otherwise only a restart could take back a very long backoff.
async fn back_off(registry: &PartitionRegistry, settings: &Settings) {
    let mut left = settings.backoff;
    while !left.is_zero() && Settings::of(registry, &registry.node.image.load_full()) == *settings {
        let step = left.min(SETTINGS_CHECK_INTERVAL);
        tokio::time::sleep(step).await;
        left -= step;
    }
}

/// Returns the logs that are due, the dirtiest first. Overdue ones come before all others.
async fn due(
    registry: &Arc<PartitionRegistry>,
    busy: &BTreeMap<TopicPartition, Option<Instant>>,
) -> VecDeque<Weak<Partition>> {
    let mut partitions = registry.all();
    let trusts_configs = hold::trusts_configs(registry);
    partitions
        .retain(|partition| !busy.contains_key(&partition.id) && (trusts_configs || is_internal(&partition.topic)));
    let search = threads::spawn_blocking(move || {
        let now_ms = clock::wall_ms();
        let mut due = Vec::new();
        for partition in partitions {
            match partition.compaction_due(now_ms) {
                Ok(Some(dirtiness)) => due.push((dirtiness, partition)),
                Ok(None) | Err(CompactionError::Outdated) => {}
                Err(error) => {
                    logging::warn!(?partition, %error, "cannot tell whether this log needs compaction; check the disk");
                }
            }
        }
        due.sort_by(|(one, _), (other, _)| {
            other.is_overdue.cmp(&one.is_overdue).then(other.ratio().total_cmp(&one.ratio()))
        });
        due.into_iter().map(|(_, partition)| Arc::downgrade(&partition)).collect()
    });
    search.await.unwrap_or_default()
}

/// Returns how long the log must rest before the next pass; `None` if this one was finished. Logs why a pass failed.
fn rest_after(partition: &Partition, outcome: Result<(), CompactionError>) -> Option<Duration> {
    match outcome {
        Ok(()) => None,
        Err(CompactionError::Stopped) => Some(REST_AFTER_CHANGE),
        Err(CompactionError::Outdated) => {
            simulated::reached("compaction outdated");
            Some(REST_AFTER_CHANGE)
        }
        // The check that follows logs the damage. From then on the log is not due until it is repaired.
        Err(CompactionError::Damaged(_)) => {
            simulated::reached("compaction meets damage");
            Some(REST_AFTER_DAMAGE)
        }
        Err(CompactionError::NoRoom) => {
            logging::warn!(
                ?partition,
                "some segments of this log were not compacted, because the disk has no room for their copies; if this \
                 message repeats, make room or raise highwater.disk.reserve.bytes"
            );
            Some(REST_AFTER_ERROR)
        }
        Err(CompactionError::Disk(error)) => {
            logging::error!(
                ?partition, %error,
                "this log could not be compacted, and keeps its old segments; check the disk and its free space"
            );
            Some(REST_AFTER_ERROR)
        }
    }
}
