//! Several nodes in one process, with the parts that this crate needs. Tests can start and kill them, and give them
//! other addresses.

use crate::channel::Channel;
use crate::format_guard::{DirectoryFormat, FormatGuard};
use crate::node::ClusterMember;
use crate::recovery::recoverer::{Recoverer, RecovererParts};
use crate::session::{self, SessionParts};
use crate::states::{LocalReplicas, ReplicaClient};
use crate::{formation, joining, server};
use highwater_config::broker::BrokerConfigs;
use highwater_config::node::{ListenerConfig, NodeConfig};
use highwater_controller::controller::Controller;
use highwater_controller::liveness::Timing;
use highwater_ids::*;
use highwater_metadata::command::{BrokerRegistration, Endpoint};
use highwater_metadata::image::Image;
use highwater_metadata::intent::*;
use highwater_metadata::levels::Level;
use highwater_metadata::quorum::{Quorum, QuorumConfig};
use highwater_metadata::raft::types::RaftNodeId;
use highwater_metadata::voters;
use highwater_metadata::voters::request::{VoterChange, VoterError, VoterOutcome};
use highwater_platform::disk::free_space::FreeSpace;
use highwater_platform::{clock, network, random};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tokio::task::JoinHandle;

#[allow(unreachable_pub, reason = "the integration tests share this file")]
#[path = "../../../../tests/support/ports.rs"]
mod ports;

/// Far longer than any step takes, also on a busy machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// Short, because a wiped node may have to wait for its old session, whose clock starts again at each stall.
pub(crate) const SESSION: Duration = Duration::from_millis(1_500);

/// The tests act on the controller that they found, so a stall must not depose it. A killed controller is still replaced
/// at once, because its port is closed.
const LONG_SILENCE: Duration = Duration::from_secs(5);

pub(crate) struct Running {
    pub node: ClusterMember,
    channel: Channel,
    incarnation: IncarnationId,
    port: ClusterPort,
    runtime: Runtime,
    /// Ends the tasks when the node is dropped, too.
    _stop: watch::Sender<bool>,
}

struct ClusterPort {
    stop: watch::Sender<bool>,
    serving: JoinHandle<()>,
}

fn address(ports: &ports::Ports, number: i32) -> String {
    format!("127.0.0.1:{}", i32::from(ports.first) + number)
}

pub(crate) struct Cluster {
    folders: tempfile::TempDir,
    controllers: Vec<(BrokerId, String)>,
    moved: BTreeMap<i32, String>,
    session: Duration,
    pub nodes: BTreeMap<i32, Running>,
    ports: ports::Ports,
}

impl Cluster {
    pub(crate) fn new(count: i32, session: Duration) -> Cluster {
        let ports = ports::Ports::reserve();
        let controllers = (1..=count).map(|id| (BrokerId(id), address(&ports, id))).collect();
        let folders = tempfile::tempdir().unwrap();
        Cluster { folders, controllers, moved: BTreeMap::new(), session, nodes: BTreeMap::new(), ports }
    }

    pub(crate) fn address(&self, id: i32) -> String {
        let listed = || self.controllers.iter().find(|(node, _)| node.0 == id).unwrap().1.clone();
        self.moved.get(&id).cloned().unwrap_or_else(listed)
    }

    /// Gives the node another address from its next start on. `controllers` does not list that address.
    pub(crate) fn relocate(&mut self, id: i32) {
        self.moved.insert(id, address(&self.ports, 50 + id));
    }

    /// Lists this port of the cluster's range for each voter in turn, from their next starts on.
    pub(crate) fn list_at(&mut self, numbers: [i32; 3]) {
        self.controllers = (1..).map(BrokerId).zip(numbers.map(|number| address(&self.ports, number))).collect();
    }

    pub(crate) fn voters(&self, id: i32) -> Vec<i32> {
        let members = self.nodes[&id].node.quorum.status().members;
        members.iter().filter(|m| m.voter).map(|m| m.node.node.0).collect()
    }

    pub(crate) fn change_voters(&self, id: i32, change: VoterChange) -> Result<VoterOutcome, VoterError> {
        let running = &self.nodes[&id];
        running.runtime.block_on(voters::change(&running.channel, change, DEADLINE)).unwrap()
    }

