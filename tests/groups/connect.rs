//! Runs Kafka Connect in distributed mode. It copies the lines of a file into a topic, and from there into another
//! file. A restarted worker finds its configs and offsets in topics that were compacted.

use super::support::leaders::{coordinator, transaction_coordinator, wait_in_sync};
use super::support::load::read_all;
use super::support::process::Process;
use super::support::programs;
use super::support::{Cluster, wait_for};
use super::topics::{EAGER_COMPACTION, wait_compacted, wait_in_transaction};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(120);
const GROUP: &str = "connect-workers";

struct Worker<'a> {
    cluster: &'a Cluster,
    port: u16,
    is_exactly_once: bool,
}

impl Worker<'_> {
    fn start(&self) -> Process {
        let settings = self.cluster.dir.join("connect.properties");
        let mut text = format!(
            "bootstrap.servers={}\ngroup.id={GROUP}\nlisteners=http://127.0.0.1:{}\n",
            self.cluster.bootstrap(),
            self.port
        );
        for storage in ["config", "offset", "status"] {
            text.push_str(&format!(
                "{storage}.storage.topic=connect-{storage}\n{storage}.storage.replication.factor=3\n"
            ));
        }
        for line in [
            "offset.storage.partitions=3",
            "status.storage.partitions=3",
            "key.converter=org.apache.kafka.connect.storage.StringConverter",
            "value.converter=org.apache.kafka.connect.storage.StringConverter",
            "offset.flush.interval.ms=500",
            "session.timeout.ms=6000",
            "heartbeat.interval.ms=500",
            "scheduled.rebalance.max.delay.ms=1000",
            "plugin.discovery=service_load",
            "consumer.session.timeout.ms=6000",
            "consumer.heartbeat.interval.ms=500",
            "consumer.metadata.max.age.ms=2000",
            "reconnect.backoff.max.ms=300",
        ] {
            text.push_str(line);
            text.push('\n');
        }
        if self.is_exactly_once {
            text.push_str("exactly.once.source.support=enabled\n");
        }
        std::fs::write(&settings, text).expect("written");
        let mut command =
            programs::java("org.apache.kafka.connect.cli.ConnectDistributed").expect("the Java programs are built");
        command.arg(settings);
        Process::start("connect", command, self.cluster.dir.join("connect.log"))
    }

    /// Sends an HTTP request to the worker. Returns the answer's status and body, or `None` without an answer.
    fn ask(&self, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).ok()?;
        stream.set_read_timeout(Some(Duration::from_secs(30))).ok()?;
        let length = body.len();
        let head = format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n");
        let head = format!("{head}Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n");
        stream.write_all(head.as_bytes()).ok()?;
        stream.write_all(body.as_bytes()).ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        let status = answer.split_whitespace().nth(1)?.parse().ok()?;
        Some((status, answer.split_once("\r\n\r\n")?.1.to_string()))
    }

    /// Creates the connector and waits until its task runs. An earlier attempt without an answer may have created it
    /// already.
    fn create(&self, process: &mut Process, name: &str, config: &serde_json::Value) {
        let body = config.to_string();
        // A worker that has just started answers, but may not know this path yet.
        let mut last = None;
        let created = |last: &mut Option<(u16, String)>| {
            *last = self.ask("PUT", &format!("/connectors/{name}/config"), &body);
            matches!(last, Some((200 | 201, _))).then_some(())
        };
        wait_for(&format!("the connector {name} is created"), DEADLINE, || {
            process.assert_runs();
            let before = last.clone();
            let done = created(&mut last);
            if done.is_none() && last != before {
                eprintln!("connect: {name}: {last:?}");
            }
            done
        });
        wait_for(&format!("the task of {name} runs"), DEADLINE, || {
            process.assert_runs();
            let (_, status) = self.ask("GET", &format!("/connectors/{name}/status"), "")?;
            let at = status.find('{')?;
            let status: serde_json::Value = serde_json::from_str(&status[at..=status.rfind('}')?]).ok()?;
            let task = status["tasks"].get(0)?;
            assert_ne!(task["state"], "FAILED", "{task}");
            (task["state"] == "RUNNING").then_some(())
        });
        eprintln!("connect: {name} runs");
    }

    /// Waits until the worker's answer for `path` contains a text. Returns the answer.
    fn wait_shown(&self, path: &str, text: &str) -> String {
        wait_for(&format!("{path} shows {text}"), DEADLINE, || {
            self.ask("GET", path, "")
                .filter(|(status, body)| *status == 200 && body.contains(text))
                .map(|(_, body)| body)
        })
    }

    /// Waits until the source has stored the end of its file as its offset.
    fn wait_offset_stored(&self, files: &Files) {
        let bytes = std::fs::metadata(&files.from).expect("the file exists").len();
        self.wait_shown("/connectors/source/offsets", &format!("\"position\":{bytes}}}"));
    }
}

struct Files {
    from: PathBuf,
    to: PathBuf,
    written: BTreeSet<String>,
}

impl Files {
    fn new(cluster: &Cluster) -> Files {
        Files { from: cluster.dir.join("from.txt"), to: cluster.dir.join("to.txt"), written: BTreeSet::new() }
    }

