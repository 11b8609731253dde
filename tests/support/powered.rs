//! A cluster whose nodes run under the power-cut layer, so that a test can cut their power or make their disks fail.

use super::{Cluster, HIGHWATER, LONG_SESSION_MS, wait_for};
use highwater::log::inspect::unreplayed::incomplete_segments;
use powercut::{Fault, Policy};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(90);

pub struct PowerCutCluster {
    pub cluster: Cluster,
    shim: PathBuf,
    journals: PathBuf,
    running: BTreeMap<u16, Child>,
    /// Environment variables of all nodes.
    pub environment: Vec<(&'static str, &'static str)>,
    /// The deliberate bug that all nodes turn on. It needs a binary with the feature `chaos-bugs`.
    pub bug: String,
}

/// The conditions under which a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Under {
    Nothing,
    /// Without the power-cut layer. The node cannot write its own log.
    FullLog,
    Shim,
    /// With the power-cut layer, which ignores all syncs.
    ForgettingShim,
    /// With the power-cut layer, which kills the node during its n-th write, sync or change of a name.
    EndingShim(u32),
}

impl PowerCutCluster {
    /// Prepares nodes with their configuration, and starts none.
    pub fn new(name: &str, nodes: u16) -> PowerCutCluster {
        let cluster = Cluster::reserve(name, nodes);
        let memory = Path::new("/dev/shm");
        let journals = if memory.is_dir() { memory } else { cluster.dir.as_path() };
        let journals = journals.join(format!("highwater-powercut-{name}-{}-{}", std::process::id(), cluster.port));
        static SHIM: OnceLock<PathBuf> = OnceLock::new();
        let shim = SHIM.get_or_init(|| powercut::build_shim().expect("the shim builds")).clone();
        let powered = PowerCutCluster {
            shim,
            journals,
            running: BTreeMap::new(),
            bug: String::new(),
            environment: Vec::new(),
            cluster,
        };
        for node in 1..=nodes {
            fs::create_dir_all(powered.cluster.node_dir(node)).expect("a folder");
            fs::create_dir_all(&powered.journals).expect("a folder");
            fs::write(powered.config(node), powered.configuration(node)).expect("written");
        }
        powered
    }

    /// Keeps leaders where they are, for tests that put a fault on a leader. No leadership then goes back to its
    /// preferred replica. Call it before the nodes start.
    pub fn keep_leaders(&mut self) {
        self.environment.push(("HIGHWATER_KAFKA_AUTO_LEADER_REBALANCE_ENABLE", "false"));
        self.environment.push(("HIGHWATER_KAFKA_HIGHWATER_LEADER_HANDOVER_ENABLE", "false"));
    }

    fn config(&self, node: u16) -> PathBuf {
        self.cluster.node_dir(node).join("highwater.toml")
    }

    pub fn data(&self, node: u16) -> PathBuf {
        self.cluster.node_dir(node).join("data")
    }

    pub fn journal(&self, node: u16) -> PathBuf {
        self.journals.join(node.to_string())
    }

    fn configuration(&self, node: u16) -> String {
        let port = self.cluster.kafka_port(node);
        let controllers: Vec<String> = (1..=self.cluster.nodes)
            .map(|id| format!("\"{id}@127.0.0.1:{}\"", self.cluster.kafka_port(id) + 1))
            .collect();
        let mut text = format!(
            "node_id = {node}\ndata_dir = {:?}\nroles = [\"broker\", \"controller\"]\ncontrollers = [{}]\n",
            self.data(node),
            controllers.join(", ")
        );
        let listeners = ["listeners.plaintext", "cluster_listener", "admin_listener", "replica_listener"];
        for (port, name) in (port..).zip(listeners) {
            text.push_str(&format!("[{name}]\nbind = \"127.0.0.1:{port}\"\nadvertised = \"127.0.0.1:{port}\"\n"));
        }
        text + &format!("[kafka]\n\"broker.session.timeout.ms\" = {LONG_SESSION_MS}\n")
            + "\"highwater.balance.enable\" = \"false\"\n"
    }

