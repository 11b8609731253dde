//! The parts of the node that the admin port reads and changes, and its requests to the controller.

use crate::context::errors;
use crate::context::nodes::Nodes;
use highwater_client_metrics::collector::Collector;
use highwater_config::node::NodeConfig;
use highwater_controller::backup::keeper::Keeper;
use highwater_controller::replica_states::ReplicaStates;
use highwater_group::coordinator::Coordinator;
use highwater_ids::BrokerId;
use highwater_metadata::image::Image;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer, IntentError, SubmitError};
use highwater_metadata::quorum::Quorum;
use highwater_mirror::sync::copier::Copier;
use highwater_registry::Registry;
use highwater_replica::local_partitions::LocalPartitions;
use highwater_schedule::schedules::Schedules;
use highwater_security::sasl::logins::Logins;
use highwater_security::tls::node::NodeTls;
use highwater_share::manager::Shares;
use highwater_telemetry::health::HealthFactsSource;
use highwater_transaction::hanging::Hanging;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::Semaphore;
use tonic::Status;

/// Time for an intent. It is shorter than the deadline of a call from the command line.
const INTENT_TIMEOUT: Duration = Duration::from_secs(15);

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
    pub nodes: Nodes,
    /// `None` if the node writes no audit log.
    pub audit_file: Option<PathBuf>,
    /// `None` if the node has no bucket.
    pub bucket_keeper: Option<Keeper>,
    pub client_metrics: Arc<Collector>,
    pub groups: LocalGroups,
    pub health_facts_of: HealthFactsLookup,
    /// Turns to gather a list from all nodes. A call that a holder makes must take none, or nodes would wait for each other.
    pub listings: Semaphore,
    pub logins: Arc<Logins>,
    pub own_health_facts: HealthFactsSource,
    pub mirror_copier: Copier,
    pub registry: Registry,
    pub schedules: Arc<Schedules>,
    pub shares: LocalShares,
    pub transactions: LocalTransactions,
    pub quorum: Quorum,
    pub local_partitions: LocalPartitions,
    pub controller: Arc<dyn ControllerChannel>,
    pub replicas: Arc<dyn ReplicaStates>,
    pub tls: Arc<NodeTls>,
    pub config: Arc<NodeConfig>,
}

impl AdminParts {
    pub(crate) fn me(&self) -> BrokerId {
        self.config.node_id
    }

    pub(crate) fn image(&self) -> Arc<Image> {
        self.quorum.image()
    }

    /// Waits until this node has all committed metadata, so that it sees a change that was just made through another node.
    /// A deposed controller may answer, so this is no proof.
    pub(crate) async fn current_image(&self) -> Result<Arc<Image>, Status> {
        let described = self.controller.submit(Intent::DescribeQuorum, INTENT_TIMEOUT).await;
        let IntentAnswer::Quorum(report) = described.map_err(|error| errors::of_query(&error))? else {
            return Err(errors::of_mismatch());
        };
        match self.quorum.await_applied(report.committed, INTENT_TIMEOUT).await {
            true => Ok(self.image()),
            false => Err(Status::unavailable("this node's metadata is behind the controller's; retry")),
        }
    }

    /// Returns an image with all that was committed before this call, and proves that with a Raft entry. A command that
    /// changes something calls this first. Otherwise a node that is behind, or a deposed controller, would refuse it or
    /// find nothing to do, from old metadata.
    pub(crate) async fn proven_image(&self) -> Result<Arc<Image>, Status> {
        match self.controller.submit(Intent::Barrier, INTENT_TIMEOUT).await {
            Ok(IntentAnswer::Barrier(index)) if self.image().index >= index => Ok(self.image()),
            Ok(_) => Err(Status::unavailable("this node's metadata is behind the controller's; retry")),
            // The barrier may be committed, but the caller has not changed anything yet.
            Err(SubmitError::Timeout(_) | SubmitError::Unreachable(_)) => {
                Err(errors::of_submit(&SubmitError::NoController))
            }
            Err(error) => Err(errors::of_query(&error)),
        }
    }

    /// Submits an intent. Fails if the controller did not accept it as a whole. The answer may still refuse single items.
    pub(crate) async fn submit(&self, intent: Intent) -> Result<IntentAnswer, Status> {
        self.controller.submit(intent, INTENT_TIMEOUT).await.map_err(|error| errors::of_submit(&error))
    }

    /// Submits an intent, and returns the result of each of its items.
    pub(crate) async fn submit_items(&self, intent: Intent) -> Result<Vec<Result<(), IntentError>>, Status> {
        match self.submit(intent).await? {
            IntentAnswer::Results(results) => Ok(results),
            _ => Err(errors::of_mismatch()),
        }
    }

    /// Submits an intent with one item. Fails if the controller refuses the item.
    pub(crate) async fn submit_one(&self, intent: Intent) -> Result<(), Status> {
        let result = self.submit_items(intent).await?.pop().ok_or_else(errors::of_mismatch)?;
        result.map_err(|error| errors::of_intent(&error))
    }
}