    /// Checks that the topic has each line once.
    fn assert_carried_once(&self, cluster: &Cluster) {
        let records = wait_for("the topic has all lines", DEADLINE, || {
            Some(read_all(&cluster.bootstrap(), "carried", 3)).filter(|records| records.len() >= self.written.len())
        });
        assert_eq!(records.len(), self.written.len(), "the source wrote lines twice");
        let lines = records.into_iter().map(|(.., line)| String::from_utf8(line).expect("utf-8"));
        assert_eq!(lines.collect::<BTreeSet<_>>(), self.written);
    }

    fn write(&mut self, count: usize) {
        let mut file = File::options().create(true).append(true).open(&self.from).expect("a file");
        for _ in 0..count {
            let line = format!("line {}", self.written.len());
            writeln!(file, "{line}").expect("written");
            self.written.insert(line);
        }
    }

    fn wait_arrived(&self, process: &mut Process, what: &str) {
        let lines = wait_for(what, DEADLINE, || {
            process.assert_runs();
            let text = std::fs::read_to_string(&self.to).unwrap_or_default();
            let there: BTreeSet<&str> = text.lines().collect();
            self.written.iter().all(|line| there.contains(line.as_str())).then(|| text.lines().count())
        });
        eprintln!("connect: {what}: {} lines, {lines} at the other end", self.written.len());
    }
}

#[test]
fn kafka_connect_copies_every_line_while_its_worker_and_its_coordinator_are_killed() {
    if programs::java("GroupMember").is_none() {
        return;
    }
    let cluster = Cluster::start("connect", 3, EAGER_COMPACTION);
    cluster.create_topic("carried", 3, 3, &[]);
    let worker = Worker { cluster: &cluster, port: cluster.spare_port(), is_exactly_once: false };
    let mut files = Files::new(&cluster);
    files.write(300);
    let mut process = worker.start();
    let source = serde_json::json!({
        "connector.class": "FileStreamSource", "tasks.max": "1", "file": files.from, "topic": "carried"
    });
    let mut sink = serde_json::json!({
        "connector.class": "FileStreamSink", "tasks.max": "1", "file": files.to, "topics": "carried"
    });
    // A deleted connector, a changed connector and a second offset leave obsolete records in all three topics.
    worker.create(&mut process, "deleted", &sink);
    wait_for("the connector is deleted", DEADLINE, || {
        matches!(worker.ask("DELETE", "/connectors/deleted", "")?, (204 | 404, _)).then_some(())
    });
    worker.create(&mut process, "sink", &sink);
    worker.create(&mut process, "source", &source);
    sink["errors.log.enable"] = "true".into();
    worker.create(&mut process, "sink", &sink);
    files.wait_arrived(&mut process, "the first lines arrived");
    worker.wait_offset_stored(&files);
    files.write(100);
    worker.wait_offset_stored(&files);

    process.kill();
    for (topic, partitions) in [("connect-config", 1), ("connect-offset", 3), ("connect-status", 3)] {
        wait_compacted(&cluster, topic, partitions);
    }
    files.write(300);
    let mut process = worker.start();
    files.wait_arrived(&mut process, "the worker was killed and restarted, and all lines arrived");
    files.assert_carried_once(&cluster);
    worker.wait_shown("/connectors/sink/config", "errors.log.enable");
    let connectors = worker.wait_shown("/connectors", "source");
    assert!(!connectors.contains("deleted"), "a deleted connector came back: {connectors}");

    let victim = coordinator(&cluster, GROUP);
    cluster.kill(victim);
    files.write(300);
    files.wait_arrived(&mut process, "the group's coordinator was killed, and all lines arrived");
    cluster.start_node(victim);
    wait_in_sync(&cluster, "connect-offset");
    files.write(100);
    files.wait_arrived(&mut process, "the coordinator was restarted, and all lines arrived");
    process.complaints().iter().for_each(|line| eprintln!("connect says: {line}"));
}

#[test]
fn a_source_of_kafka_connect_writes_each_line_exactly_once() {
    if programs::java("GroupMember").is_none() {
        return;
    }
    let cluster = Cluster::start("connect-once", 3, EAGER_COMPACTION);
    cluster.create_topic("carried", 3, 3, &[]);
    let worker = Worker { cluster: &cluster, port: cluster.spare_port(), is_exactly_once: true };
    let mut files = Files::new(&cluster);
    files.write(300);
    let mut process = worker.start();
    let source = serde_json::json!({
        "connector.class": "FileStreamSource", "tasks.max": "1", "file": files.from, "topic": "carried",
        "exactly.once.support": "required", "transaction.boundary": "interval",
        "transaction.boundary.interval.ms": "2000"
    });
    worker.create(&mut process, "source", &source);
    files.assert_carried_once(&cluster);

    wait_in_transaction(&cluster, "carried", 3, || files.write(5));
    cluster.kill(transaction_coordinator(&cluster, &format!("{GROUP}-source-0")));
    files.write(300);
    files.assert_carried_once(&cluster);

    wait_in_transaction(&cluster, "carried", 3, || files.write(5));
    process.kill();
    files.write(300);
    let _process = worker.start();
    worker.wait_offset_stored(&files);
    files.assert_carried_once(&cluster);
}
