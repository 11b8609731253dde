//! A cluster of three nodes at fixed addresses. Nodes store each other's addresses in their data, which is kept in git.

use crate::support::{Finished, LONG_SESSION_MS, run, send_signal, shell, wait_for};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

pub const DEADLINE: Duration = Duration::from_secs(90);
const NODES: u16 = 3;
/// The only node of another cluster, which data of format 3 has a link to.
const SOURCE: u16 = 4;
pub const ENCRYPTION_KEY: &str = "the key of the released data";
const PORT: u16 = 18_310;
/// Clients without a login may do everything. Only topics that ask for it are compacted, so that no other
/// record goes while a test reads it. Few internal partitions keep the archive small.
const FORMAT_TWO_CONFIGS: &str = r#"
"authorizer.class.name" = "standard"
"super.users" = "User:ANONYMOUS"
"log.cleaner.backoff.ms" = 200
"log.cleaner.min.compaction.lag.ms" = 3000000000000
"offsets.topic.num.partitions" = 3
"transaction.state.log.num.partitions" = 3
"#;

/// The balancer is on, but accepts any placement. Checkpoints stay, however old the archive is.
const FORMAT_THREE_CONFIGS: &str = r#"
"highwater.balance.tolerance.percent" = 100
"highwater.tier.checkpoint.retention.ms" = 3000000000000
"highwater.tier.segment.bytes" = 2048
"log.retention.check.interval.ms" = 500
"#;

/// A test shortens a stored lock.
const FORMAT_FOUR_CONFIGS: &str = "\"group.share.min.record.lock.duration.ms\" = 100\n";

/// The data format of a release. Data of format 2 has two log directories on each node, users and ACLs. Data of format 3
/// also has a bucket, and the source of a link. Data of format 4 is at feature level 5.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    One,
    Two,
    Three,
    Four,
}

impl Format {
    /// Returns the format of the release whose records are in this directory.
    pub fn of(release: &Path) -> Format {
        match release.file_name().and_then(|name| name.to_str()) {
            Some("0.1.0") => Format::One,
            Some("0.2.0") => Format::Two,
            Some("0.4.0") => Format::Three,
            _ => Format::Four,
        }
    }
}

pub struct FixedNodes {
    pub dir: PathBuf,
    pub format: Format,
    /// The program of the next start, and of commands.
    pub binary: PathBuf,
    running: Vec<Option<Child>>,
    /// The third byte of the nodes' addresses.
    network: u8,
    /// Only one cluster may run in a network at a time.
    _lock: File,
}

impl FixedNodes {
    /// Prepares nodes that run `binary` with their data below `dir`, at the addresses of the format's archives. Starts
    /// none.
    pub fn new(binary: &Path, dir: &Path, format: Format) -> FixedNodes {
        FixedNodes::in_network(if format >= Format::Four { 84 } else { 83 }, binary, dir, format)
    }

    /// Like [`FixedNodes::new`], at the addresses `127.0.NETWORK.*`.
    pub fn in_network(network: u8, binary: &Path, dir: &Path, format: Format) -> FixedNodes {
        let lock = std::env::temp_dir().join(format!("highwater-released-{network}.lock"));
        // The file may belong to another user, and a lock needs no permission to write.
        let lock = File::open(&lock).or_else(|_| File::create(&lock)).expect("a lock file");
        lock.lock().expect("locked");
        let (dir, binary) = (dir.into(), binary.into());
        let nodes = FixedNodes { dir, format, binary, running: Vec::new(), network, _lock: lock };
        for node in 1..=nodes.last() {
            fs::create_dir_all(nodes.node(node)).expect("a folder");
            fs::write(nodes.node(node).join("highwater.toml"), nodes.configuration(node)).expect("written");
        }
        nodes
    }

    /// Returns a loopback address that nothing else uses, so that the ports are free on any machine.
    fn address(&self, node: u16, port: u16) -> String {
        format!("127.0.{}.{node}:{}", self.network, PORT + port)
    }

    fn last(&self) -> u16 {
        if self.format >= Format::Three { SOURCE } else { NODES }
    }

    pub fn bucket(&self) -> PathBuf {
        self.dir.join("bucket")
    }

