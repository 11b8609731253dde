//! Starts a real cluster for a test with `highwater dev`, and runs commands against it as a user would.

pub mod connect;
pub mod leaders;
pub mod load;
pub mod metrics;
mod pace;
pub mod ports;
pub mod powered;
pub mod process;
pub mod programs;
pub mod prometheus;
mod skips;
pub mod views;

pub use skips::{have, skip};

use ports::Ports;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

pub const HIGHWATER: &str = env!("CARGO_BIN_EXE_highwater");

/// The broker session of tests that are not about failover, so that a stalled machine gets no broker fenced. A killed
/// broker is still fenced at once.
pub const LONG_SESSION_MS: &str = "9000";

/// Most tests rely on replicas staying where they are, and need no fifty partitions in the internal topics. A test's own
/// value replaces these. The stories of the manual run with the defaults.
const USUAL_SETTINGS: [&str; 3] =
    ["highwater.balance.enable=false", "offsets.topic.num.partitions=6", "transaction.state.log.num.partitions=6"];

/// Waits until `condition` returns a value. Fails at the deadline, with `what` as the name of the awaited state.
///
/// The pauses grow with the wait, because many conditions start a process and would slow down the awaited work.
pub fn wait_for<T>(what: &str, deadline: Duration, mut condition: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(value) = condition() {
            return value;
        }
        assert!(start.elapsed() < deadline, "not within {deadline:?}: {what}");
        std::thread::park_timeout((start.elapsed() / 8).clamp(Duration::from_millis(10), Duration::from_millis(250)));
    }
}

/// A dev cluster in the background. Dropping it kills the nodes and removes the folder. After a failed test the folder
/// stays.
pub struct Cluster {
    pub dir: PathBuf,
    pub port: u16,
    pub nodes: u16,
    ports: Ports,
}

impl Cluster {
    /// Starts a cluster with long broker sessions.
    pub fn start(name: &str, nodes: u16, sets: &[&str]) -> Cluster {
        Cluster::start_in(name, nodes, sets, &[])
    }

    /// Starts a cluster with the default broker sessions, in which a paused node is fenced soon.
    pub fn start_for_failover(name: &str, nodes: u16, sets: &[&str]) -> Cluster {
        Cluster::launch(name, nodes, sets, &[])
    }

    /// Starts a cluster whose nodes are in these racks in turn.
    pub fn start_in(name: &str, nodes: u16, sets: &[&str], racks: &[&str]) -> Cluster {
        let session = format!("broker.session.timeout.ms={LONG_SESSION_MS}");
        Cluster::launch(name, nodes, &[&[session.as_str()], sets].concat(), racks)
    }

    fn launch(name: &str, nodes: u16, sets: &[&str], racks: &[&str]) -> Cluster {
        let cluster = Cluster::reserve(name, nodes);
        let (count, port) = (nodes.to_string(), cluster.port.to_string());
        let mut arguments = vec!["dev", "--nodes", &count, "--port", &port, "--detach"];
        for set in [&USUAL_SETTINGS, sets].concat() {
            arguments.extend(["--set", set]);
        }
        let racks = racks.join(",");
        if !racks.is_empty() {
            arguments.extend(["--racks", &racks]);
        }
        cluster.dev(&arguments[1..]).assert_ok("dev --detach");
        cluster
    }

    /// Reserves a folder and ports for a cluster, and starts nothing.
    pub fn reserve(name: &str, nodes: u16) -> Cluster {
        let ports = Ports::reserve();
        let dir = std::env::temp_dir().join(format!("highwater-test-{name}-{}-{}", std::process::id(), ports.first));
        let _ = std::fs::remove_dir_all(&dir);
        Cluster { port: ports.first, dir, nodes, ports }
    }

    /// Runs `highwater dev … --dir DIR`.
    pub fn dev(&self, arguments: &[&str]) -> Finished {
        let mut all = vec!["dev"];
        all.extend(arguments);
        all.extend(["--dir", self.dir.to_str().expect("utf-8 path")]);
        run(HIGHWATER, &all)
    }

    pub fn kill(&self, node: u16) {
        self.dev(&["kill", &node.to_string()]).assert_ok("dev kill");
    }

    /// Sends SIGTERM, and waits until the process has ended. Nobody may have reaped it by then.
    pub fn stop(&self, node: u16) {
        let pid = self.pid(node).expect("the node runs");
        send_signal("-TERM", pid).assert_ok("SIGTERM");
        wait_for("the node stops", Duration::from_secs(90), || {
            let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
            stat.rsplit_once(") ").is_none_or(|(_, rest)| rest.starts_with('Z')).then_some(())
        });
    }

    pub fn start_node(&self, node: u16) {
        self.dev(&["start", &node.to_string()]).assert_ok("dev start");
    }

    pub fn kill_and_start_all(&self) {
        (1..=self.nodes).for_each(|node| self.kill(node));
        (1..=self.nodes).for_each(|node| self.start_node(node));
    }

    pub fn node_dir(&self, node: u16) -> PathBuf {
        self.dir.join(format!("node-{node}"))
    }

    /// Returns the node's log, of all its starts.
    pub fn log(&self, node: u16) -> String {
        std::fs::read_to_string(self.node_dir(node).join("log")).unwrap_or_default()
    }

