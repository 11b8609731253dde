//! Coordinates the ids of a state partition for as long as this broker leads it.
//!
//! ```text
//! became_leader ─→ one task: load ─→ pass on the high watermark, abort at timeouts, expire ids ─→ retire
//! ```

use super::error::TransactionError;
use super::loading::LoadedRecords;
use super::machine::Transaction;
use super::markers::{MarkerSender, Term};
use super::producer_ids::ProducerIdSource;
use super::settings::{ACTIVE_MS, BACKOFF, Settings};
use super::state_partition::{Bounds, Environment, StatePartition};
use super::table::Table;
use super::types::{Counts, State};
use futures::future::BoxFuture;
use highwater_budget::Shortage;
use highwater_ids::{LeaderEpoch, Offset, ProducerId, TopicPartition};
use highwater_metadata::coordinator_memory::{Claim, CoordinatorMemory};
use highwater_metadata::group_partition::TRANSACTIONS_TOPIC;
use highwater_metadata::quorum::Quorum;
use highwater_platform::clock;
use highwater_records::validate::ValidBatches;
use highwater_replica::error::PartitionError;
use highwater_replica::partition::Partition;
use highwater_replica::registry::LeadershipListener;
use highwater_replica::replay::replay;
use highwater_replica::watcher::Watcher;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::sleep;

/// The parts that all state partitions of a broker use.
pub(crate) struct SharedParts {
    pub settings: Settings,
    pub quorum: Quorum,
    pub memory: CoordinatorMemory,
    pub producer_ids: ProducerIdSource,
    pub markers: MarkerSender,
    /// Only the counts of ended transactions are kept here.
    pub totals: Mutex<Counts>,
    pub next_connection: AtomicU64,
}

/// The state partitions that this broker leads.
pub(crate) struct LedPartitions {
    shared: Arc<SharedParts>,
    tokio: Handle,
    partitions: RwLock<BTreeMap<TopicPartition, LedPartition>>,
}

struct LedPartition {
    epoch: LeaderEpoch,
    loaded: Arc<OnceLock<Arc<StatePartition>>>,
    /// Ends the partition's task when it is dropped.
    _task: oneshot::Sender<()>,
}

impl LedPartitions {
    pub(crate) fn new(shared: Arc<SharedParts>) -> LedPartitions {
        LedPartitions { shared, tokio: Handle::current(), partitions: RwLock::default() }
    }

    /// Returns the partition once it is loaded in this leader epoch.
    pub(crate) fn get(&self, id: TopicPartition, epoch: LeaderEpoch) -> Option<Arc<StatePartition>> {
        self.partitions.read().get(&id).filter(|led| led.epoch == epoch)?.loaded.get().cloned()
    }

    pub(crate) fn loaded(&self) -> Vec<Arc<StatePartition>> {
        self.partitions.read().values().filter_map(|led| led.loaded.get().cloned()).collect()
    }
}

impl LeadershipListener for LedPartitions {
    fn became_leader(&self, partition: &Arc<Partition>, topic: &str, epoch: LeaderEpoch) {
        if topic != TRANSACTIONS_TOPIC {
            return;
        }
        let mut partitions = self.partitions.write();
        // Two tables in one epoch could both append.
        if partitions.get(&partition.id).is_some_and(|led| led.epoch == epoch) {
            return;
        }
        let (task, resigned) = oneshot::channel();
        let loaded = Arc::new(OnceLock::new());
        partitions.insert(partition.id, LedPartition { epoch, loaded: loaded.clone(), _task: task });
        let term = Term { epoch, image_index: self.shared.quorum.image().index };
        let leader =
            Arc::new(Leader { shared: self.shared.clone(), log: partition.clone(), term, since: clock::now() });
        self.tokio.spawn(async move {
            let watcher = Watcher::of_consumer();
            leader.log.watch(&watcher, 0);
            tokio::select! {
                _ = resigned => {}
                () = leader.lead(&loaded, &watcher) => {}
            }
            leader.log.unwatch(&watcher);
            if let Some(state) = loaded.get() {
                state.retire();
            }
        });
    }

    fn resigned(&self, partition: TopicPartition, topic: &str) {
        if topic == TRANSACTIONS_TOPIC {
            self.partitions.write().remove(&partition);
        }
    }
}

/// This broker as the leader of one state partition, in one epoch.
struct Leader {
    shared: Arc<SharedParts>,
    log: Arc<Partition>,
    term: Term,
    since: Instant,
}

