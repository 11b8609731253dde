//! The parts of a node, from the start of the process to its stop.

use super::client_ports::ClientPorts;
use super::error::BrokerError;
use super::folder::DataFolder;
use highwater_cluster::node::ClusterMember;
use highwater_cluster::recovery::recoverer::Ending;
use highwater_cluster::session;
use highwater_cluster::states::LocalReplicas;
use highwater_config::node::NodeConfig;
use highwater_ids::*;
use highwater_log::disk::flusher_set::FlusherSet;
use highwater_log::disk::folder_set::FolderSet;
use highwater_metadata::image::Image;
use highwater_metadata::intent::ControllerChannel;
use highwater_platform::disk::free_space::FreeSpace;
use highwater_platform::threads::runtime::SideRuntime;
use highwater_replica::local_partitions::LocalPartitions;
use highwater_security::tls::node::{NodeTls, warn_of_open_ports};
use highwater_telemetry::health::Health;
use highwater_tier::bucket::handle::Bucket;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The parts of a node that have been started.
///
/// Invariant: the fields are set in the order of the start, so they tell how far it came.
pub(crate) struct StartedParts {
    pub config: Arc<NodeConfig>,
    pub tls: Arc<NodeTls>,
    pub folder: Arc<DataFolder>,
    /// Free space on the file system of the data folder.
    pub free_space: Arc<FreeSpace>,
    pub health: Health,
    pub control: SideRuntime,
    /// The bucket of tiered storage, if the node has one.
    pub bucket: Option<Bucket>,
    /// Stops the cluster port, the session and waiting intents.
    pub control_stop: watch::Sender<bool>,
    /// Stops the replica and admin ports.
    pub ports_stop: watch::Sender<bool>,
    /// Stops the task that follows the image.
    pub hosted_stop: watch::Sender<bool>,
    /// Tells the controller, with the next heartbeat, that this broker is about to stop.
    pub wants_shutdown: watch::Sender<bool>,
    /// True once every log is open, and DNS caches know this node. Until then the controller does not unfence this broker.
    pub logs_open: watch::Sender<bool>,
    /// The epoch of the latest registration.
    pub epoch: watch::Sender<BrokerEpoch>,
    /// The reason why the quorum failed, if it did.
    pub fatal: watch::Sender<Option<String>>,
    /// The reason why a recovery from a lost majority ends this process.
    pub ending: watch::Sender<Option<Ending>>,
    pub cluster: Option<ClusterParts>,
    /// The same partitions as `local_partitions`, for requests from other nodes.
    pub replicas: LocalReplicas,
    pub local_partitions: Option<LocalPartitions>,
    pub log_folders: Option<FolderSet>,
    pub flusher: Option<FlusherSet>,
    /// The task that follows the image.
    pub local_partitions_task: Option<JoinHandle<()>>,
    /// The tasks of the open replica and admin ports.
    pub ports: Vec<JoinHandle<()>>,
    pub client_ports: Option<ClientPorts>,
}

/// This node as a member of the cluster. Set once the quorum runs and the cluster port serves.
pub(crate) struct ClusterParts {
    pub node: ClusterMember,
    pub channel: Arc<dyn ControllerChannel>,
}

impl StartedParts {
    pub(crate) fn new(
        config: Arc<NodeConfig>,
        folder: DataFolder,
        health: Health,
    ) -> Result<StartedParts, BrokerError> {
        let tls = Arc::new(NodeTls::load(&config)?);
        tls.watch_files().map_err(BrokerError::Runtime)?;
        warn_of_open_ports(&config);
        Ok(StartedParts {
            tls,
            bucket: config.tier().map(Bucket::open).transpose()?,
            replicas: LocalReplicas::new(&config.kafka),
            config,
            free_space: FreeSpace::of(folder.path()),
            folder: Arc::new(folder),
            health,
            control: SideRuntime::start("control").map_err(BrokerError::Runtime)?,
            control_stop: watch::Sender::new(false),
            ports_stop: watch::Sender::new(false),
            hosted_stop: watch::Sender::new(false),
            wants_shutdown: watch::Sender::new(false),
            logs_open: watch::Sender::new(false),
            epoch: watch::Sender::new(session::NOT_REGISTERED),
            fatal: watch::Sender::new(None),
            ending: watch::Sender::new(None),
            cluster: None,
            local_partitions: None,
            log_folders: None,
            flusher: None,
            local_partitions_task: None,
            ports: Vec::new(),
            client_ports: None,
        })
    }

    /// Fails once every log folder is offline.
    pub(crate) fn check_log_folders(&self) -> Result<(), BrokerError> {
        let Some(folders) = self.log_folders.as_ref().filter(|folders| folders.is_offline()) else { return Ok(()) };
        // The data folder may lie on the failed disk. Then only the marker in the log folder tells the next start.
        let _ = folders.note_failures();
        Err(BrokerError::DiskFailed { path: self.config.log_folders()[0].clone() })
    }

    /// Tells whether the image shows the present registration of this broker as unfenced.
    pub(crate) fn is_unfenced(&self, image: &Image) -> bool {
        let broker = image.brokers.get(&self.config.node_id);
        broker.is_some_and(|broker| broker.epoch == *self.epoch.borrow() && !broker.fenced)
    }
}
