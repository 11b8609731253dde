//! One partition hosted on this node: its state behind one short lock, and the actions that follow a change of it.
//!
//! ```text
//! an event ─→ update: lock, change the state, unlock ─→ perform: send replies, wake watchers, queue flushes and ticks
//! ```
//!
//! Each kind of event has a file in the folder. `append` takes the records of a produce. `flush` notes that they are on
//! the leader's disk, and `read` how far the followers have got. Both may acknowledge the produce. `follow` appends the
//! records on followers. `roles` makes leaders and followers. The events change the parts in `state/`, which keep the
//! rules.

use self::ends::LogEnds;
use self::state::actions::PendingActions;
use self::state::{PartitionState, epoch_before};
use self::suspicion::SuspectRange;
use super::context::ReplicaContext;
use super::error::PartitionError;
use super::status::{FollowerLag, PartitionStatus, RoleSnapshot};
use super::watcher::{Watcher, Watchers};
use highwater_config::topic::{Durability, TopicConfig};
use highwater_ids::*;
use highwater_log::disk::flusher::Flusher;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::command::IsrProposal;
use highwater_platform::threads::Condition;
use highwater_telemetry::traffic::topics::TopicCounters;
use highwater_tier::partition::visible_start;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, mpsc};

mod append;
mod check;
mod cleanup;
pub mod ends;
pub(super) mod flush;
mod follow;
mod head;
mod memory;
pub(crate) mod mirror;
mod nearby;
mod observed;
mod offsets;
pub mod pacing;
mod purge;
pub mod read;
mod recovery_point;
mod repair;
mod roles;
pub(super) mod state;
pub(super) mod suspicion;
pub(crate) mod tier;
pub mod tier_read;
mod transactions;

/// Topics that may grow into the reserve of a full disk, so that consumers can commit and transactions can end.
const TOPICS_IN_RESERVE: [&str; 2] = ["__consumer_offsets", "__transaction_state"];
/// The longest wait of the metrics for the lock. A hanging disk may hold it just when they matter most.
const MEASURE_WAIT_MAX: Duration = Duration::from_millis(20);

/// One partition hosted on this node.
///
/// Invariants:
/// - `state` is never held over an await, nor while another thread is woken.
/// - `queued_for_flush` is true while the log waits for the flusher to begin with it.
/// - `queued_for_tick` is true while the next tick is due to look at the partition.
pub struct Partition {
    pub id: TopicPartition,
    pub topic: Arc<str>,
    pub topic_counters: Arc<TopicCounters>,
    node: Arc<ReplicaContext>,
    queues: Arc<TaskQueues>,
    me: Weak<Partition>,
    state: Mutex<PartitionState>,
    /// The number of the flusher of the log's folder.
    flusher_number: AtomicUsize,
    queued_for_flush: AtomicBool,
    queued_for_tick: AtomicBool,
    /// Notified when a flush of this log ends.
    flush_ended: Condition,
    /// True while the log is truncated. The lock is then held over several syncs, so requests of clients are answered
    /// without it: their threads serve others too.
    is_truncating: AtomicBool,
    /// The truncations that fetchers have asked for, and that have not ended.
    pub(crate) pending_cuts: AtomicUsize,
    watchers: Mutex<Watchers>,
    /// Runs once between a read of the log and the check whether this node still leads.
    #[cfg(test)]
    after_read: Mutex<Option<Box<dyn FnOnce() + Send>>>,
}

impl std::fmt::Debug for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Partition({}-{})", self.topic, self.id.partition)
    }
}