    /// Returns all directories of the archive, relative to `dir`.
    pub fn archived_directories(&self) -> Vec<String> {
        let newer = ["bucket".to_string(), format!("node-{SOURCE}/data")];
        self.data_directories().into_iter().chain(newer.into_iter().filter(|_| self.format >= Format::Three)).collect()
    }

    fn node(&self, node: u16) -> PathBuf {
        self.dir.join(format!("node-{node}"))
    }

    /// Returns the directories that hold the data of all nodes, relative to `dir`.
    pub fn data_directories(&self) -> Vec<String> {
        let names = if self.format == Format::One { &["data"][..] } else { &["data", "disk-2"] };
        (1..=NODES).flat_map(|node| names.iter().map(move |name| format!("node-{node}/{name}"))).collect()
    }

    fn configuration(&self, node: u16) -> String {
        let voters = if node == SOURCE { SOURCE..=SOURCE } else { 1..=NODES };
        let controllers: Vec<String> = voters.map(|id| format!("\"{id}@{}\"", self.address(id, 1))).collect();
        let mut text = format!(
            "node_id = {node}\ndata_dir = {:?}\ncontrollers = [{}]\nrack = \"rack-{node}\"\n",
            self.node(node).join("data"),
            controllers.join(", ")
        );
        if self.format >= Format::Two && node != SOURCE {
            let [first, second] = ["data", "disk-2"].map(|name| self.node(node).join(name));
            text.push_str(&format!("log_dirs = [{first:?}, {second:?}]\n"));
            text.push_str(&format!("[listeners.sasl]\nbind = \"{}\"\n", self.sasl(node)));
            text.push_str("protocol = \"SASL_PLAINTEXT\"\n");
        }
        let listeners = ["listeners.plaintext", "cluster_listener", "admin_listener", "replica_listener"];
        for (port, name) in (0..).zip(listeners) {
            text.push_str(&format!("[{name}]\nbind = \"{}\"\n", self.address(node, port)));
        }
        if self.format >= Format::Four {
            text.push_str(&format!("[schema_listener]\nbind = \"{}\"\n", self.registry(node)));
        }
        // The offsets that a release committed must not expire, because they are checked years later.
        text.push_str(
            "[kafka]\n\"offsets.retention.minutes\" = 2147483647\n\"group.initial.rebalance.delay.ms\" = 0\n",
        );
        text.push_str(&format!("\"broker.session.timeout.ms\" = {LONG_SESSION_MS}\n"));
        if self.format >= Format::Two {
            text.push_str(FORMAT_TWO_CONFIGS);
        }
        if self.format >= Format::Three && node != SOURCE {
            text.push_str(FORMAT_THREE_CONFIGS);
            text.push_str(&format!("\"highwater.tier.url\" = {:?}\n", self.bucket()));
            text.push_str(&format!("\"highwater.tier.encryption.key\" = {ENCRYPTION_KEY:?}\n"));
        }
        if self.format >= Format::Four {
            text.push_str(FORMAT_FOUR_CONFIGS);
        }
        text
    }

    pub fn start(&mut self, node: u16) {
        let log = File::options().create(true).append(true).open(self.node(node).join("log")).expect("a log");
        let mut command = Command::new(&self.binary);
        command.args(["serve", "--config"]).arg(self.node(node).join("highwater.toml"));
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn().expect("the node starts");
        self.running.resize_with(usize::from(SOURCE), || None);
        self.running[usize::from(node - 1)] = Some(child);
    }

    pub fn start_all(&mut self) {
        (1..=self.last()).for_each(|node| self.start(node));
        self.wait_whole();
    }

    /// Waits until every broker is alive and every replica is in sync.
    pub fn wait_whole(&self) {
        wait_for("the cluster is whole", DEADLINE, || {
            let answer = self.cli(&["cluster", "status", "-o", "json"]).stdout();
            let answer: serde_json::Value = serde_json::from_str(&answer).ok()?;
            let alive = answer["nodes"].as_array()?.iter().filter(|node| node["state"] == "alive").count();
            let partitions = &answer["partitions"];
            let is_whole = partitions["without_leader"] == 0 && partitions["under_replicated"] == 0;
            (alive == usize::from(NODES) && is_whole).then_some(())
        });
    }

    pub fn kill(&mut self, node: u16) {
        let mut child = self.running[usize::from(node - 1)].take().expect("the node runs");
        child.kill().expect("killed");
        child.wait().expect("reaped");
    }