    pub fn start(&mut self, node: u16, under: Under) {
        let log = match under {
            Under::FullLog => PathBuf::from("/dev/full"),
            _ => self.cluster.node_dir(node).join("log"),
        };
        let log = File::options().create(true).append(true).open(log);
        let mut command = Command::new(HIGHWATER);
        command.args(["serve", "--config"]).arg(self.config(node)).stdin(Stdio::null()).stdout(Stdio::null());
        command.stderr(log.expect("a log"));
        if self.cluster.nodes == 1 {
            // An empty node would first wait for calls of other members.
            command.arg("--new-cluster");
        }
        command.envs(self.environment.iter().copied());
        if cfg!(feature = "chaos-bugs") {
            command.arg("--i-want-chaos-bugs").env("HIGHWATER_CHAOS_BUG", &self.bug);
        }
        if !matches!(under, Under::Nothing | Under::FullLog) {
            command.envs(powercut::environment(&self.shim, &self.journal(node), &self.data(node)));
        }
        if under == Under::ForgettingShim {
            command.env(powercut::FORGET_SYNCS_VARIABLE, "1");
        }
        if let Under::EndingShim(operations) = under {
            command.env(powercut::END_AT_VARIABLE, operations.to_string());
        }
        self.running.insert(node, command.spawn().expect("the node starts"));
    }

    /// Starts a node whose data folder is a separate file system in memory with `mib` MiB. Only the node's mount
    /// namespace has it, so other processes must use the path from [`PowerCutCluster::own_disk`].
    pub fn start_on_small_disk(&mut self, node: u16, mib: u32) {
        self.start_on_mount(node, "tmpfs", &format!("size={mib}m"));
    }