impl Partition {
    /// `known`: the high watermark of the last checkpoint.
    pub(super) fn new(
        node: Arc<ReplicaContext>,
        queues: Arc<TaskQueues>,
        id: TopicPartition,
        topic: Arc<str>,
        mut log: PartitionLog,
        known: Offset,
        config: &TopicConfig,
    ) -> Arc<Partition> {
        if TOPICS_IN_RESERVE.contains(&&*topic) {
            log.allow_reserve();
        }
        let partition = Arc::new_cyclic(|me| Partition {
            flusher_number: AtomicUsize::new(node.flusher.number_for(&log)),
            topic_counters: TopicCounters::of(id.topic, &topic),
            id,
            topic,
            node,
            queues,
            me: me.clone(),
            state: Mutex::new(PartitionState::new(log, known, config)),
            queued_for_flush: AtomicBool::new(false),
            queued_for_tick: AtomicBool::new(false),
            flush_ended: Condition::default(),
            is_truncating: AtomicBool::new(false),
            pending_cuts: AtomicUsize::new(0),
            watchers: Mutex::default(),
            #[cfg(test)]
            after_read: Mutex::default(),
        });
        partition.show_to_simulator(true);
        partition
    }

    pub(super) fn replay_turns(&self) -> &tokio::sync::Semaphore {
        &self.node.replay_turns
    }

    /// Runs `change` under the lock, and performs the actions that it adds once the lock is released.
    ///
    /// `change` must not call a method that takes the lock itself.
    fn update<T>(&self, change: impl FnOnce(&mut PartitionState, &mut PendingActions) -> T) -> T {
        let mut actions = PendingActions::default();
        let mut state = self.state.lock();
        let result = change(&mut state, &mut actions);
        state.flush_if_fetched(&mut actions);
        state.assert_consistent();
        drop(state);
        self.perform(actions);
        result
    }

    /// Runs `look` under the lock. Returns `None` once the partition is stopped.
    fn with_log<T>(&self, look: impl FnOnce(&PartitionLog) -> T) -> Option<T> {
        self.state.lock().log.as_ref().map(look)
    }

    /// Performs the actions that a change of the state requires. Must be called after the lock is released.
    fn perform(&self, actions: PendingActions) {
        self.show_to_simulator(false);
        let changes = actions.changes();
        if let Some((before, now)) = actions.gauge_change {
            self.node.gauges.change(before, now);
        }
        if actions.damaged {
            self.tell_integrity_task(IntegrityEvent::Damaged);
        }
        if let Some(range) = actions.suspect {
            self.tell_integrity_task(|me| IntegrityEvent::Suspect(me, SuspectRange::through(range)));
        }
        for (reply, acknowledged) in actions.released {
            // The caller may be gone; then nobody needs the answer.
            let _ = reply.send(Ok(acknowledged));
        }
        for (reply, error) in actions.failed {
            let _ = reply.send(Err(error));
        }
        if changes.iter().any(Option::is_some) {
            let watchers = self.watchers.lock();
            changes.into_iter().flatten().for_each(|change| watchers.tell(change));
        }
        if actions.high_watermark {
            self.node.note_high_watermark();
        }
        if let Some(appended) = actions.appended {
            self.topic_counters.add_appended(appended.bytes, appended.records, appended.at_ms);
        }
        if actions.flush {
            self.queue_for_flush();
        }
        if actions.needs_tick {
            self.queue_for_tick();
        }
        if actions.tier {
            self.queues.changed_tiers.lock().insert(self.id, self.me.clone());
            self.queues.tiers_changed.notify_one();
        }
        if let Some(proposal) = actions.propose
            && let Some(partition) = self.me.upgrade()
        {
            self.queue_for_tick();
            // The receiver is dropped only when the node stops; then proposals no longer matter.
            let _ = self.queues.proposals.send(Proposed { partition, proposal });
        }
    }

    fn tell_integrity_task(&self, event: impl FnOnce(Arc<Partition>) -> IntegrityEvent) {
        if let Some(me) = self.me.upgrade() {
            self.queues.send_integrity_event(event(me));
        }
    }

    /// Lists this partition for the next tick.
    pub(super) fn queue_for_tick(&self) {
        if !self.queued_for_tick.load(Ordering::Acquire)
            && !self.queued_for_tick.swap(true, Ordering::AcqRel)
            && let Some(me) = self.me.upgrade()
        {
            self.queues.queue_for_tick(me);
        }
    }