    /// Waits until a node has ended with an error.
    pub fn wait_for_failure(&mut self, node: u16) {
        let child = self.running[usize::from(node - 1)].as_mut().expect("the node was started");
        assert!(!wait_for("the node ends", DEADLINE, || child.try_wait().expect("a child")).success());
    }

    pub fn log(&self, node: u16) -> String {
        fs::read_to_string(self.node(node).join("log")).unwrap_or_default()
    }

    /// Returns the content of a node's `meta.json`.
    pub fn identity(&self, node: u16) -> serde_json::Value {
        serde_json::from_slice(&fs::read(self.node(node).join("data/meta.json")).expect("an identity")).expect("JSON")
    }

    pub fn cluster_address(&self, node: u16) -> String {
        self.address(node, 1)
    }

    /// Deletes the data of a node that is down.
    pub fn wipe(&self, node: u16) {
        for name in ["data", "disk-2"] {
            fs::remove_dir_all(self.node(node).join(name)).expect("removed");
        }
    }

    /// Stops a node with SIGTERM, and waits until it has stopped cleanly.
    pub fn stop(&mut self, node: u16) {
        let mut child = self.running[usize::from(node - 1)].take().expect("the node runs");
        send_signal("-TERM", child.id()).assert_ok("kill");
        let status = wait_for("the node ends", DEADLINE, || child.try_wait().expect("a child"));
        assert!(status.success(), "node {node} stops cleanly: {status}");
    }

    pub fn bootstrap(&self) -> String {
        (1..=NODES).map(|node| self.address(node, 0)).collect::<Vec<_>>().join(",")
    }

    pub fn kafka(&self, node: u16) -> String {
        self.address(node, 0)
    }

    /// Returns the Kafka address of the link's source.
    pub fn source(&self) -> String {
        self.address(SOURCE, 0)
    }

    pub fn source_cli(&self, arguments: &[&str]) -> Finished {
        run(self.binary(), &[arguments, &["--admin", &self.address(SOURCE, 2), "--bootstrap", &self.source()]].concat())
    }

    pub fn stop_source(&mut self) {
        if self.format >= Format::Three {
            self.stop(SOURCE);
        }
    }

    /// Returns the address at which users log in.
    pub fn sasl(&self, node: u16) -> String {
        self.address(node, 4)
    }

    /// Returns the address of the schema registry.
    pub fn registry(&self, node: u16) -> String {
        self.address(node, 5)
    }

    pub fn admin(&self) -> String {
        self.address(1, 2)
    }

    pub fn binary(&self) -> &str {
        self.binary.to_str().expect("utf-8 path")
    }

    /// Runs a command with the nodes' own binary.
    pub fn cli(&self, arguments: &[&str]) -> Finished {
        run(self.binary(), &[arguments, &["--admin", &self.admin(), "--bootstrap", &self.bootstrap()]].concat())
    }

    /// Runs a command, whose words are separated by spaces, with this standard input.
    pub fn cli_with_input(&self, command: &str, input: &str) -> Finished {
        let file = self.dir.join("input");
        fs::write(&file, input).expect("written");
        let script = r#""$1" $2 --admin "$3" --bootstrap "$4" <"$5""#;
        shell(script, &[self.binary(), command, &self.admin(), &self.bootstrap(), &file.display().to_string()])
    }

    /// Returns `None` if the command failed, which may be temporary.
    pub fn try_json(&self, arguments: &[&str]) -> Option<serde_json::Value> {
        let answer = self.cli(&[arguments, &["-o", "json"]].concat());
        if answer.ok() { serde_json::from_str(&answer.stdout()).ok() } else { None }
    }

    pub fn json(&self, arguments: &[&str]) -> serde_json::Value {
        let answer = self.cli(&[arguments, &["-o", "json"]].concat());
        answer.assert_ok("a command with JSON");
        serde_json::from_str(&answer.stdout()).unwrap_or_else(|error| panic!("{}: {error}", answer.command))
    }
}

impl Drop for FixedNodes {
    fn drop(&mut self) {
        for child in self.running.iter_mut().flatten() {
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            for node in 1..=NODES {
                let log = self.log(node);
                let lines: Vec<&str> = log.lines().collect();
                eprintln!("--- node {node}\n{}", lines[lines.len().saturating_sub(25)..].join("\n"));
            }
        }
    }
}
