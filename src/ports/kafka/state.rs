//! The state that this crate keeps between requests. Clients can make it grow, so it has limits.

use super::audit::commit_streaks::CommitStreaks;
use super::catch_up::CatchUpPace;
use super::disk_reads::DiskReads;
use super::handlers::fetch::session_cache::SessionCache;
use super::memory::Pools;
use super::producer_owners::ProducerOwners;
use super::slow_log::SlowLog;
use highwater_budget::descriptors::DescriptorShares;
use highwater_budget::{Piece, Share, pool};
use highwater_config::limits::{FETCH_SESSIONS_MAX, SOCKET_REQUEST_MAX_BYTES};
use highwater_config::node::NodeConfig;
use highwater_config::storage::CATCH_UP_RATE_MIN;
use highwater_platform::clock;
use highwater_platform::log_limit::LogLimit;
use highwater_quota::clients::ClientQuotas;
use highwater_quota::connections::ConnectionQuotas;
use highwater_quota::overrides::HostOverrides;
use highwater_quota::places::ConnectionPlaces;
use highwater_replica::produce::topic_rules::TopicRules;
use highwater_security::acl::authorizer::Authorizer;
use highwater_security::acl::settings::AclSettings;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Fetch sessions of followers: one for each follower's fetcher, and those that a restart left behind.
const REPLICA_SESSIONS_MAX: usize = 4_096;
/// Partitions in all sessions of one cache together.
const CLIENT_SESSION_PARTITIONS_MAX: usize = 1_000_000;
const REPLICA_SESSION_PARTITIONS_MAX: usize = 4_000_000;
/// Searches share the threads for blocking work with logins and disk reads.
const TRANSACTION_SEARCHES_MAX: usize = 2;
/// A small node lets fewer threads decompress at a time, so that each has room for a usual batch.
const RECORD_THREAD_BYTES_MIN: usize = 6 << 20;

pub struct KafkaState {
    pub(crate) client_pools: Pools,
    /// Other brokers have memory of their own, so that clients cannot delay their requests.
    pub(crate) broker_pools: Pools,
    /// The largest batch that clients may store, whatever its topic allows.
    pub(crate) batch_bytes_max: usize,
    pub places: Arc<ConnectionPlaces>,
    /// One permit for each ListTransactions of a client that may search at a time.
    pub transaction_searches: Arc<Semaphore>,
    pub quotas: ClientQuotas,
    pub connections: Arc<ConnectionQuotas>,
    pub host_overrides: Arc<HostOverrides>,
    pub disk_reads: DiskReads,
    pub catch_up: CatchUpPace,
    pub client_sessions: Arc<SessionCache>,
    /// Followers' sessions have a cache of their own, so that clients can never evict them.
    pub replica_sessions: Arc<SessionCache>,
    pub topic_rules: TopicRules,
    /// `None` if ACLs are off.
    pub authorizer: Option<Authorizer>,
    pub commit_streaks: CommitStreaks,
    pub producer_owners: ProducerOwners,
    /// One permit for each thread that may decompress producers' batches at a time.
    pub record_threads: Arc<Semaphore>,
    pub record_threads_max: usize,
    /// The one permit for the long turns of checks against schemas.
    pub costly_check_thread: Arc<Semaphore>,
    pub log_limit: LogLimit,
    pub slow_log: Arc<SlowLog>,
}

impl KafkaState {
    pub fn new(config: &NodeConfig) -> KafkaState {
        let slots = config.kafka.get(FETCH_SESSIONS_MAX);
        let record_threads_max =
            highwater_platform::process::cores().min(pool(Share::Decoding).capacity() / RECORD_THREAD_BYTES_MIN).max(1);
        KafkaState {
            client_pools: Pools::of_node(false),
            broker_pools: Pools::of_node(true),
            batch_bytes_max: match config.kafka.explicit(SOCKET_REQUEST_MAX_BYTES) {
                Some(_) => usize::MAX,
                None => Piece::StoredBatch.bytes_max(),
            },
            places: ConnectionPlaces::new(DescriptorShares::of_node().clients, pool(Share::Connections).clone()),
            transaction_searches: Arc::new(Semaphore::new(TRANSACTION_SEARCHES_MAX)),
            quotas: ClientQuotas::new(&config.kafka),
            host_overrides: Arc::default(),
            connections: ConnectionQuotas::new(&config.kafka),
            disk_reads: DiskReads::new(config.log_folders().len()),
            catch_up: CatchUpPace::new(config.kafka.get(CATCH_UP_RATE_MIN), clock::now()),
            client_sessions: SessionCache::of_clients(slots, CLIENT_SESSION_PARTITIONS_MAX),
            replica_sessions: SessionCache::of_replicas(REPLICA_SESSIONS_MAX, REPLICA_SESSION_PARTITIONS_MAX),
            topic_rules: TopicRules::default(),
            authorizer: AclSettings::of(config).map(Authorizer::new),
            commit_streaks: CommitStreaks::default(),
            producer_owners: ProducerOwners::default(),
            record_threads: Arc::new(Semaphore::new(record_threads_max)),
            record_threads_max,
            costly_check_thread: Arc::new(Semaphore::new(1)),
            log_limit: LogLimit::default(),
            slow_log: Arc::default(),
        }
    }
}