    pub fn pid(&self, node: u16) -> Option<u32> {
        std::fs::read_to_string(self.node_dir(node).join("pid")).ok()?.trim().parse().ok()
    }

    pub fn kafka_port(&self, node: u16) -> u16 {
        self.port + 10 * (node - 1)
    }

    /// Returns a free port for a program that is not a node.
    pub fn spare_port(&self) -> u16 {
        self.ports.spare()
    }

    pub fn admin(&self, node: u16) -> String {
        format!("127.0.0.1:{}", self.kafka_port(node) + 2)
    }

    pub fn bootstrap(&self) -> String {
        (1..=self.nodes).map(|node| format!("127.0.0.1:{}", self.kafka_port(node))).collect::<Vec<_>>().join(",")
    }

    /// Runs a `highwater` command against the admin port of `node`.
    pub fn cli(&self, node: u16, arguments: &[&str]) -> Finished {
        let (admin, bootstrap) = (self.admin(node), self.bootstrap());
        let mut all: Vec<&str> = arguments.to_vec();
        all.extend(["--admin", &admin, "--bootstrap", &bootstrap]);
        run(HIGHWATER, &all)
    }

    pub fn create_topic(&self, name: &str, partitions: i32, replicas: i32, configs: &[&str]) {
        let (partitions, replicas) = (partitions.to_string(), replicas.to_string());
        let mut arguments =
            vec!["topic", "create", name, "--partitions", &partitions, "--replication-factor", &replicas];
        for config in configs {
            arguments.extend(["--config", config]);
        }
        self.cli(1, &arguments).assert_ok("topic create");
        self.wait_served(name);
    }

    /// Waits until the leader of each partition has opened its log. A topic's creation is answered before that, and a
    /// test that writes its own requests does not retry as clients do.
    pub fn wait_served(&self, topic: &str) {
        wait_for(&format!("the leaders serve {topic}"), Duration::from_secs(90), || {
            let described = self.cli(1, &["topic", "describe", topic, "-o", "json"]).stdout();
            let described: serde_json::Value = serde_json::from_str(&described).ok()?;
            let mut partitions = described["partitions"].as_array()?.iter();
            partitions.all(|partition| partition["offsets"]["told_by_leader"] == true).then_some(())
        });
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // A clean stop of all nodes at once takes seconds. `dev stop` then finds the nodes that a test has added.
        for node in 1..=self.nodes {
            let _ = self.dev(&["kill", &node.to_string()]);
        }
        let _ = self.dev(&["stop"]);
        if std::thread::panicking() {
            eprintln!("the cluster's folder is kept: {}", self.dir.display());
            for node in 1..=self.nodes {
                let log = std::fs::read_to_string(self.node_dir(node).join("log")).unwrap_or_default();
                let lines: Vec<&str> = log.lines().collect();
                eprintln!("--- node {node}, last lines of its log");
                for line in lines.iter().skip(lines.len().saturating_sub(25)) {
                    eprintln!("{line}");
                }
            }
        } else {
            let _ = std::fs::remove_dir_all(&self.dir);
        }
    }
}

/// A completed command with its output.
pub struct Finished {
    pub command: String,
    pub output: Output,
}

impl Finished {
    pub fn ok(&self) -> bool {
        self.output.status.success()
    }

    pub fn stdout(&self) -> String {
        String::from_utf8_lossy(&self.output.stdout).into_owned()
    }

    pub fn stderr(&self) -> String {
        String::from_utf8_lossy(&self.output.stderr).into_owned()
    }

    pub fn assert_ok(&self, what: &str) -> &Finished {
        assert!(
            self.ok(),
            "{what} failed: {}\n{}\nstdout:\n{}\nstderr:\n{}",
            self.command,
            self.output.status,
            self.stdout(),
            self.stderr()
        );
        self
    }
}

pub fn run(program: &str, arguments: &[&str]) -> Finished {
    let output = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .env_remove("HIGHWATER_ADMIN")
        .env_remove("HIGHWATER_BOOTSTRAP")
        .env_remove("HIGHWATER_CLIENT_CONFIG")
        .env_remove("HIGHWATER_PROFILE")
        // Cargo's library path would give kcat the librdkafka of the tests, which has no TLS.
        .env_remove("LD_LIBRARY_PATH")
        .output()
        .unwrap_or_else(|error| panic!("{program} does not start: {error}"));
    Finished { command: format!("{program} {}", arguments.join(" ")), output }
}

/// Runs a shell script with the arguments as `$1`, `$2` …
pub fn shell(script: &str, arguments: &[&str]) -> Finished {
    let mut all = vec!["-c", script, "sh"];
    all.extend(arguments);
    run("sh", &all)
}

/// Sends a signal such as `-TERM` through the shell, because a small system has no program `kill`.
pub fn send_signal(signal: &str, pid: impl ToString) -> Finished {
    shell(r#"kill "$@""#, &[signal, &pid.to_string()])
}

pub fn python(script: &str, arguments: &[&str]) -> Finished {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients").join(script);
    let mut all = vec![path.to_str().expect("utf-8 path")];
    all.extend(arguments);
    run("python3", &all)
}
