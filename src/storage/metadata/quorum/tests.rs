//! Real quorums on loopback. Each node has a thread and a runtime of its own, as in the broker. Ending the runtime ends
//! the node at once, as a kill does.

mod commits;
mod link;
mod members;
mod slow_disks;
mod slow_links;

use super::*;
use crate::command::{ConfigChange, ConfigResource};
use highwater_platform::clock;
use highwater_platform::disk::free_space::FreeSpace;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::atomic::AtomicU32;
use std::thread::JoinHandle;
use tempfile::TempDir;
use tokio::sync::oneshot;
use tonic::transport::Server;

const PATIENCE: Duration = Duration::from_secs(20);
const SHORT: Duration = Duration::from_secs(5);
/// Most tests act on the leader that they found, so a stall of the machine must not depose it. A killed leader is still
/// replaced at once, because its port is closed.
const LONG_SILENCE: Duration = Duration::from_secs(5);

struct Node {
    quorum: Quorum,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

fn healthy() -> SyncFile {
    Box::new(File::sync_data)
}

/// Makes each flush of the disk take this long.
fn slow(by: Duration) -> SyncFile {
    Box::new(move |file| {
        std::thread::sleep(by);
        file.sync_data()
    })
}

/// Returns an address that nothing else on this machine binds. Each has a loopback host of its own, so that a node can
/// be started again on its port.
fn own_address() -> SocketAddr {
    static HOSTS: AtomicU32 = AtomicU32::new(0);
    let [_, _, c, d] = (std::process::id().wrapping_mul(251) + HOSTS.fetch_add(1, Ordering::Relaxed)).to_be_bytes();
    let socket = TcpListener::bind((std::net::Ipv4Addr::new(127, 90, c, d.max(2)), 0)).unwrap();
    socket.local_addr().unwrap()
}

impl Node {
    fn start(me: RaftNodeId, dir: PathBuf, address: SocketAddr, sync: SyncFile, silence: Duration) -> Node {
        let (stop, stopped) = oneshot::channel();
        let (started, wait) = std::sync::mpsc::channel();
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async move {
                let free_space = FreeSpace::of(&dir);
                let config = QuorumConfig {
                    dir,
                    me,
                    cluster_id: None,
                    free_space,
                    connector: Default::default(),
                    listed: vec![],
                };
                let (quorum, service) = Quorum::start_with(config, sync, silence, None).await.unwrap();
                let listener = tokio::net::TcpListener::bind(address).await.unwrap();
                let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
                tokio::spawn(Server::builder().add_service(service.server()).serve_with_incoming(incoming));
                started.send(quorum).unwrap();
                let _ = stopped.await;
            });
            runtime.shutdown_background();
        });
        let quorum = wait.recv().expect("the node started");
        Node { quorum, stop: Some(stop), thread: Some(thread) }
    }

    fn kill(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            thread.join().unwrap();
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

struct Cluster {
    folders: Vec<TempDir>,
    addresses: Vec<SocketAddr>,
    nodes: BTreeMap<u64, Node>,
    /// The links through which others reach these nodes. A node without one is reached directly.
    links: BTreeMap<u64, link::Link>,
    /// How long the voters bear a silent leader. Nodes take it when they start.
    silence: Duration,
}

impl Cluster {
    /// Makes `count` empty nodes, numbered from 1.
    fn new(count: u64, silence: Duration) -> Cluster {
        let addresses = (0..count).map(|_| own_address()).collect();
        let folders = (0..count).map(|_| tempfile::tempdir().unwrap()).collect();
        let mut cluster = Cluster { folders, addresses, nodes: BTreeMap::new(), links: BTreeMap::new(), silence };
        (1..=count).for_each(|n| cluster.start(n));
        cluster
    }

    async fn formed(count: u64) -> Cluster {
        let cluster = Cluster::new(count, LONG_SILENCE);
        cluster.node(1).initialize(cluster_id(), cluster.members(1..=count)).await.unwrap();
        for n in 1..=count {
            assert_eq!(cluster.node(n).await_formed(PATIENCE).await, Some(cluster_id()));
        }
        cluster
    }

    fn members(&self, of: impl Iterator<Item = u64>) -> BTreeMap<RaftNodeId, String> {
        of.map(|n| (RaftNodeId::from(n), self.address(n))).collect()
    }

    fn address(&self, n: u64) -> String {
        self.links.get(&n).map_or(self.addresses[n as usize - 1], |link| link.address).to_string()
    }

    fn start(&mut self, n: u64) {
        self.start_on(n, healthy());
    }

    fn start_on(&mut self, n: u64, disk: SyncFile) {
        let at = n as usize - 1;
        let dir = self.folders[at].path().join("metadata");
        self.nodes.insert(n, Node::start(RaftNodeId::from(n), dir, self.addresses[at], disk, self.silence));
    }

    fn kill(&mut self, n: u64) {
        drop(self.nodes.remove(&n));
    }

    fn node(&self, n: u64) -> &Quorum {
        &self.nodes[&n].quorum
    }

    /// Waits for a node that may act as the controller.
    async fn controller(&self) -> u64 {
        let deadline = clock::now() + PATIENCE;
        loop {
            for (n, node) in &self.nodes {
                if node.quorum.leadership().borrow().is_controller {
                    return *n;
                }
            }
            assert!(clock::now() < deadline, "no controller within {PATIENCE:?}");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Commits through the present controller, again while the outcome is unknown (setting a feature is idempotent).
    async fn commit(&self, name: &str) -> RaftIndex {
        let deadline = clock::now() + PATIENCE;
        loop {
            let n = self.controller().await;
            match self.node(n).propose(feature(name), Duration::from_secs(1)).await {
                Ok((index, Answer::Done)) => return index,
                other => assert!(clock::now() < deadline, "not committed: {other:?}"),
            }
        }
    }

    /// Returns index and time of each event that `commit` made.
    fn times_of_features(&self, n: u64) -> Vec<(RaftIndex, Option<i64>)> {
        let events = self.node(n).events_since(RaftIndex(0)).unwrap().into_iter();
        let features = events.filter(|indexed| matches!(indexed.event, Event::FeatureFinalized { .. }));
        features.map(|indexed| (indexed.index, indexed.at_ms)).collect()
    }

    /// Waits until the node has written its times: 16 bytes for each entry, a moment after it applied them.
    async fn times_are_kept(&self, n: u64, upto: RaftIndex) {
        let file = self.folders[n as usize - 1].path().join("metadata/times");
        let deadline = clock::now() + PATIENCE;
        while highwater_platform::disk::len(&file).unwrap() < 16 * upto.0 {
            assert!(clock::now() < deadline, "times up to {upto} are not in {}", file.display());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    async fn all_applied(&self, index: RaftIndex) {
        for (n, node) in &self.nodes {
            assert!(node.quorum.await_applied(index, PATIENCE).await, "node {n} has not applied {index}");
        }
    }
}

fn cluster_id() -> ClusterId {
    ClusterId(uuid::Uuid::from_u128(77))
}

fn feature(name: &str) -> Command {
    Command::FinalizeFeature { name: name.into(), level: 1 }
}

fn large(bytes: usize) -> Command {
    Command::SetConfigs {
        changes: vec![ConfigChange {
            resource: ConfigResource::BrokerDefault,
            set: BTreeMap::from([("large".to_string(), Some("x".repeat(bytes)))]),
        }],
    }
}
