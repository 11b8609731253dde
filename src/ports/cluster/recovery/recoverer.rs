//! The parts of a node that a recovery needs, and the node's own state as other nodes see it.

use crate::format_guard::FormatGuard;
use crate::node::ClusterMember;
use crate::states::LocalReplicas;
use highwater_client::peers;
use highwater_config::node::NodeConfig;
use highwater_metadata::levels::Level;
use highwater_platform::tls::grpc::ChannelPool;
use highwater_proto::cluster::recovery_client::RecoveryClient;
use highwater_proto::cluster::{Greeting, Order, RecoveryMark};
use highwater_telemetry::health::Health;
use parking_lot::Mutex;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;
use tonic::Status;
use tonic::transport::Channel;

/// Bound of one message of a recovery. A partition takes about 40 bytes in it.
pub const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// The reason why the node's process must end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The node starts again, because it has got or dropped an order, or has staged recovered metadata.
    Restart { has_recovered: bool },
    /// The node belongs to an empty cluster that wiped controllers have formed by mistake. It starts again, empty.
    Dissolve,
    /// The node belongs to such a cluster that is in use. It keeps its data, and stops. Holds the facts, for people.
    GiveWay(String),
    /// The node was called lost in a recovery. Holds the facts, for people.
    Retire(String),
}

pub struct RecovererParts {
    pub node: ClusterMember,
    pub config: Arc<NodeConfig>,
    pub replicas: LocalReplicas,
    pub format: FormatGuard,
    pub health: Health,
    /// As in this process's registration.
    pub boot_id: String,
    pub clean_stop: bool,
    /// Set once.
    pub ending: watch::Sender<Option<Ending>>,
}

/// Cheap to clone.
#[derive(Clone)]
pub struct Recoverer {
    parts: Arc<RecovererParts>,
    pool: Arc<ChannelPool>,
    step: Arc<Mutex<String>>,
    /// Set while this node tells the other members that their cluster is a second one.
    pub(super) second_cluster_evidence: Arc<OnceLock<String>>,
    /// Held while an order is stored or removed, and while metadata is staged.
    changing: Arc<tokio::sync::Mutex<()>>,
}

impl Deref for Recoverer {
    type Target = RecovererParts;

    fn deref(&self) -> &RecovererParts {
        &self.parts
    }
}

impl Recoverer {
    pub fn new(parts: RecovererParts) -> Recoverer {
        let pool = Arc::new(peers::pool(parts.node.quorum.connector()));
        let step = Arc::new(Mutex::new("the survivors stop serving, and restart".to_string()));
        Recoverer {
            parts: Arc::new(parts),
            pool,
            step,
            second_cluster_evidence: Arc::default(),
            changing: Arc::default(),
        }
    }

    pub(super) fn client(&self, address: &str) -> Result<RecoveryClient<Channel>, Status> {
        let channel =
            self.pool.get(address).map_err(|error| Status::invalid_argument(format!("'{address}': {error}")))?;
        Ok(RecoveryClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// Drops a connection that failed.
    pub(super) fn forget(&self, address: &str) {
        self.pool.forget(address);
    }

    pub(super) fn greeting(&self) -> Greeting {
        let quorum = &self.node.quorum;
        let image = quorum.image();
        let marks = image.recoveries.all.iter().map(|recovery| RecoveryMark {
            id: recovery.id.clone(),
            at_ms: recovery.at_ms,
            survivor_directories: recovery.survivors.iter().map(|node| node.directory_id.clone()).collect(),
        });
        // A node that has joined knows its lineage before it has the metadata, and must not be judged by that image.
        let is_settled = quorum.lineage() == Some(image.lineage());
        Greeting {
            cluster_id: if is_settled { image.cluster_id.to_string() } else { String::new() },
            node_id: self.node.me.node.0,
            directory_id: self.node.me.directory.to_string(),
            address: self.config.cluster_listener.advertised.clone(),
            has_quorum: quorum.stale_ms().is_none(),
            recoveries: marks.collect(),
            pending: quorum.pending_order(),
            step: self.step.lock().clone(),
            second_cluster_evidence: self.second_cluster_evidence.get().cloned(),
        }
    }

    /// Shows how far the recovery is, in the log, the probes and the operator's command.
    pub(super) fn set_step(&self, step: String) {
        self.health.starting(format!("recovering from a lost majority: {step}"));
        *self.step.lock() = step;
    }

    pub(super) fn end(&self, ending: Ending) {
        self.ending.send_if_modified(|known| known.is_none() && known.replace(ending).is_none());
    }

    /// Runs `change` while no other runs, unless the process is about to end. The work goes on if the caller gives up,
    /// so that no stored order or snapshot is left without its restart.
    pub(super) async fn change<F>(&self, change: impl FnOnce(Recoverer) -> F + Send + 'static) -> Result<(), Status>
    where
        F: Future<Output = Result<(), Status>> + Send,
    {
        let own = self.clone();
        let changing = tokio::spawn(async move {
            let _one_at_a_time = own.changing.lock().await;
            if own.ending.borrow().is_some() {
                return Err(restarting());
            }
            change(own.clone()).await
        });
        changing.await.map_err(|_| restarting())?
    }

    /// Makes this node take part in a recovery.
    pub(super) async fn accept(&self, order: Order) -> Result<(), Status> {
        self.change(async move |own| {
            let (me, refuse) = (own.greeting(), |why: &str| Err(Status::failed_precondition(why)));
            let is_survivor = order.survivors.iter().any(|survivor| survivor.directory_id == me.directory_id);
            match &me.pending {
                _ if me.cluster_id != order.cluster_id || !is_survivor => return refuse("it has another data directory now"),
                Some(pending) if pending.id == order.id => return Ok(()),
                Some(pending) if !order.replaces.contains(&pending.id) => return refuse("it takes part in another recovery"),
                _ if ordered_level(&order) > Level::newest() => return refuse("it runs an older release now"),
                // The order may be late, and its recovery long over.
                _ if me.has_quorum || own.node.quorum.lineage_text() != order.lineage => return refuse("it has a controller again"),
                _ => {}
            }
            own.format.prepare(ordered_level(&order)).await.map_err(Status::unavailable)?;
            logging::warn!(recovery = order.id, lost = ?order.lost, "this node takes part in a recovery from a lost majority");
            own.store_order(Some(order)).await
        })
        .await
    }

    /// Ends this node's part in a recovery that nobody has completed.
    pub(super) async fn give_up(&self, order: &Order, why: String) -> Result<(), Status> {
        let id = order.id.clone();
        self.change(async move |own| {
            if !own.is_pending(&id) {
                return Ok(());
            }
            logging::warn!(recovery = id, "the recovery is given up, and has changed nothing: {why}");
            own.store_order(None).await
        })
        .await
    }

    pub(super) fn is_pending(&self, id: &str) -> bool {
        self.node.quorum.pending_order().is_some_and(|pending| pending.id == id)
    }

    async fn store_order(&self, order: Option<Order>) -> Result<(), Status> {
        let is_frozen = order.is_some();
        let stored = self.node.quorum.store_order(order).await;
        stored.map_err(|error| Status::unavailable(format!("cannot write to the metadata directory: {error}")))?;
        if is_frozen != self.node.quorum.is_frozen() {
            self.end(Ending::Restart { has_recovered: false });
        }
        Ok(())
    }
}

pub(super) fn ordered_level(order: &Order) -> Level {
    order.level.map_or(Level::OLDEST, Level::of_field)
}

fn restarting() -> Status {
    Status::unavailable("the node is restarting")
}
