//! The data that format 3 added: a bucket with checkpoints, a link, share groups with dead letters, a streams group, and
//! the balancer's state.

use super::cluster::{DEADLINE, FixedNodes, Format};
use super::story::{call, create, records};
use crate::groups::streams_requests::join;
use crate::support::{Cluster, Finished, shell, wait_for};
use serde_json::Value;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// `--replication-factor` is 2, because broker 3 is drained.
const CREATE_LINK: &str = "mirror create old --topics from-.* --groups reader --replication-factor 2";
const TIERED: [&str; 4] =
    ["remote.storage.enable=true", "retention.ms=-1", "internal.segment.bytes=2048", "local.retention.bytes=1"];
/// The link sets these on its copy some seconds after the start. Release 0.4 let the copy inherit the same values.
pub const SET_BY_LINK: [&str; 2] =
    ["config 2 'from-live' cleanup.policy = delete (1)", "config 2 'from-live' retention.bytes = -1 (1)"];
pub const DEAD_LETTERS: [&str; 2] = ["errors.deadletterqueue.group.enable=true", "retention.ms=-1"];
/// The topics whose records are compared. Each has one partition.
const TOPICS: [&str; 6] = ["archive", "archive-keys", "from-live", "from-moved", "jobs", "dlq.jobs"];
/// Commands with JSON output that need this data.
pub const COMMANDS: [&[&str]; 12] = [
    &["tier", "status"],
    &["tier", "status", "archive"],
    &["tier", "sync"],
    &["tier", "verify"],
    &["cluster", "restore", "--dry-run"],
    &["mirror", "status", "old", "from-live"],
    &["mirror", "verify", "old", "from-live"],
    &["group", "describe", "workers"],
    &["group", "describe", "counter"],
    &["group", "redrive", "workers"],
    &["balance", "status"],
    &["balance", "plan"],
];

fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

pub fn cli(nodes: &FixedNodes, command: &str) -> Finished {
    let finished = nodes.cli(&words(command));
    finished.assert_ok(command);
    finished
}

pub fn json(nodes: &FixedNodes, command: &str) -> Value {
    wait_for(command, DEADLINE, || nodes.try_json(&words(command)))
}

/// Writes one record for each number. Its key is the number's last digit.
fn produce(nodes: &FixedNodes, bootstrap: &str, topic: &str, numbers: RangeInclusive<u32>) {
    let script = r#"for n in $(seq "$4" "$5"); do printf '%d:%060d\n' $((n % 10)) "$n"; done |
        "$1" produce "$2" -k : --bootstrap "$3""#;
    let (first, last) = (numbers.start().to_string(), numbers.end().to_string());
    shell(script, &[nodes.binary(), topic, bootstrap, &first, &last]).assert_ok("produce");
}

fn numbers(consumed: &Finished) -> Vec<u32> {
    consumed.stdout().lines().map(|line| line.parse().expect("a number")).collect()
}

pub fn records_of(nodes: &FixedNodes, topic: &str) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    records(nodes, topic, 0, &mut lines);
    lines
}

pub fn create_data(nodes: &FixedNodes) {
    cli(nodes, "broker undrain 3");
    create_queues(nodes);
    create_streams_group(nodes);
    create_tiered_topics(nodes);
    cli(nodes, "broker drain 3");
    create_link(nodes);
    cli(nodes, "balance pin orders");
    cli(nodes, "tier sync");
}

