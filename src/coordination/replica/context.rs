//! State that all partitions of this node share: the image, the flusher, the limits, and the time of each broker's last
//! fetch.

use super::config::ReplicaConfig;
use super::contact::Contacts;
use super::disk_turns::DiskTurns;
use super::gauges::Gauges;
use super::leader::isr::Peers;
use super::leader::timing::Timings;
use super::throttle::{self, TokenBucket};
use arc_swap::ArcSwap;
use highwater_ids::*;
use highwater_log::disk::flusher_set::FlusherSet;
use highwater_metadata::image::Image;
use highwater_metadata::image::brokers::Broker;
use highwater_metadata::levels::{Feature, Level};
use highwater_platform::clock;
use highwater_tier::read::fetches::TierFetches;
use highwater_tier::transfers::Transfers;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, Semaphore, broadcast};

/// The replays at a time on a small node.
const REPLAYS_AT_ONCE: usize = 2;
/// The truncations at a time on a small node. They mostly wait for syncs.
const CUTS_AT_ONCE: usize = 16;

/// Finished passes that a fetcher may lag behind. Beyond that it looks at all its partitions.
const COMPACTED_MAX: usize = 1_024;

pub(super) struct ReplicaContext {
    pub broker: BrokerId,
    pub config: ReplicaConfig,
    pub flusher: FlusherSet,
    /// The image that the partitions act on. It is never older than an image that any of them has seen.
    pub image: ArcSwap<Image>,
    pub gauges: Gauges,
    pub contacts: Contacts,
    /// Limits how fast all fetchers together fetch for throttled replicas of this node.
    pub fetch_limit: Mutex<TokenBucket>,
    /// Limits how fast this node sends records to throttled replicas of other nodes.
    pub send_limit: Mutex<TokenBucket>,
    /// Both are `None` on a node without a bucket.
    pub transfers: Option<Arc<Transfers>>,
    pub tier_fetches: Option<Arc<TierFetches>>,
    /// The brokers that the controller has found slow.
    pub slow_brokers: ArcSwap<Vec<BrokerId>>,
    /// The followers' timings that ticks have collected from the partitions. Bound: the registered brokers.
    pub timings: Mutex<BTreeMap<BrokerId, Timings>>,
    epoch: AtomicI64,
    last_fetches: Mutex<BTreeMap<BrokerId, Instant>>,
    /// Whether a high watermark has moved since the last checkpoint.
    high_watermarks_moved: AtomicBool,
    /// How many copies were found damaged at opening and are not yet reported to the controller.
    holding_ready: AtomicUsize,
    /// Notified when the last of these copies has been reported.
    pub ready_released: Notify,
    /// Notified when a topic's policy gains `delete`, so that retention does not wait for its next check.
    pub retention_due: Notify,
    /// Tells the fetchers of each finished pass of compaction, and of a tiered log's new start, because a quiet
    /// partition's leader must hear of them too.
    pub compacted: broadcast::Sender<TopicPartition>,
    /// Limits how many partitions coordinators replay at the same time. Reading and decoding occupies a core, and a
    /// broker that takes over many partitions needs its cores for its other new work too.
    pub replay_turns: Semaphore,
    pub cut_turns: DiskTurns,
}

impl ReplicaContext {
    pub(crate) fn new(
        broker: BrokerId,
        config: ReplicaConfig,
        flusher: impl Into<FlusherSet>,
        image: Arc<Image>,
    ) -> Arc<ReplicaContext> {
        let (transfers, flusher) = (config.bucket.clone().map(Transfers::new), flusher.into());
        Arc::new(ReplicaContext {
            cut_turns: DiskTurns::new(CUTS_AT_ONCE, flusher.count()),
            tier_fetches: transfers.as_deref().map(TierFetches::new),
            transfers,
            broker,
            config,
            flusher,
            image: ArcSwap::new(image),
            gauges: Gauges::default(),
            contacts: Contacts::default(),
            fetch_limit: Mutex::new(TokenBucket::new(clock::now())),
            send_limit: Mutex::new(TokenBucket::new(clock::now())),
            slow_brokers: ArcSwap::default(),
            timings: Mutex::default(),
            epoch: AtomicI64::new(0),
            last_fetches: Mutex::default(),
            high_watermarks_moved: AtomicBool::new(false),
            holding_ready: AtomicUsize::new(0),
            ready_released: Notify::new(),
            retention_due: Notify::new(),
            compacted: broadcast::Sender::new(COMPACTED_MAX),
            replay_turns: Semaphore::new(crate::disk_turns::per_disk(REPLAYS_AT_ONCE, 1)),
        })
    }

    /// Returns whether the controller has found this broker slow.
    pub(crate) fn is_slow_itself(&self) -> bool {
        self.slow_brokers.load().contains(&self.broker)
    }

    pub(crate) fn epoch(&self) -> BrokerEpoch {
        BrokerEpoch(self.epoch.load(Ordering::Acquire))
    }