    /// Queues the log for a flush, unless it is already waiting for one to begin.
    fn queue_for_flush(&self) {
        if !self.queued_for_flush.swap(true, Ordering::AcqRel)
            && let Some(me) = self.me.upgrade()
            && !self.flusher().enqueue(me)
        {
            self.no_flush_follows();
        }
    }

    fn flusher(&self) -> &Flusher {
        self.node.flusher.get(self.flusher_number.load(Ordering::Relaxed))
    }

    /// Releases the tasks that wait for a flush, because the flusher has stopped and no flush follows.
    fn no_flush_follows(&self) {
        let waiting = self.state.lock().flushing.give_up();
        drop(waiting);
    }

    /// Calls `watcher.mark(token)` at each append, high-watermark move and epoch change until the watcher is dropped
    /// or `unwatch` is called.
    pub fn watch(&self, watcher: &Arc<Watcher>, token: u32) {
        self.watchers.lock().add(watcher, token);
    }
    pub fn unwatch(&self, watcher: &Arc<Watcher>) {
        self.watchers.lock().remove(watcher);
    }

    pub fn status(&self) -> PartitionStatus {
        let state = self.state.lock();
        let (log, leader, high_watermark) = (state.log.as_ref(), state.role.leader(), state.watermarks.high());
        PartitionStatus {
            leader_epoch: state.role.epoch(),
            is_leader: leader.is_some(),
            log_start: log.map_or(Offset::ZERO, |log| visible_start(&state.tier, log, high_watermark)),
            local_start: log.map_or(Offset::ZERO, PartitionLog::log_start),
            high_watermark,
            last_stable: log.map_or(high_watermark, |log| log.last_stable(high_watermark)),
            log_end: log.map_or(Offset::ZERO, PartitionLog::log_end),
            durable_end: log.map_or(Offset::ZERO, PartitionLog::durable_end),
            size_bytes: log.map_or(0, PartitionLog::size_bytes),
            last_epoch: log.map_or(LeaderEpoch::NONE, |log| epoch_before(log, log.log_end())),
            followers: leader.map_or(Vec::new(), |leader| leader.followers().map(|f| (f.broker, f.end)).collect()),
        }
    }

    /// Returns `None` once the log is closed, or its disk has failed.
    pub(crate) fn log_ends(&self) -> Option<LogEnds> {
        let state = self.state.lock();
        state.log.as_ref().filter(|log| !log.is_offline()).map(|log| LogEnds::of(log, state.watermarks.high()))
    }

    /// Returns the size of the log, and on a leader reports each follower's lag. `None` if the partition is busy.
    pub fn measure(&self, now: Instant, mut report: impl FnMut(BrokerId, FollowerLag)) -> Option<u64> {
        let state = self.state.try_lock_for(MEASURE_WAIT_MAX)?;
        let log = state.log.as_ref()?;
        if let Some(leader) = state.role.leader() {
            for follower in leader.followers() {
                let (records, time) = (leader.lag_records(follower, log.log_end()), leader.lag_time(follower, now));
                report(follower.broker, FollowerLag { records, time });
            }
        }
        Some(log.size_bytes())
    }

    /// Returns the status unless the partition has stopped. It then has no log, which is not the same as an empty one.
    pub fn open_status(&self) -> Option<PartitionStatus> {
        let status = self.status();
        self.state.lock().log.is_some().then_some(status)
    }

    /// Returns the status if this replica leads. Does not wait for a follower's truncation.
    pub fn leader_status(&self) -> Option<PartitionStatus> {
        self.check_not_truncating().ok()?;
        Some(self.status()).filter(|status| status.is_leader)
    }

    /// Returns the partition's leader as this replica knows it. `None` also while the log is truncated.
    pub fn known_leader(&self) -> Option<BrokerId> {
        self.check_not_truncating().ok()?;
        self.state.lock().role.hint().leader
    }

    pub(super) fn role_snapshot(&self) -> RoleSnapshot {
        self.state.lock().role.snapshot()
    }

    pub(super) fn durability(&self) -> Durability {
        self.state.lock().flushing.durability()
    }

