//! The share partitions and share sessions of this broker. A share partition is loaded by its first fetch, or when its
//! group's coordinator asks for that.

use super::dead_letters::writer::DeadLetterWriter;
use super::driver::{Driver, Threads};
use super::error::{SessionError, ShareError};
use super::memory::{PARTITION_BYTES, Turns};
use super::partition::{BrokerUsage, Confirmation, SharePartition};
use super::redrive::{Redriver, SchemaCheck};
use super::sessions::{SessionKey, SessionUpdate, Sessions};
use super::state_client::StateClient;
use super::types::{Rules, ShareStatistics, ShareTotals};
use highwater_budget::{Share, pool};
use highwater_client::inter_broker::Peers;
use highwater_config::node::NodeConfig;
use highwater_config::share::ShareDefaults;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::intent::ControllerChannel;
use highwater_metadata::quorum::Quorum;
use highwater_platform::clock;
use highwater_platform::log_limit::LogLimit;
use highwater_replica::local_partitions::LocalPartitions;
use highwater_replica::partition::Partition;
use highwater_wire::share::OPEN_SESSION;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::runtime::Handle;

pub struct ShareParts {
    pub config: Arc<NodeConfig>,
    pub quorum: Quorum,
    pub local_partitions: LocalPartitions,
    pub controller: Arc<dyn ControllerChannel>,
    pub fits_schemas: SchemaCheck,
}

/// A handle that is cheap to clone.
#[derive(Clone)]
pub struct Shares(Arc<Manager>);

type OfGroup = BTreeMap<TopicPartition, Arc<SharePartition>>;

struct Manager {
    local_partitions: LocalPartitions,
    driver: Driver,
    /// Runs the drivers, whichever thread loads a share partition.
    runtime: Handle,
    usage: Arc<BrokerUsage>,
    sessions: Mutex<Sessions>,
    /// Bound: the share groups of the image, each with the partitions that this broker leads.
    loaded: Mutex<BTreeMap<Arc<str>, OfGroup>>,
}

impl Shares {
    pub fn start(ShareParts { config, quorum, local_partitions, controller, fits_schemas }: ShareParts) -> Shares {
        let defaults = ShareDefaults::of(&config.kafka);
        let states = StateClient::new(Arc::new(Peers::of(quorum.clone())));
        let peers = Arc::new(Peers::of(quorum.clone()));
        let dead_letters = DeadLetterWriter::new(config.clone(), peers.clone(), controller);
        let redriver = Redriver::new(config.clone(), peers, fits_schemas);
        let sessions = Mutex::new(Sessions::new(defaults.sessions_max, pool(Share::Queues)));
        let (log_limit, loss_log_limit) = (LogLimit::default(), LogLimit::default());
        let driver = Driver {
            node: config,
            quorum,
            defaults,
            states,
            dead_letters,
            redriver,
            plain_threads: Threads::default(),
            decoding_threads: Threads::default(),
            turns: Turns::default(),
            log_limit,
            loss_log_limit,
        };
        Shares(Arc::new(Manager {
            local_partitions,
            driver,
            runtime: Handle::current(),
            usage: Arc::default(),
            sessions,
            loaded: Mutex::default(),
        }))
    }

    pub fn rules(&self, image: &Image, group: &str) -> Rules {
        self.0.driver.rules(image, group)
    }

    /// Applies a ShareFetch to its session, and returns the partitions to read in their order.
    pub fn update_session(
        &self,
        key: &SessionKey,
        update: &SessionUpdate<'_>,
    ) -> Result<Vec<TopicPartition>, SessionError> {
        let mut sessions = self.0.sessions.lock();
        let has_moved =
            update.epoch == OPEN_SESSION && sessions.opened_by(key).is_some_and(|old| old != update.connection);
        let updated = sessions.fetch(key, update);
        drop(sessions);
        // The end of the former connection will find no session whose records it could release.
        if has_moved {
            self.release_all(key, true);
        }
        if updated == Err(SessionError::LimitReached) {
            self.0.usage.totals.lock().refused_sessions += 1;
            if let Some(left_out) = self.0.driver.log_limit.admit() {
                logging::warn!(
                    left_out,
                    "refused a share session; raise group.share.max.share.sessions, or the memory"
                );
            }
        }
        updated
    }

    /// Moves those `partitions` of an ordered group to the front in which the member has stranded locks, because no
    /// other member can take their records. A new session strands the locks of the one before it.
    pub fn resume_locks(&self, key: &SessionKey, is_new_session: bool, partitions: &mut [TopicPartition]) {
        let mut shares = self.partitions_of(Some(&*key.group));
        if is_new_session {
            shares.iter().for_each(|share| share.update(|state| state.machine.strand(&key.member)));
        }
        shares.retain(|share| share.has_stranded(&key.member));
        partitions.sort_by_key(|id| shares.binary_search_by_key(id, |share| share.source.id).is_err());
    }

    /// Counts a ShareAcknowledge in its session.
    pub fn advance_session(&self, key: &SessionKey, epoch: i32) -> Result<(), SessionError> {
        self.0.sessions.lock().advance(key, epoch)
    }

    /// Returns the connection that opened the member's session, if there is one.
    pub fn session_opened_by(&self, key: &SessionKey) -> Option<u64> {
        self.0.sessions.lock().opened_by(key)
    }