    pub(crate) fn set_epoch(&self, epoch: BrokerEpoch) {
        self.epoch.store(epoch.0, Ordering::Release);
    }

    /// Returns whether the image contains this process's registration. If so, it tells of everything that was deleted
    /// while this node was away.
    pub(crate) fn is_caught_up(&self, image: &Image) -> bool {
        u64::try_from(self.epoch().0).is_ok_and(|epoch| epoch > 0 && image.index.0 >= epoch)
    }

    /// Returns whether records may leave this node's disks because the bucket has them.
    pub(crate) fn trusts_bucket(&self) -> bool {
        let image = self.image.load();
        self.is_caught_up(&image) && self.config.bucket.as_ref().is_some_and(|one| one.check_writable(&image).is_ok())
    }

    pub(crate) fn may_skip_to_tiered_end(&self) -> bool {
        self.config.bucket.as_ref().is_some_and(|bucket| bucket.may_skip_to_tiered_end(&self.image.load()))
    }

    pub(crate) fn note_fetch(&self, broker: BrokerId, now: Instant) {
        self.last_fetches.lock().insert(broker, now);
    }

    /// Returns the brokers whose newest fetch is older than `limit`. A broker that never fetched is not included.
    pub(crate) fn silent_for(&self, limit: Duration, now: Instant) -> Vec<BrokerId> {
        let last_fetches = self.last_fetches.lock();
        let silent = last_fetches.iter().filter(|(_, at)| now.saturating_duration_since(**at) > limit);
        silent.map(|(broker, _)| *broker).collect()
    }

    pub(crate) fn hold_ready(self: &Arc<Self>) -> ReadyHold {
        self.holding_ready.fetch_add(1, Ordering::AcqRel);
        ReadyHold(self.clone())
    }

    /// Returns whether damage found at opening has yet to be reported. Until then this broker must not count as in sync
    /// anywhere.
    pub(crate) fn is_ready_held(&self) -> bool {
        self.holding_ready.load(Ordering::Acquire) > 0
    }

    pub(crate) fn note_high_watermark(&self) {
        // Checked first: a store by every append would move the cache line between cores.
        if !self.high_watermarks_moved.load(Ordering::Relaxed) {
            self.high_watermarks_moved.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn take_high_watermarks_moved(&self) -> bool {
        self.high_watermarks_moved.swap(false, Ordering::Relaxed)
    }
}

/// Keeps this node from becoming ready until it is dropped. A partition holds it, so it is released even when the
/// partition goes away.
pub(super) struct ReadyHold(Arc<ReplicaContext>);

impl Drop for ReadyHold {
    fn drop(&mut self) {
        if self.0.holding_ready.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.ready_released.notify_one();
        }
    }
}

/// The other brokers, as one image and this node's fetch handler know them.
pub(super) struct NodePeers<'a> {
    pub node: &'a ReplicaContext,
    pub image: &'a Image,
    pub partition: TopicPartition,
    /// The first offset on this node's disk.
    pub log_start: Offset,
    /// A move must not complete yet, because it would delete records that were not seen in the bucket.
    pub holds_move: bool,
}

impl Peers for NodePeers<'_> {
    fn registered(&self, broker: BrokerId) -> Option<BrokerEpoch> {
        if broker == self.node.broker {
            return Some(self.node.epoch());
        }
        self.image.brokers.get(&broker).map(|b| b.epoch)
    }

    fn active(&self, broker: BrokerId) -> Option<BrokerEpoch> {
        self.image.brokers.get(&broker).filter(|b| b.is_active()).map(|b| b.epoch)
    }

    fn last_seen(&self, broker: BrokerId) -> Option<Instant> {
        self.node.last_fetches.lock().get(&broker).copied()
    }

    fn is_slow(&self, broker: BrokerId) -> bool {
        self.node.slow_brokers.load().contains(&broker)
            && self.image.partition(self.partition).is_some_and(|view| !view.adding().contains(&broker))
    }

    fn will_stay(&self, broker: BrokerId) -> bool {
        self.image.brokers.get(&broker).is_some_and(Broker::takes_replicas)
    }

    fn is_throttled(&self, broker: BrokerId) -> bool {
        throttle::is_throttled(self.image, self.partition, broker, self.node.broker)
    }

    fn would_drop_last_copy(&self, broker: BrokerId) -> bool {
        self.holds_move && self.image.partition(self.partition).is_some_and(|view| view.adding().contains(&broker))
    }

    fn lacks_head(&self, broker: BrokerId, log_start: Offset) -> bool {
        // A follower of release 0.5 never copies the head, and would stay out of the ISR for good.
        let copies = |known: &Broker| Level::of_release(&known.registration.version).has(Feature::TierNotes);
        log_start > self.log_start
            && self.image.has_ended_tiering(self.partition)
            && self.image.brokers.get(&broker).is_some_and(copies)
    }
}
