//! The partitions hosted on this node. They follow the changes of the metadata image.

use super::canary::{self, report::Canary};
use super::compaction;
use super::config::ReplicaConfig;
use super::context::ReplicaContext;
use super::fetch::fetchers::Fetchers;
use super::gauges::Gauges;
use super::integrity;
use super::partition::{Partition, TaskQueues, TaskReceivers};
use super::proposals::send_proposals;
use super::reconcile::Reconciler;
use super::registry::{LeadershipListener, PartitionRegistry};
use super::survey::{self, LogUse, SurveyedLogs};
use super::upkeep;
use super::{folder_moves, folder_watch, fork_reports, idle_producers, recovery_points};
use crate::tier;
use futures::future::BoxFuture;
use highwater_config::node::NodeConfig;
use highwater_ids::*;
use highwater_log::disk::close_many::close_all;
use highwater_log::disk::flusher_set::FlusherSet;
use highwater_log::disk::folder::strays::StrayTotals;
use highwater_log::disk::folder_set::FolderSet;
use highwater_metadata::image::Image;
use highwater_metadata::intent::ControllerChannel;
use highwater_metadata::quorum::Quorum;
use highwater_platform::{clock, threads};
use highwater_tier::transfers::Transfers;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The parts of the broker that `LocalPartitions` needs.
pub struct LocalPartitionsParts {
    pub broker: BrokerId,
    pub quorum: Quorum,
    pub folders: FolderSet,
    pub flusher: FlusherSet,
    pub controller: Arc<dyn ControllerChannel>,
    pub config: ReplicaConfig,
    /// The node's own configuration. Its Kafka-named configs are the defaults of topic configs.
    pub node: Arc<NodeConfig>,
}

/// A handle to all partitions of this node. Cheap to clone.
#[derive(Clone)]
pub struct LocalPartitions {
    pub(crate) registry: Arc<PartitionRegistry>,
    /// Taken by `run`.
    receivers: Arc<Mutex<Option<TaskReceivers>>>,
    /// Locked while a survey has the logs open.
    log_use: Arc<tokio::sync::Mutex<LogUse>>,
}

impl LocalPartitions {
    pub fn new(parts: LocalPartitionsParts) -> LocalPartitions {
        let image = parts.quorum.image();
        let node = ReplicaContext::new(parts.broker, parts.config, parts.flusher, image);
        let (queues, receivers) = TaskQueues::new();
        let registry = PartitionRegistry::new(node, queues, parts.quorum, parts.folders, parts.controller, parts.node);
        LocalPartitions {
            registry: Arc::new(registry),
            receivers: Arc::new(Mutex::new(Some(receivers))),
            log_use: Arc::default(),
        }
    }

    pub fn add_listener(&self, listener: Arc<dyn LeadershipListener>) {
        self.registry.listeners.write().push(listener);
    }

    /// Sets the broker epoch of this process's registration, which fetches and proposals carry. Must be called before
    /// `run`.
    pub fn set_broker_epoch(&self, epoch: BrokerEpoch) {
        self.registry.node.set_epoch(epoch);
    }

    /// Becomes true once the image is as new as this process's registration and every partition assigned here has its
    /// log open. A log that cannot be opened is reported in the node's log and not waited for.
    pub fn ready(&self) -> watch::Receiver<bool> {
        self.registry.ready.subscribe()
    }

    /// Resolves once the replicas have followed the image of `index`: their logs are open, and its configs in force.
    pub async fn until_followed(&self, index: RaftIndex) {
        // This cannot fail, because the registry holds the sender.
        let _ = self.registry.followed.subscribe().wait_for(|followed| *followed >= index).await;
    }

    /// Returns once the controller relies on no replica that was lost with a log folder. Must be called after the
    /// registration and before `run`, which makes empty logs for such replicas.
    pub async fn report_lost_replicas(&self) {
        folder_watch::report_lost_at_start(&self.registry).await;
    }

