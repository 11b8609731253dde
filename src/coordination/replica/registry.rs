//! The partitions hosted on this node by their ids, and the parts of the broker that the tasks of replicas use.

use super::canary::report::Canary;
use super::context::ReplicaContext;
use super::partition::{Partition, TaskQueues};
use highwater_config::node::NodeConfig;
use highwater_ids::*;
use highwater_log::disk::folder_set::FolderSet;
use highwater_metadata::intent::ControllerChannel;
use highwater_metadata::quorum::Quorum;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use tokio::sync::{Notify, watch};

/// Learns when the leadership of a partition changes here. Group coordinators load and unload their groups by it. Its
/// methods must not block.
pub trait LeadershipListener: Send + Sync + 'static {
    /// Called when this broker becomes leader, and also when it goes on leading in a newer epoch.
    fn became_leader(&self, partition: &Arc<Partition>, topic: &str, epoch: LeaderEpoch);
    /// Called when this broker stops leading, or when the partition is gone.
    fn resigned(&self, partition: TopicPartition, topic: &str);
}

pub(super) struct PartitionRegistry {
    pub node: Arc<ReplicaContext>,
    pub queues: Arc<TaskQueues>,
    pub quorum: Quorum,
    pub folders: FolderSet,
    pub canary: Canary,
    /// Notified when a log folder has gone offline.
    pub folder_failed: Notify,
    /// Partitions that could not take up their role and now can, and the signal for them.
    pub unapplied: Mutex<Vec<TopicPartition>>,
    pub has_unapplied: Notify,
    pub controller: Arc<dyn ControllerChannel>,
    pub config: Arc<NodeConfig>,
    pub listeners: RwLock<Vec<Arc<dyn LeadershipListener>>>,
    pub ready: watch::Sender<bool>,
    /// The newest image that all replicas have followed. Their logs are open, or have failed to open.
    pub followed: watch::Sender<RaftIndex>,
    /// High watermarks of the last run, for partitions whose logs are not open yet. Each checkpoint includes them.
    pub previous_high_watermarks: Mutex<BTreeMap<TopicPartition, Offset>>,
    /// How many logs could not be opened. While there are any, the node cannot stop cleanly.
    pub failed_opens: AtomicUsize,
    /// Those of them that are tried again, because their error passes.
    pub retried_opens: Mutex<BTreeSet<TopicPartition>>,
    /// Those of the retried logs for which an eligible follower has asked.
    pub fetched_unopened: Mutex<BTreeSet<TopicPartition>>,
    /// How many logs wait to be opened, or are being opened.
    pub opening: AtomicUsize,
    /// Held while the high watermarks are stored, because a stop may overtake the periodic checkpoint.
    storing: Mutex<()>,
    shards: [Shard; SHARDS],
}

/// Every request looks its partitions up, and even a read lock is a write to memory. So the locks are many, and each has
/// a cache line of its own.
#[derive(Default)]
#[repr(align(128))]
struct Shard(RwLock<HashMap<TopicPartition, Arc<Partition>>>);

const SHARDS: usize = 32;

impl PartitionRegistry {
    pub(crate) fn new(
        node: Arc<ReplicaContext>,
        queues: Arc<TaskQueues>,
        quorum: Quorum,
        folders: FolderSet,
        controller: Arc<dyn ControllerChannel>,
        config: Arc<NodeConfig>,
    ) -> PartitionRegistry {
        PartitionRegistry {
            node,
            queues,
            quorum,
            folders,
            canary: Canary::default(),
            folder_failed: Notify::new(),
            unapplied: Mutex::default(),
            has_unapplied: Notify::new(),
            controller,
            config,
            listeners: RwLock::default(),
            ready: watch::Sender::new(false),
            followed: watch::Sender::new(RaftIndex(0)),
            previous_high_watermarks: Mutex::default(),
            failed_opens: AtomicUsize::new(0),
            retried_opens: Mutex::default(),
            fetched_unopened: Mutex::default(),
            opening: AtomicUsize::new(0),
            storing: Mutex::default(),
            shards: Default::default(),
        }
    }

    pub(crate) fn get(&self, id: TopicPartition) -> Option<Arc<Partition>> {
        self.shard(id).read().get(&id).cloned()
    }

    pub(crate) fn all(&self) -> Vec<Arc<Partition>> {
        self.shards.iter().flat_map(|shard| Vec::from_iter(shard.0.read().values().cloned())).collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.shards.iter().map(|shard| shard.0.read().len()).sum()
    }

    pub(crate) fn insert(&self, partition: Arc<Partition>) {
        self.shard(partition.id).write().insert(partition.id, partition);
    }

    pub(crate) fn remove(&self, id: TopicPartition) -> Option<Arc<Partition>> {
        self.shard(id).write().remove(&id)
    }

    fn shard(&self, id: TopicPartition) -> &RwLock<HashMap<TopicPartition, Arc<Partition>>> {
        &self.shards[id.spread() % SHARDS].0
    }

    /// Has the image shown to a partition again.
    pub(crate) fn apply_again(&self, id: TopicPartition) {
        self.unapplied.lock().push(id);
        self.has_unapplied.notify_one();
    }

    pub(crate) fn store_high_watermarks(&self) {
        let _storing = self.storing.lock();
        let collect = || {
            let mut marks = self.previous_high_watermarks.lock().clone();
            marks.extend(self.all().iter().map(|p| (p.id, p.high_watermark_to_store())));
            marks
        };
        if let Err(error) = self.folders.store_high_watermarks(collect) {
            logging::warn!(%error, "the high watermarks could not be stored; check the disk");
        }
    }
}