/// Leaves one group with accepted, dead and waiting records, and one whose letter waits for its topic.
fn create_queues(nodes: &FixedNodes) {
    create(nodes, "jobs", 1, &["retention.ms=-1"]);
    create(nodes, "dlq.jobs", 1, &DEAD_LETTERS);
    create(nodes, "dlq.later", 1, &DEAD_LETTERS);
    produce(nodes, &nodes.bootstrap(), "jobs", 1..=6);
    for (group, letters) in [("workers", "dlq.jobs"), ("blocked", "dlq.later")] {
        let letters =
            format!("errors.deadletterqueue.topic.name={letters} errors.deadletterqueue.copy.record.enable=true");
        cli(nodes, &format!("group config set {group} share.auto.offset.reset=earliest {letters}"));
    }
    cli(nodes, "topic delete dlq.later");
    assert_eq!(numbers(&cli(nodes, "consume jobs --share workers --max 2")), [1, 2]);
    assert_eq!(numbers(&cli(nodes, "consume jobs --share workers --max 1 --ack reject")), [3]);
    assert_eq!(numbers(&cli(nodes, "consume jobs --share blocked --max 1 --ack reject")), [1]);
    wait_for("the letter is written", DEADLINE, || (records_of(nodes, "dlq.jobs").len() == 1).then_some(()));
}

fn create_streams_group(nodes: &FixedNodes) {
    create(nodes, "input", 1, &[]);
    cli(nodes, "group config set counter streams.initial.rebalance.delay.ms=0");
    cli(nodes, "group reset-offsets counter --topic input --to-earliest --execute");
}

/// Leaves a static member with its topology and its task in the group `counter`.
pub fn join_streams_group(nodes: &FixedNodes) {
    let mut heartbeat = join("counter", "instance-1");
    heartbeat.instance_id = Some("static-1".into());
    wait_for("the member has its task", DEADLINE, || {
        let mut responses = (1..=3).map(|node| call(&nodes.kafka(node), 0, &heartbeat));
        let response = responses.find(|response| response.error_code == 0)?;
        (heartbeat.member_epoch, heartbeat.topology) = (response.member_epoch, None);
        response.active_tasks.filter(|tasks| !tasks.is_empty())
    });
}

/// Leaves records that only the bucket has, some of them compacted there.
fn create_tiered_topics(nodes: &FixedNodes) {
    create(nodes, "archive", 1, &TIERED);
    let compacted = ["cleanup.policy=compact", "min.cleanable.dirty.ratio=0", "min.compaction.lag.ms=0"];
    create(nodes, "archive-keys", 1, &[&TIERED[..], &compacted].concat());
    for first in [1, 21, 41] {
        produce(nodes, &nodes.bootstrap(), "archive", first..=first + 19);
        produce(nodes, &nodes.bootstrap(), "archive-keys", first..=first + 19);
        cli(nodes, "tier sync");
    }
    cli(nodes, "topic purge archive --partition 0 --before-offset 5");
    cli(nodes, "group reset-offsets archivist --topic archive --to-offset 30 --execute");
    wait_for("the disks drop records", DEADLINE, || {
        (json(nodes, "tier status archive")["topics"][0]["partitions"][0]["local_start"].as_i64()? > 5).then_some(())
    });
    wait_for("the bucket is compacted", DEADLINE, || (records_of(nodes, "archive-keys").len() == 10).then_some(()));
}

/// Leaves a link with one topic that it copies, and one that is promoted.
fn create_link(nodes: &FixedNodes) {
    let at_source = |command: &str| {
        nodes.source_cli(&words(command)).assert_ok(command);
    };
    for topic in ["from-live", "from-moved"] {
        at_source(&format!("topic create {topic} --partitions 1 --replication-factor 1 --config retention.ms=-1"));
        produce(nodes, &nodes.source(), topic, 1..=5);
    }
    at_source("group reset-offsets reader --topic from-live --to-offset 2 --execute");
    cli(nodes, &format!("{CREATE_LINK} --source {}", nodes.source()));
    wait_for("the link has copied", DEADLINE, || {
        let link = &json(nodes, "mirror status old")["links"][0];
        (link["topics"].as_array()?.len() == 2 && link["lag_records"] == 0 && link["groups"][0]["state"] == "copied")
            .then_some(())
    });
    cli(nodes, "mirror promote old from-moved");
    produce(nodes, &nodes.bootstrap(), "from-moved", 6..=7);
}