    /// Follows the image until told to stop. Opens logs, makes partitions leaders or followers, drops deleted ones,
    /// proposes ISR changes, applies retention and stores high watermarks. Runs once.
    pub fn run(&self, stop: watch::Receiver<bool>) -> BoxFuture<'_, ()> {
        Box::pin(self.run_tasks(stop))
    }

    async fn run_tasks(&self, mut stop: watch::Receiver<bool>) {
        let registry = &self.registry;
        let Some(TaskReceivers { proposals, integrity_events }) = self.receivers.lock().take() else { return };
        *self.log_use.lock().await = LogUse::Served;
        let mut tasks = JoinSet::new();
        tasks.spawn(send_proposals(registry.node.clone(), registry.controller.clone(), proposals));
        tasks.spawn(fork_reports::send(registry.clone()));
        tasks.spawn(upkeep::tick(registry.clone()));
        tasks.spawn(upkeep::checkpoint(registry.clone()));
        tasks.spawn(upkeep::retention(registry.clone()));
        tasks.spawn(upkeep::tidy(registry.clone()));
        tasks.spawn(idle_producers::forget(registry.clone()));
        tasks.spawn(recovery_points::store(registry.clone()));
        tasks.spawn(compaction::compact(registry.clone()));
        tasks.spawn(tier::driver::run(registry.clone()));
        tasks.spawn(integrity::watch_over(registry.node.clone(), registry.controller.clone(), integrity_events));
        tasks.spawn(integrity::scrub(registry.clone()));
        tasks.spawn(canary::tasks::run(registry.clone()));
        tasks.spawn(folder_moves::run(registry.clone()));
        for number in 0..registry.folders.members().len() {
            tasks.spawn(folder_watch::watch(registry.clone(), number));
        }
        let mut reconciler = Reconciler::new(registry.clone(), Fetchers::new(registry.node.clone())).await;
        tokio::select! {
            () = reconciler.follow_image() => {}
            // A dropped sender also means stop.
            _ = stop.wait_for(|stop| *stop) => {}
        }
        tasks.shutdown().await;
        reconciler.stop().await;
    }

    /// Returns the ends of the logs that `image` assigns to this node; `None` while they are being opened.
    pub async fn survey(&self, image: Image) -> Option<Arc<SurveyedLogs>> {
        let (registry, mut log_use) = (self.registry.clone(), self.log_use.clone().lock_owned().await);
        threads::spawn_blocking(move || survey::take(&registry, &image, &mut log_use)).await.ok().flatten()
    }

    /// Waits for a survey under way, and keeps further ones from opening logs. Returns the use of the logs until now.
    pub async fn end_surveys(&self) -> LogUse {
        std::mem::replace(&mut *self.log_use.lock().await, LogUse::Served)
    }

    pub fn get(&self, id: TopicPartition) -> Option<Arc<Partition>> {
        self.registry.get(id)
    }

    pub fn all(&self) -> Vec<Arc<Partition>> {
        self.registry.all()
    }

    /// Returns the cache and the counters of tiered storage, if this node has a bucket.
    pub fn transfers(&self) -> Option<&Arc<Transfers>> {
        self.registry.node.transfers.as_ref()
    }

    pub fn folders(&self) -> &FolderSet {
        &self.registry.folders
    }

    pub fn broker(&self) -> BrokerId {
        self.registry.node.broker
    }

    pub fn canary(&self) -> &Canary {
        &self.registry.canary
    }

    /// How many logs could not be opened.
    pub fn unopened_count(&self) -> usize {
        self.registry.failed_opens.load(Ordering::Relaxed)
    }

    /// Folders of unknown partitions that are kept for a grace time.
    pub fn stray_totals(&self) -> StrayTotals {
        self.registry.folders.stray_totals()
    }

    /// How many partitions have a replica here.
    pub fn count(&self) -> usize {
        self.registry.count()
    }

    /// How many logs wait to be opened, or are being opened.
    pub fn opening_count(&self) -> usize {
        self.registry.opening.load(Ordering::Relaxed)
    }

    /// Notes that a follower has asked for a partition that is not open here. That follower may be able to lead it.
    pub fn follower_missed(&self, broker: BrokerId, id: TopicPartition) {
        let image = self.registry.node.image.load();
        let is_eligible = image.partition(id).is_some_and(|it| it.isr.contains(&broker) || it.elr.contains(&broker));
        if is_eligible && self.registry.retried_opens.lock().contains(&id) {
            self.registry.fetched_unopened.lock().insert(id);
        }
    }

    /// Notes that this follower fetched. The fetch shows that all partitions of the follower's session are alive, even
    /// those that it does not mention. The replica listener calls this for each follower fetch.
    pub fn follower_seen(&self, broker: BrokerId) {
        // Note only registered brokers, because the peer names itself.
        if self.registry.node.image.load().brokers.contains_key(&broker) {
            self.registry.node.note_fetch(broker, clock::now());
        }
    }

    /// Returns the time until which the leaders in `image` are in doubt, because this node lost contact with one a
    /// moment ago.
    pub fn in_doubt(&self, image: &Image) -> Option<Instant> {
        self.registry.node.contacts.in_doubt(image, clock::now())
    }

    /// Returns the last sign of life that this node's followers had of a leader.
    pub fn last_heard(&self, leader: BrokerId) -> Option<Instant> {
        self.registry.node.contacts.last_heard(leader)
    }

    /// Returns brokers that are fenced in `image` but stay listed to clients, because they were fenced only a moment
    /// ago. Producers may get a shorter list.
    pub fn lately_fenced(&self, image: &Image, to_producer: bool) -> BTreeSet<BrokerId> {
        self.registry.node.contacts.lately_fenced(image, to_producer, clock::now())
    }

    pub fn gauges(&self) -> &Gauges {
        &self.registry.node.gauges
    }

    /// Closes every log. This is the last step before the clean-stop marker, and it blocks. Returns true if all logs
    /// were open and closed without error. A log that was not opened in this run may still need a recovery in the next.
    pub fn close(&self) -> bool {
        self.registry.store_high_watermarks();
        let mut logs: Vec<_> = self.all().iter().filter_map(|partition| partition.stop_and_take_log()).collect();
        close_all(&mut logs)
            && !self.registry.folders.is_offline()
            && self.registry.folders.note_failures().is_ok()
            && *self.registry.ready.borrow()
            && self.registry.failed_opens.load(Ordering::Relaxed) == 0
    }
}

#[cfg(test)]
mod tests;