impl Leader {
    /// Runs until it is dropped.
    async fn lead(self: &Arc<Self>, loaded: &OnceLock<Arc<StatePartition>>, watcher: &Watcher) {
        let (table, settings) = (self.load().await, &self.shared.settings);
        let count = self.shared.quorum.image().topic(self.log.id.topic).map_or(1, |topic| topic.partitions.len());
        let bounds = Bounds {
            table_bytes: settings.state_bytes_max / count,
            partitions_bytes: settings.partitions_bytes_max,
            active_ms: settings.expiration_ms.min(ACTIVE_MS),
        };
        let state = loaded.get_or_init(|| StatePartition::start(self.clone(), table, bounds));
        let commits = async {
            loop {
                let _marks = watcher.take();
                let status = self.log.status();
                // In another epoch the same offsets may hold other records.
                if status.is_leader && status.leader_epoch == self.term.epoch {
                    state.set_high_watermark(status.high_watermark);
                }
                watcher.marked().await;
            }
        };
        let timeouts = async {
            loop {
                let count = state.abort_timed_out();
                self.shared.totals.lock().timed_out += count;
                sleep(settings.timeout_interval).await;
            }
        };
        let expiry = async {
            loop {
                if let Err(error) = state.expire(settings.expiration_ms).await {
                    logging::debug!(%error, "cannot remove expired transactional ids; trying again later");
                }
                sleep(settings.expiration_interval).await;
            }
        };
        let ((), (), ()) = futures::future::join3(commits, timeouts, expiry).await;
    }

    async fn load(&self) -> Table {
        let (partition, started) = (self.log.id.partition, clock::now());
        let mut table = loop {
            match replay(&self.log, self.term.epoch, LoadedRecords::default()).await {
                Ok(loaded) => break loaded.into_table(),
                Err(error) => logging::debug!(partition, %error, "cannot load transactions yet; trying again"),
            }
            sleep(BACKOFF.pause(u32::MAX)).await;
        };
        // This node leads the log, so it needs no report of the fork.
        let loss = self.shared.quorum.image().last_loss(self.log.id);
        if let Some((_, end)) = loss.and_then(|epoch| self.log.end_before_epoch(self.term.epoch, epoch)) {
            table.note_loss(end);
        }
        let (ids, milliseconds) = (table.all().len(), clock::now().duration_since(started).as_millis());
        if ids > 0 {
            logging::info!(partition, epoch = self.term.epoch.0, ids, milliseconds, "loaded transactional ids");
        }
        table
    }
}

impl Environment for Leader {
    fn now_ms(&self) -> i64 {
        clock::wall_ms()
    }

    fn monotonic_ms(&self) -> i64 {
        i64::try_from(clock::now().duration_since(self.since).as_millis()).unwrap_or(i64::MAX)
    }

    fn append(&self, batch: &ValidBatches) -> Result<Offset, TransactionError> {
        match self.log.append_in(batch, -1, self.term.epoch) {
            Ok(outcome) => Ok(outcome.appended.base_offset),
            Err(PartitionError::NotLeader(_) | PartitionError::FencedEpoch(_) | PartitionError::NotHosted) => {
                Err(TransactionError::NotCoordinator)
            }
            Err(error) => {
                logging::debug!(partition = self.log.id.partition, %error, "cannot write the state of a transaction");
                Err(TransactionError::NotAvailable)
            }
        }
    }

    fn charge(&self, before: usize, after: usize) {
        self.shared.memory.resize(before, after);
    }

    fn has_room(&self, bytes: usize, claim: Claim) -> bool {
        self.shared.settings.is_state_limit_set
            || self.shared.memory.has_room(bytes, 0, claim, &self.shared.quorum.image())
    }

    fn refuse(&self) -> Shortage {
        self.shared.memory.pool().refuse()
    }

    fn unused_producer_id(&self) -> BoxFuture<'_, Option<ProducerId>> {
        Box::pin(self.shared.producer_ids.next())
    }

    fn is_from_before_recovery(&self, producer: ProducerId) -> bool {
        self.shared.quorum.image().is_from_before_recovery(producer)
    }

    fn write_markers(&self, transaction: Transaction, decision: Offset) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.shared.markers.write(&transaction, decision, self.term).await;
            match transaction.state {
                State::PrepareCommit => self.shared.totals.lock().committed += 1,
                _ => self.shared.totals.lock().aborted += 1,
            }
        })
    }
}
