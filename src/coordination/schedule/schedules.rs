//! Keeps a task running for each partition of a schedule topic that this broker leads.

use super::clock::ClusterClock;
use super::task::{Shared, Task};
use super::types::ScheduleStatistics;
use highwater_budget::{Portion, Share};
use highwater_client::inter_broker::Peers;
use highwater_config::node::NodeConfig;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::quorum::Quorum;
use highwater_replica::local_partitions::LocalPartitions;
use highwater_replica::partition::Partition;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// The most threads that read the logs of schedules.
const THREADS_MAX: usize = 4;
/// A partition may begin to lead without a new image, when its log is opened late.
const RECHECK: Duration = Duration::from_secs(1);

pub struct Schedules {
    shared: Arc<Shared>,
    quorum: Quorum,
    local_partitions: LocalPartitions,
    running: Mutex<BTreeMap<TopicPartition, Running>>,
}

struct Running {
    source: Arc<Partition>,
    epoch: LeaderEpoch,
    task: JoinHandle<()>,
    statistics: Arc<Mutex<ScheduleStatistics>>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Schedules {
    pub fn new(node: Arc<NodeConfig>, quorum: Quorum, local_partitions: LocalPartitions) -> Arc<Schedules> {
        let shared = Arc::new(Shared {
            clock: ClusterClock::new(node.node_id, quorum.clone()),
            node,
            peers: Arc::new(Peers::of(quorum.clone())),
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
            kept: Arc::default(),
            batches: Portion::of(Share::QueueCache, 2),
            delivered: 0.into(),
            log_limit: Default::default(),
        });
        Arc::new(Schedules { shared, quorum, local_partitions, running: Mutex::default() })
    }

    pub fn clock(&self) -> &ClusterClock {
        &self.shared.clock
    }

    pub fn statistics(&self) -> Vec<ScheduleStatistics> {
        let running = self.running.lock();
        let statistics = running.values().filter(|it| !it.task.is_finished()).map(|it| {
            let mut statistics = it.statistics.lock().clone();
            statistics.uncounted.end = it.source.status().log_end.max(statistics.uncounted.start);
            statistics
        });
        statistics.collect()
    }

    /// Counts the records that this broker has delivered since it started.
    pub fn delivered(&self) -> u64 {
        self.shared.delivered.load(Relaxed)
    }

    /// Follows the image until the broker stops.
    pub async fn run(self: Arc<Self>, mut stop: watch::Receiver<bool>) {
        let (mut updates, mut configs, mut topics) = (self.quorum.subscribe(), None, Vec::new());
        loop {
            let image = self.quorum.image();
            // Most changes of the image leave the configs alone, and many topics may have some.
            if configs.replace(image.configs.overrides.clone()).is_none_or(|it| !it.ptr_eq(&image.configs.overrides)) {
                topics = image.schedules().map(|(topic, _)| topic.name.clone()).collect();
            }
            if !topics.is_empty() {
                let _followed_or_not = timeout(RECHECK, self.local_partitions.until_followed(image.index)).await;
            }
            self.follow(&image, &topics);
            tokio::select! {
                update = updates.recv() => if matches!(update, Err(RecvError::Closed)) { break },
                () = sleep(RECHECK), if !topics.is_empty() => {}
                _ = stop.wait_for(|is_stopped| *is_stopped) => break,
            }
            // One look at the newest image covers all updates until now.
            updates = updates.resubscribe();
        }
        self.running.lock().clear();
    }

    fn follow(&self, image: &Image, topics: &[String]) {
        // The source of a mirror delivers its records, until the mirror is promoted.
        let topics =
            topics.iter().filter_map(|name| image.topic_by_name(name)).filter(|it| !image.mirrors.is_read_only(it.id));
        let ids = topics.flat_map(|topic| (0..).take(topic.partitions.len()).map(|n| TopicPartition::new(topic.id, n)));
        let led = ids.filter_map(|id| {
            let source = self.local_partitions.get(id)?;
            Some((source.leader_status()?.leader_epoch, source))
        });
        let led: Vec<_> = led.collect();
        let mut running = self.running.lock();
        let mut former = std::mem::take(&mut *running);
        for (epoch, source) in led {
            let kept = former.remove(&source.id).filter(|it| it.epoch == epoch && !it.task.is_finished());
            running.insert(source.id, kept.unwrap_or_else(|| self.start(source, epoch)));
        }
    }

    fn start(&self, source: Arc<Partition>, epoch: LeaderEpoch) -> Running {
        let statistics = Arc::new(Mutex::new(ScheduleStatistics {
            partition: source.id,
            topic: source.topic.clone(),
            scheduled: None,
            uncounted: Offset(0)..Offset(0),
            held_for: Duration::ZERO,
            next_due_ms: None,
            oldest_ms: None,
            late: Duration::ZERO,
            is_paused: false,
            problem: None,
        }));
        let (shared, failing_since, held_since) = (self.shared.clone(), None, None);
        let task =
            Task { shared, source: source.clone(), epoch, statistics: statistics.clone(), failing_since, held_since };
        Running { source, epoch, task: tokio::spawn(task.run()), statistics }
    }
}