/// Describes this data as clients and operators see it.
pub fn state(nodes: &FixedNodes) -> BTreeSet<String> {
    let mut lines: BTreeSet<String> = TOPICS.iter().flat_map(|topic| records_of(nodes, topic)).collect();
    wait_for("the cluster owns its bucket", DEADLINE, || {
        (json(nodes, "tier status")["state"] == "owner").then_some(())
    });
    let link = &json(nodes, "mirror status old")["links"][0];
    let keys = ["source", "source_cluster_id", "topics_patterns", "groups_patterns", "replication_factor", "paused"];
    lines.extend(keys.map(|key| format!("link {key} = {}", link[key])));
    for topic in link["topics"].as_array().expect("a list") {
        lines.insert(format!("link topic {} = {}", topic["name"], topic["state"]));
    }
    for group in ["workers", "blocked", "counter", "archivist", "reader"] {
        let described = json(nodes, &format!("group describe {group}"));
        lines.insert(format!("group {group} is of type {}", described["type"]));
        for one in described["partitions"].as_array().expect("a list") {
            lines.insert(format!("group {group} {} {} at {}", one["topic"], one["partition"], one["committed"]));
        }
    }
    lines.insert(format!("balancer enabled = {}", json(nodes, "balance status")["enabled"]));
    lines
}

/// Checks that the link, the queues and the uploads go on.
pub fn check_writes(nodes: &FixedNodes) {
    produce(nodes, &nodes.source(), "from-live", 6..=8);
    wait_for("the link copies new records", DEADLINE, || (records_of(nodes, "from-live").len() == 8).then_some(()));
    produce(nodes, &nodes.bootstrap(), "from-moved", 8..=8);

    assert_eq!(numbers(&cli(nodes, "consume jobs --share workers --max 3")), [4, 5, 6]);
    cli(nodes, &format!("topic create dlq.later --replication-factor 2 --config {}", DEAD_LETTERS[0]));
    assert_eq!(numbers(&cli(nodes, "consume jobs --share blocked --max 1")), [2]);
    wait_for("the waiting letter is written", DEADLINE, || (!records_of(nodes, "dlq.later").is_empty()).then_some(()));

    produce(nodes, &nodes.bootstrap(), "archive", 61..=70);
    cli(nodes, "tier sync");
    cli(nodes, "tier verify --deep");
    assert_eq!(numbers(&cli(nodes, "consume archive --from-beginning --until-end")), Vec::from_iter(6..=70));
}

/// Restores a new cluster from a copy of the release's bucket. No node may have run on the data yet.
pub fn check_restore(nodes: &FixedNodes) {
    let copy = tempfile::tempdir().expect("a directory");
    let (from, to) = (nodes.bucket(), copy.path().display().to_string());
    shell(r#"cp -a "$1/." "$2""#, &[&from.display().to_string(), &to]).assert_ok("cp");
    let (url, key) = (
        format!("highwater.tier.url=file://{to}"),
        format!("highwater.tier.encryption.key={}", super::cluster::ENCRYPTION_KEY),
    );
    let cluster = Cluster::start("released-restore", 1, &[&url, &key, "offsets.topic.num.partitions=1"]);
    let run = |command: &str| cluster.cli(1, &words(command));
    run("cluster restore --yes --max-replicas 1").assert_ok("cluster restore");
    run("tier verify --deep").assert_ok("tier verify");
    assert_eq!(numbers(&run("consume archive --group archivist --until-end")), Vec::from_iter(31..=60));
    assert_eq!(numbers(&run("consume archive --from-beginning --until-end")), Vec::from_iter(6..=60));
    assert_eq!(numbers(&run("consume archive-keys --from-beginning --until-end")), Vec::from_iter(51..=60));
    assert!(run("user list").stdout().contains("alice"));
    if nodes.format >= Format::Four {
        assert!(run("schema show protobuf-value").stdout().contains("message Order"));
    }
}