    /// As [`PowerCutCluster::start_on_small_disk`], with any file system and its options.
    pub fn start_on_mount(&mut self, node: u16, file_system: &str, options: &str) {
        fs::create_dir_all(self.data(node)).expect("a folder");
        let log = File::options().create(true).append(true).open(self.cluster.node_dir(node).join("log"));
        let mut command = Command::new("unshare");
        // `unshare` and `sh` replace themselves with the node, so the child process is the node.
        command.args(["-rm", "sh", "-c", "mount -t $0 -o $1 highwater $2 && shift 2 && exec \"$@\""]);
        command.args([file_system, options]).arg(self.data(node)).arg(HIGHWATER).args(["serve", "--config"]);
        command.arg(self.config(node)).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log.expect("a log"));
        command.envs(self.environment.iter().copied());
        if cfg!(feature = "chaos-bugs") {
            command.arg("--i-want-chaos-bugs");
        }
        self.running.insert(node, command.spawn().expect("the node starts"));
    }

    /// Returns a path to the data folder that the running node sees.
    pub fn own_disk(&self, node: u16) -> PathBuf {
        let pid = self.running.get(&node).expect("the node runs").id();
        let data = self.data(node);
        Path::new("/proc").join(pid.to_string()).join("root").join(data.strip_prefix("/").expect("absolute"))
    }

    pub fn is_running(&mut self, node: u16) -> bool {
        self.running.get_mut(&node).is_some_and(|child| child.try_wait().expect("a child").is_none())
    }

    pub fn start_all(&mut self, under: Under) {
        (1..=self.cluster.nodes).for_each(|node| self.start(node, under));
    }

    pub fn kill(&mut self, node: u16) {
        let mut child = self.running.remove(&node).expect("the node runs");
        child.kill().expect("killed");
        child.wait().expect("reaped");
    }

    pub fn signal(&self, node: u16, signal: &str) {
        let child = self.running.get(&node).expect("the node runs");
        super::send_signal(signal, child.id()).assert_ok(signal);
    }

    /// Stops a node with SIGTERM, and waits until it has stopped cleanly.
    pub fn stop(&mut self, node: u16) {
        self.signal(node, "-TERM");
        assert!(self.wait_end(node).success(), "node {node} stops cleanly");
    }

    /// Waits until the node has ended by itself.
    pub fn wait_end(&mut self, node: u16) -> ExitStatus {
        let child = self.running.get_mut(&node).expect("the node runs");
        let status = wait_for("the node ends", DEADLINE, || child.try_wait().expect("a child"));
        self.running.remove(&node);
        status
    }

    /// Cuts the power of a node that was killed before: undoes changes that it had not synced.
    pub fn cut(&self, node: u16, policy: Policy) -> powercut::Rewound {
        assert!(!self.running.contains_key(&node));
        powercut::rewind(&self.journal(node), policy).expect("rewound")
    }

    /// Treats everything that a dead node has written as durable. Then other programs may change its files.
    pub fn forget(&self, node: u16) {
        assert!(!self.running.contains_key(&node));
        powercut::forget(&self.journal(node)).expect("the journal is cleared");
    }

    pub fn set_faults(&self, node: u16, faults: &[Fault]) {
        powercut::set_faults(&self.journal(node), faults).expect("the control file is written");
    }

    /// Creates a topic as soon as the cluster accepts it, and waits until it is in sync.
    pub fn create_topic(&self, name: &str, partitions: i32) {
        // Wait for all brokers. A fenced one may get replicas, but it would lead none of them.
        wait_for("every broker is alive", DEADLINE, || {
            let answer = self.cluster.cli(1, &["broker", "list", "-o", "json"]).stdout();
            let answer: serde_json::Value = serde_json::from_str(&answer).ok()?;
            let alive = answer["brokers"].as_array()?.iter().filter(|broker| broker["liveness"] == "alive").count();
            (alive == usize::from(self.cluster.nodes)).then_some(())
        });
        let (partitions, replicas) = (partitions.to_string(), self.cluster.nodes.to_string());
        wait_for("a topic can be created", DEADLINE, || {
            let arguments = ["topic", "create", name, "--partitions", &partitions, "--replication-factor", &replicas];
            let created = self.cluster.cli(1, &arguments);
            (created.ok() || created.stderr().contains("exists")).then_some(())
        });
        self.wait_in_sync(name);
        self.cluster.wait_served(name);
    }

    /// Returns (leader, ISR) for each partition, as a client sees them.
    pub fn partitions(&self, topic: &str) -> Option<Vec<(i32, Vec<i32>)>> {
        let consumer: BaseConsumer = ClientConfig::new()
            .set("bootstrap.servers", self.cluster.bootstrap())
            .set("reconnect.backoff.ms", "20")
            .set("log_level", "0")
            .create()
            .expect("a client");
        let metadata = consumer.fetch_metadata(Some(topic), Duration::from_secs(5)).ok()?;
        let topic = metadata.topics().first()?;
        Some(topic.partitions().iter().map(|p| (p.leader(), p.isr().to_vec())).collect())
    }

    pub fn wait_in_sync(&self, topic: &str) {
        wait_for("every partition has a leader and all replicas in sync", DEADLINE, || {
            let found = self.partitions(topic)?;
            let all = usize::from(self.cluster.nodes);
            let is_whole = |(leader, isr): &(i32, Vec<i32>)| *leader > 0 && isr.len() == all;
            (!found.is_empty() && found.iter().all(is_whole)).then_some(())
        });
    }

    pub fn log(&self, node: u16) -> String {
        fs::read_to_string(self.cluster.node_dir(node).join("log")).unwrap_or_default()
    }
}

impl Drop for PowerCutCluster {
    fn drop(&mut self) {
        for child in self.running.values_mut() {
            let _ = child.kill();
            let _ = child.wait();
        }
        let _ = fs::remove_dir_all(&self.journals);
    }
}

/// Waits until the journal in a directory of partitions takes records. The first small flush only asks for a journal,
/// and a busy disk may take long to make its files.
pub fn wait_for_journal(partitions: &Path, deadline: Duration) {
    let has_header = |name| fs::read(partitions.join(name)).is_ok_and(|bytes| bytes.starts_with(b"HWJRNL"));
    wait_for("both files of the journal have a header", deadline, || {
        [".journal-0", ".journal-1"].into_iter().all(has_header).then_some(())
    });
}

/// Waits until the segments in a data or log directory have all records of its journal. A node keeps small appends in
/// memory for a while, so a test must call this before it reads or changes a segment's file.
pub fn wait_for_tails(directory: &Path, deadline: Duration) {
    wait_for("the segments have all records", deadline, || {
        incomplete_segments(&[directory.to_path_buf()]).is_empty().then_some(())
    });
}
