//! Runs Kafka Connect in distributed mode. It copies the lines of a file into a topic, and from there into another
//! file. A restarted worker finds its configs and offsets in topics that were compacted.

use super::topics::{EAGER_COMPACTION, wait_compacted, wait_in_transaction};
use crate::support::connect::{EXACTLY_ONCE, GROUP, Worker};
use crate::support::leaders::{coordinator, transaction_coordinator, wait_in_sync};
use crate::support::load::read_all;
use crate::support::process::Process;
use crate::support::programs;
use crate::support::{Cluster, wait_for};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(120);

struct Files {
    from: PathBuf,
    to: PathBuf,
    written: BTreeSet<String>,
}

impl Files {
    fn new(cluster: &Cluster) -> Files {
        Files { from: cluster.dir.join("from.txt"), to: cluster.dir.join("to.txt"), written: BTreeSet::new() }
    }

    /// Waits until the source has stored the end of its file as its offset.
    fn wait_offset_stored(&self, worker: &Worker<'_>) {
        let bytes = std::fs::metadata(&self.from).expect("the file exists").len();
        worker.wait_shown("/connectors/source/offsets", &format!("\"position\":{bytes}}}"));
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
    let worker = Worker { cluster: &cluster, settings: "" };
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
    files.wait_offset_stored(&worker);
    files.write(100);
    files.wait_offset_stored(&worker);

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
#[ignore = "slow: .ci/slow runs it"]
fn a_source_of_kafka_connect_writes_each_line_exactly_once() {
    if programs::java("GroupMember").is_none() {
        return;
    }
    let cluster = Cluster::start("connect-once", 3, EAGER_COMPACTION);
    cluster.create_topic("carried", 3, 3, &[]);
    let worker = Worker { cluster: &cluster, settings: EXACTLY_ONCE };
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
    files.wait_offset_stored(&worker);
    files.assert_carried_once(&cluster);
}