    fn config(&self, id: i32, folder: u32) -> NodeConfig {
        let listener = |name: &str, address: String| ListenerConfig {
            name: name.into(),
            bind: address.clone(),
            advertised: address,
            ..Default::default()
        };
        NodeConfig {
            node_id: BrokerId(id),
            data_dir: PathBuf::new(),
            log_dirs: Vec::new(),
            is_broker: true,
            is_controller: true,
            rack: None,
            kafka_listeners: Vec::new(),
            replica_listener: listener("replica", "127.0.0.1:1".into()),
            cluster_listener: listener("cluster", self.address(id)),
            tls: Default::default(),
            admin_listener: listener("admin", "127.0.0.1:1".into()),
            schema_listener: None,
            controllers: self.controllers.clone(),
            bootstrap_controllers: Vec::new(),
            // Only a wiped node has to wait for the calls of an existing cluster.
            is_new_cluster: folder == 1,
            existing_cluster: None,
            topics: Default::default(),
            initial_users: Default::default(),
            kafka: BrokerConfigs::default(),
        }
    }

    /// Starts a node on its folder; `folder` names it, and with it the directory id.
    pub(crate) fn start(&mut self, id: i32, folder: u32) {
        let dir = self.folders.path().join(format!("{id}-{folder}"));
        let me = RaftNodeId {
            node: BrokerId(id),
            directory: DirectoryId(uuid::Uuid::from_u128(u128::from(folder) * 100 + u128::from(id.unsigned_abs()))),
        };
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let stop = watch::Sender::new(false);
        let incarnation = IncarnationId(random::uuid());
        let starting =
            start_node(me, incarnation, dir, Arc::new(self.config(id, folder)), self.session, stop.subscribe());
        let (node, channel, port) = runtime.block_on(async { tokio::spawn(starting).await.unwrap() });
        self.nodes.insert(id, Running { node, channel, incarnation, port, runtime, _stop: stop });
    }

    pub(crate) fn kill(&mut self, id: i32) {
        let running = self.nodes.remove(&id).unwrap();
        // Close the port first. A runtime drops its sockets one by one, and a port that outlasts the session's
        // connection makes the node look alive.
        running.port.stop.send_replace(true);
        running.runtime.block_on(running.port.serving).unwrap();
        drop((running.node, running.channel));
        running.runtime.shutdown_timeout(Duration::from_secs(5));
    }

    pub(crate) fn image(&self, id: i32) -> Arc<Image> {
        self.nodes[&id].node.quorum.image()
    }

    pub(crate) fn wait(&self, what: &str, mut met: impl FnMut(&Cluster) -> bool) {
        let start = clock::now();
        let statuses = || Vec::from_iter(self.nodes.iter().map(|(id, running)| (id, running.node.quorum.status())));
        while !met(self) {
            let waited = clock::now() - start;
            assert!(waited < DEADLINE, "not within {DEADLINE:?}: {what}\n{:#?}", statuses());
            std::thread::sleep(Duration::from_millis(20));
        }
        println!("{what}: {:?}", clock::now() - start);
    }

    /// Waits for the running processes, because an image may still show a killed one as unfenced.
    pub(crate) fn wait_all_unfenced(&self, count: usize) {
        let runs = |incarnation| self.nodes.values().any(|running| running.incarnation == incarnation);
        self.wait("every broker is registered and unfenced", |cluster| {
            cluster.nodes.keys().all(|id| {
                let image = cluster.image(*id);
                image.brokers.len() == count
                    && image.brokers.values().all(|b| !b.fenced && runs(b.registration.incarnation))
            })
        });
    }

    /// Waits until all nodes follow one controller, because a deposed one may not know that yet.
    pub(crate) fn controller(&self) -> i32 {
        let mut found = None;
        self.wait("all nodes follow one controller", |cluster| {
            let views = Vec::from_iter(cluster.nodes.values().map(|running| running.node.leadership()));
            let controller = views.iter().find(|view| view.is_controller);
            let followed =
                controller.filter(|own| views.iter().all(|view| (view.leader, view.term) == (own.leader, own.term)));
            found = followed.and_then(|own| own.leader);
            found.is_some()
        });
        found.unwrap().node.0
    }

    pub(crate) fn submit(&self, id: i32, intent: Intent) -> Result<IntentAnswer, SubmitError> {
        let running = &self.nodes[&id];
        running.runtime.block_on(running.channel.submit(intent, DEADLINE))
    }
}

struct NewestFormat;

impl DirectoryFormat for NewestFormat {
    fn needed_level(&self) -> Level {
        Level::newest()
    }