    /// Returns the mark for the checkpoint. A follower that catches up learns of commits before it has synced their
    /// records, and a power cut may take those without any damage.
    pub(super) fn high_watermark_to_store(&self) -> Offset {
        let state = self.state.lock();
        let is_synced = state.flushing.durability() == Durability::Sync;
        let high = state.watermarks.high();
        state.log.as_ref().filter(|_| is_synced).map_or(high, |log| high.min(log.durable_end()))
    }

    /// Fails while the log is truncated. Only followers truncate, so the client is told to look for the leader.
    fn check_not_truncating(&self) -> Result<(), PartitionError> {
        if self.is_truncating.load(Ordering::Acquire) { Err(PartitionError::NotHosted) } else { Ok(()) }
    }

    /// Lets tests of the crate look at the log, and damage it.
    pub(super) fn lock_state(&self) -> parking_lot::MutexGuard<'_, PartitionState> {
        self.state.lock()
    }

    /// Makes the partition look as if its log waited in the flusher's queue, so that appends do not queue it again.
    #[cfg(test)]
    pub(super) fn pretend_queued_for_flush(&self) {
        self.queued_for_flush.store(true, Ordering::Release);
    }
}

/// An ISR proposal on its way to the controller.
pub(super) struct Proposed {
    pub partition: Arc<Partition>,
    pub proposal: IsrProposal,
}

/// A message to the integrity task.
pub(super) enum IntegrityEvent {
    Suspect(Arc<Partition>, SuspectRange),
    Damaged(Arc<Partition>),
}

/// The work that partitions leave for the tasks of this node. All partitions share the queues. They hold the partition
/// itself and not its id, because it may queue work before it is in the registry.
pub(super) struct TaskQueues {
    /// Partitions that the next tick looks at. Bound: each is listed once.
    ticks: Mutex<Vec<Arc<Partition>>>,
    /// Tiered partitions that may have a step to take.
    changed_tiers: Mutex<BTreeMap<TopicPartition, Weak<Partition>>>,
    tiers_changed: Notify,
    /// ISR proposals for the controller. Bound: one under way for each partition.
    proposals: mpsc::UnboundedSender<Proposed>,
    /// Suspected and confirmed damage, for the integrity task, which reads it at once. Bound: one message a second for
    /// each partition.
    integrity_events: mpsc::UnboundedSender<IntegrityEvent>,
}

/// The receiving ends of [`TaskQueues`], but for the ticks.
pub(super) struct TaskReceivers {
    pub proposals: mpsc::UnboundedReceiver<Proposed>,
    pub integrity_events: mpsc::UnboundedReceiver<IntegrityEvent>,
}

impl TaskQueues {
    pub(crate) fn new() -> (Arc<TaskQueues>, TaskReceivers) {
        let (proposals, proposed) = mpsc::unbounded_channel();
        let (integrity_events, event_receiver) = mpsc::unbounded_channel();
        let queues = TaskQueues {
            ticks: Mutex::default(),
            changed_tiers: Mutex::default(),
            tiers_changed: Notify::new(),
            proposals,
            integrity_events,
        };
        (Arc::new(queues), TaskReceivers { proposals: proposed, integrity_events: event_receiver })
    }

    pub(crate) fn queue_for_tick(&self, partition: Arc<Partition>) {
        self.ticks.lock().push(partition);
    }

    pub(crate) fn take_queued_for_tick(&self) -> Vec<Arc<Partition>> {
        std::mem::take(&mut *self.ticks.lock())
    }

    pub(crate) async fn tiers_changed(&self) {
        self.tiers_changed.notified().await;
    }

    pub(crate) fn take_changed_tiers(&self) -> BTreeMap<TopicPartition, Weak<Partition>> {
        std::mem::take(&mut *self.changed_tiers.lock())
    }

    pub(crate) fn send_integrity_event(&self, event: IntegrityEvent) {
        // The receiver is dropped only when the node stops.
        let _ = self.integrity_events.send(event);
    }
}
