//! Runs a Faust application, whose table must recover from a changelog that has lost segments to compaction.

use super::topics::{EAGER_COMPACTION, wait_compacted};
use crate::support::leaders::wait_in_sync;
use crate::support::process::Process;
use crate::support::{Cluster, programs, wait_for};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use serde_json::{Value, json};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(120);
const CHANGELOG: &str = "tally-counts-changelog";

/// Starts Faust and waits for its recovery, because an event that arrives meanwhile may not count.
fn start(cluster: &Cluster, log: &str) -> Process {
    let mut command = programs::faust().expect("Faust is installed");
    command.arg(cluster.bootstrap()).arg(cluster.dir.join("faust"));
    let mut app = Process::start("faust", command, cluster.dir.join(log));
    wait_for("Faust has recovered its table", DEADLINE, || {
        app.assert_runs();
        app.log().lines().any(|line| line == "ready").then_some(())
    });
    app
}

/// Writes (action, key) events, and returns the table after them. `step` tells this output from earlier ones.
fn table_after(cluster: &Cluster, app: &mut Process, step: &str, events: &[(&str, &str)]) -> Value {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("enable.idempotence", "true");
    let producer: BaseProducer = config.create().expect("a producer");
    for (action, key) in events.iter().chain(&[("show", step)]) {
        producer.send(BaseRecord::to("events").key(*key).payload(*action)).expect("queued");
    }
    producer.flush(DEADLINE).expect("acked");
    let prefix = format!("table {step} ");
    wait_for(&format!("Faust shows its table: {step}"), DEADLINE, || {
        app.assert_runs();
        app.log().lines().find_map(|line| serde_json::from_str(line.strip_prefix(&prefix)?).ok())
    })
}

/// Waits until Faust has written so many changes and committed all events, so that a kill loses and repeats none.
fn wait_stored(cluster: &Cluster, changes: i64) {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("group.id", "tally");
    let consumer: BaseConsumer = config.create().expect("a consumer");
    let end = |topic| Some(consumer.fetch_watermarks(topic, 0, DEADLINE).ok()?.1);
    wait_for("Faust has stored its changes and its offset", DEADLINE, || {
        let mut events = TopicPartitionList::new();
        events.add_partition("events", 0);
        let committed = consumer.committed_offsets(events, DEADLINE).ok()?.elements()[0].offset();
        (end(CHANGELOG)? >= changes && committed == Offset::Offset(end("events")?)).then_some(())
    });
}

#[test]
fn a_table_of_faust_recovers_from_a_compacted_changelog() {
    if programs::faust().is_none() {
        return;
    }
    let cluster = Cluster::start("faust", 3, EAGER_COMPACTION);
    cluster.create_topic("events", 1, 3, &[]);
    let mut app = start(&cluster, "faust-1.log");
    let many = [("add", "a"), ("add", "b"), ("add", "c")].repeat(100);
    assert_eq!(table_after(&cluster, &mut app, "first", &many), json!({"a": 100, "b": 100, "c": 100}));
    wait_stored(&cluster, 300);
    wait_compacted(&cluster, CHANGELOG, 1);
    // These changes go into a new segment, and make all records of the earlier segments obsolete.
    let few = [("add", "a"), ("delete", "b"), ("add", "c")];
    assert_eq!(table_after(&cluster, &mut app, "second", &few), json!({"a": 101, "c": 101}));
    wait_stored(&cluster, 303);
    app.kill();
    wait_compacted(&cluster, CHANGELOG, 1);

    cluster.kill_and_start_all();
    wait_in_sync(&cluster, CHANGELOG);
    let mut app = start(&cluster, "faust-2.log");
    assert_eq!(table_after(&cluster, &mut app, "recovered", &[("add", "a")]), json!({"a": 102, "c": 101}));
}