    fn set_needed_level(&self, _: Level) -> futures::future::BoxFuture<'static, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }
}

/// Starts the parts of a node that this crate needs: quorum, cluster port, formation, session.
async fn start_node(
    me: RaftNodeId,
    incarnation: IncarnationId,
    dir: PathBuf,
    config: Arc<NodeConfig>,
    session: Duration,
    stop: watch::Receiver<bool>,
) -> (ClusterMember, Channel, ClusterPort) {
    let (quorum, raft) = start_quorum(me, &dir, &config.controllers).await;
    let node = ClusterMember::new(me, quorum.clone());
    let replicas = LocalReplicas::default();
    let replica_client =
        Arc::new(ReplicaClient::new(node.clone(), replicas.clone(), tokio::runtime::Handle::current()));
    let controller = Arc::new(Controller::new(quorum, config.clone(), replica_client));
    let socket = network::listen(&config.cluster_listener.bind).await.unwrap();
    let timing = Timing::with_session(session);
    let recoverer = Recoverer::new(RecovererParts {
        node: node.clone(),
        config: config.clone(),
        replicas: replicas.clone(),
        format: FormatGuard::new(Arc::new(NewestFormat)),
        health: Default::default(),
        boot_id: String::new(),
        clean_stop: true,
        ending: watch::Sender::new(None),
    });
    let (stop_port, port_stopped) = watch::channel(false);
    let (_, serving) =
        server::start((socket, Default::default()), raft, recoverer, controller.clone(), timing, port_stopped).unwrap();
    let channel = Channel::new(node.clone(), controller, replicas, tokio::runtime::Handle::current(), stop.clone());
    let joining = node.clone();
    tokio::spawn(async move {
        formation::form(&joining, &config, &Default::default()).await.unwrap();
        tokio::spawn(joining::announce(joining.clone(), config.clone(), stop.clone()));
        let (_ready, ready) = watch::channel(true);
        let (_wants_shutdown, wants_shutdown) = watch::channel(false);
        let parts = SessionParts {
            canary: Default::default(),
            registration: registration(me, incarnation, &config),
            node: joining,
            heartbeat_every: Duration::from_millis(100),
            silence_max: session / 2,
            ready,
            wants_shutdown,
            epoch: watch::Sender::new(session::NOT_REGISTERED),
            diverged: watch::Sender::new(None),
        };
        session::run(parts, stop).await;
    });
    (node, channel, ClusterPort { stop: stop_port, serving })
}

/// Starts the quorum. Retries for a moment, because a killed node releases its folder only shortly after its end.
async fn start_quorum(
    me: RaftNodeId,
    dir: &Path,
    listed: &[(BrokerId, String)],
) -> (Quorum, highwater_metadata::raft::server::RaftService) {
    let start = clock::now();
    loop {
        let config = QuorumConfig {
            dir: dir.to_path_buf(),
            me,
            cluster_id: None,
            free_space: FreeSpace::of(dir),
            connector: Default::default(),
            listed: listed.to_vec(),
        };
        match Quorum::start_with_silence(config, LONG_SILENCE).await {
            Ok(started) => return started,
            Err(error) => assert!(clock::now() - start < DEADLINE, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn registration(me: RaftNodeId, incarnation: IncarnationId, config: &NodeConfig) -> BrokerRegistration {
    let endpoint = |address: &str| {
        let (host, port) = address.rsplit_once(':').unwrap();
        Endpoint { listener: "x".into(), host: host.into(), port: port.parse().unwrap() }
    };
    BrokerRegistration {
        broker: me.node,
        directory: me.directory,
        incarnation,
        boot_id: "boot".into(),
        clean_stop: false,
        data_lost: false,
        kafka_endpoints: Vec::new(),
        replica_endpoint: endpoint(&config.replica_listener.advertised),
        cluster_endpoint: endpoint(&config.cluster_listener.advertised),
        admin_endpoint: endpoint(&config.admin_listener.advertised),
        rack: None,
        version: highwater_metadata::levels::own_version(),
    }
}

pub(crate) fn create(name: &str, partitions: i32) -> Intent {
    let topic = TopicIntent {
        name: name.into(),
        partitions,
        replication_factor: 3,
        assignments: None,
        configs: BTreeMap::new(),
    };
    Intent::CreateTopics { topics: vec![topic], validate_only: false }
}