    /// Ends a session, and releases its member's records.
    pub fn close_session(&self, key: &SessionKey) -> Vec<Confirmation> {
        self.0.sessions.lock().close(key);
        self.release_all(key, false)
    }

    pub fn connection_closed(&self, connection: u64) {
        let closed = self.0.sessions.lock().close_connection(connection);
        for key in &closed {
            self.release_all(key, true);
        }
    }

    /// Whether the member of a session that this connection opened has locked records.
    pub fn holds_records(&self, connection: u64) -> bool {
        let keys = self.0.sessions.lock().of_connection(connection);
        keys.iter().any(|key| self.partitions_of(Some(&key.group)).iter().any(|share| share.has_locks_of(&key.member)))
    }

    pub fn check_leader(&self, id: TopicPartition) -> Result<(), ShareError> {
        self.led(id).map(drop)
    }

    /// Returns the share partition for an acknowledgement.
    pub fn loaded(&self, group: &str, id: TopicPartition) -> Result<Arc<SharePartition>, ShareError> {
        let found = self.0.loaded.lock().get(group).and_then(|of_group| of_group.get(&id)).cloned();
        found.ok_or_else(|| self.led(id).err().unwrap_or(ShareError::NotLoaded))
    }

    /// Returns the share partition, and begins to load it if need be.
    pub fn load(&self, group: &Arc<str>, id: TopicPartition) -> Result<Arc<SharePartition>, ShareError> {
        let (source, leader_epoch) = self.led(id)?;
        let mut loaded = self.0.loaded.lock();
        // The image is taken under the lock, so that no older tenure replaces a newer one.
        let image = self.0.driver.quorum.image();
        let tenure = image.share_group(group).ok_or(ShareError::Unloaded)?.tenure;
        let former = loaded.get(group).and_then(|of_group| of_group.get(&id)).cloned();
        if let Some(former) = &former
            && former.tenure == tenure
            && former.leader_epoch >= leader_epoch
            && !former.is_closed()
        {
            return Ok(former.clone());
        }
        let (rules, usage) = (self.rules(&image, group), self.0.usage.clone());
        let memory = if former.is_some() {
            pool(Share::Queues).charge(PARTITION_BYTES)
        } else {
            let count = || loaded.values().map(BTreeMap::len).sum();
            self.0.driver.turns.admit(pool(Share::Queues), count, (group, id), clock::now())?
        };
        let share = Arc::new(SharePartition::new(group.clone(), source, leader_epoch, tenure, rules, usage, memory));
        loaded.entry(group.clone()).or_default().insert(id, share.clone());
        drop(loaded);
        let last_write = former.as_ref().and_then(|former| former.retire());
        if let Some(former) = &former {
            let counts = former.update(|state| state.counts);
            share.update(|state| state.counts += counts);
        }
        self.0.runtime.spawn(self.clone().drive(share.clone(), former.zip(last_write)));
        Ok(share)
    }

    /// Describes the share partitions that this broker has loaded, of one group or of all.
    pub fn statistics(&self, group: Option<&str>) -> Vec<ShareStatistics> {
        self.partitions_of(group).iter().filter_map(|share| share.statistics()).collect()
    }

    pub fn session_count(&self) -> usize {
        self.0.sessions.lock().count()
    }

    /// Returns the counts since the process started.
    pub fn totals(&self) -> ShareTotals {
        *self.0.usage.totals.lock()
    }

    /// Drives a share partition. A `former` one first stores its delivery counts, because the new read would fence that
    /// write. If the group was reset meanwhile, the write is fenced already.
    async fn drive(self, share: Arc<SharePartition>, former: Option<(Arc<SharePartition>, Confirmation)>) {
        if let Some((former, last_write)) = former {
            let _stored_or_fenced = last_write.stored().await;
            former.close(&ShareError::Unloaded);
        }
        let reason = if share.is_closed() { ShareError::Unloaded } else { self.0.driver.run(&share).await };
        share.close(&reason);
        let mut loaded = self.0.loaded.lock();
        let Some(of_group) = loaded.get_mut(&share.group) else { return };
        if of_group.get(&share.source.id).is_some_and(|current| Arc::ptr_eq(current, &share)) {
            of_group.remove(&share.source.id);
        }
        if of_group.is_empty() {
            loaded.remove(&share.group);
        }
    }

    fn led(&self, id: TopicPartition) -> Result<(Arc<Partition>, LeaderEpoch), ShareError> {
        let source = self.0.local_partitions.get(id).ok_or(ShareError::NotLeader)?;
        let epoch = source.leader_status().ok_or(ShareError::NotLeader)?.leader_epoch;
        Ok((source, epoch))
    }

    fn release_all(&self, key: &SessionKey, is_cut_off: bool) -> Vec<Confirmation> {
        self.partitions_of(Some(&*key.group))
            .iter()
            .filter_map(|share| share.release_all(&key.member, is_cut_off))
            .collect()
    }

    fn partitions_of(&self, group: Option<&str>) -> Vec<Arc<SharePartition>> {
        let loaded = self.0.loaded.lock();
        match group {
            Some(group) => loaded.get(group).into_iter().flat_map(BTreeMap::values).cloned().collect(),
            None => loaded.values().flat_map(BTreeMap::values).cloned().collect(),
        }
    }
}
