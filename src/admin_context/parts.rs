//! The parts of the node that the admin port reads and changes.

use highwater_client_metrics::collector::Collector;
use highwater_config::node::NodeConfig;
use highwater_controller::bucket::keeper::Keeper;
use highwater_controller::replica_states::ReplicaStates;
use highwater_group::coordinator::Coordinator;
use highwater_ids::BrokerId;
use highwater_metadata::intent::ControllerChannel;
use highwater_metadata::quorum::Quorum;
use highwater_mirror::sync::copier::Copier;
use highwater_replica::local_partitions::LocalPartitions;
use highwater_security::tls::node::NodeTls;
use highwater_share::manager::Shares;
use highwater_telemetry::health::HealthFactsSource;
use highwater_transaction::hanging::Hanging;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use tonic::Status;
use tonic::codegen::BoxFuture;

/// Asks the node at a cluster address for its admin address. The image has only those of brokers.
pub type AdminAddressLookup = Arc<dyn Fn(String) -> BoxFuture<String, Status> + Send + Sync>;

/// Asks a node's cluster port for the encoded `NodeFacts`. The second argument asks for thorough ones.
pub type HealthFactsLookup =
    Arc<dyn Fn(BrokerId, bool) -> futures::future::BoxFuture<'static, Option<Vec<u8>>> + Send + Sync>;

/// The groups that this node coordinates, once it is a broker. Cheap to clone.
pub type LocalGroups = Arc<OnceLock<Coordinator>>;

/// The share partitions that this node leads, once it is a broker. Cheap to clone.
pub type LocalShares = Arc<OnceLock<Shares>>;

/// The node's share of the work on transactions, once it is a broker. Cheap to clone.
pub type LocalTransactions = Arc<OnceLock<TransactionParts>>;

pub struct TransactionParts {
    pub coordinator: highwater_transaction::coordinator::Coordinator,
    pub hanging: Hanging,
}

/// The parts of the node that the admin services use.
pub struct AdminParts {
    pub admin_address_of: AdminAddressLookup,
    /// `None` if the node writes no audit log.
    pub audit_file: Option<PathBuf>,
    /// `None` if the node has no bucket.
    pub bucket_keeper: Option<Keeper>,
    pub client_metrics: Arc<Collector>,
    pub groups: LocalGroups,
    pub health_facts_of: HealthFactsLookup,
    pub own_health_facts: HealthFactsSource,
    pub mirror_copier: Copier,
    pub shares: LocalShares,
    pub transactions: LocalTransactions,
    pub quorum: Quorum,
    pub local_partitions: LocalPartitions,
    pub controller: Arc<dyn ControllerChannel>,
    pub replicas: Arc<dyn ReplicaStates>,
    pub tls: Arc<NodeTls>,
    pub config: Arc<NodeConfig>,
}
