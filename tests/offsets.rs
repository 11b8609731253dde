//! Tests committed offsets and lag on three real nodes: how they are listed, measured, reset, deleted and expired.

use crate::support::{Cluster, have, leaders, python, wait_for};
use rdkafka::ClientContext;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer, ConsumerContext};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(90);
const LAG_EVERY: &str = "highwater.group.lag.interval.ms=500";

struct Quiet;
impl ClientContext for Quiet {
    fn log(&self, _: rdkafka::config::RDKafkaLogLevel, _: &str, _: &str) {}
    fn error(&self, _: rdkafka::error::KafkaError, _: &str) {}
}
impl ConsumerContext for Quiet {}

fn produce(cluster: &Cluster, topic: &str, partitions: i32, count: i32) {
    let producer: BaseProducer =
        ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).create().expect("a producer");
    for n in 0..count {
        let value = n.to_string();
        let record = BaseRecord::<(), _>::to(topic).payload(&value).partition(n % partitions);
        producer.send(record).map_err(|(error, _)| error).expect("queued");
    }
    producer.flush(DEADLINE).expect("delivered");
}

fn consumer(cluster: &Cluster, group: &str) -> BaseConsumer<Quiet> {
    ClientConfig::new()
        .set("bootstrap.servers", cluster.bootstrap())
        .set("group.id", group)
        .set("enable.auto.commit", "false")
        .set("auto.offset.reset", "earliest")
        .set("session.timeout.ms", "10000")
        .set("reconnect.backoff.ms", "50")
        .set("reconnect.backoff.max.ms", "500")
        .create_with_context(Quiet)
        .expect("a consumer")
}

/// Commits offsets as a consumer that has assigned the partitions to itself.
fn commit(cluster: &Cluster, group: &str, topic: &str, offsets: &[i64]) {
    let mut list = TopicPartitionList::new();
    for (partition, offset) in (0..).zip(offsets) {
        list.add_partition_offset(topic, partition, Offset::Offset(*offset)).expect("an offset");
    }
    let client = consumer(cluster, group);
    wait_for("a commit", DEADLINE, || client.commit(&list, CommitMode::Sync).ok());
}

fn cli(cluster: &Cluster, node: u16, arguments: &[&str]) -> Option<Value> {
    let finished = cluster.cli(node, &[arguments, &["-o", "json"]].concat());
    finished.ok().then(|| serde_json::from_str(&finished.stdout()).expect("JSON"))
}

fn committed(described: &Value, topic: &str) -> BTreeMap<i64, i64> {
    let rows = described["partitions"].as_array().expect("a list").iter();
    let rows = rows.filter(|row| row["topic"] == topic && !row["committed"].is_null());
    rows.map(|row| (row["partition"].as_i64().expect("a number"), row["committed"].as_i64().expect("a number")))
        .collect()
}

/// Returns the samples of one metric from all nodes, by their labels.
fn samples(cluster: &Cluster, metric: &str) -> BTreeMap<String, f64> {
    let mut found = BTreeMap::new();
    for node in 1..=cluster.nodes {
        let Ok(mut stream) = TcpStream::connect(cluster.admin(node)) else { continue };
        let mut page = String::new();
        let asked = write!(stream, "GET /metrics HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n");
        if asked.is_err() || stream.read_to_string(&mut page).is_err() {
            continue;
        }
        for line in page.lines().filter_map(|line| line.strip_prefix(metric)?.strip_prefix('{')) {
            let (labels, value) = line.rsplit_once("} ").expect("a sample");
            found.insert(labels.to_string(), value.parse().expect("a number"));
        }
    }
    found
}

#[test]
fn a_group_is_described_measured_reset_and_deleted() {
    let cluster = Cluster::start("offsets", 3, &["group.initial.rebalance.delay.ms=0", LAG_EVERY]);
    cluster.create_topic("t", 3, 3, &[]);
    cluster.create_topic("other", 1, 3, &[]);
    produce(&cluster, "t", 3, 90);
    produce(&cluster, "other", 1, 9);
    commit(&cluster, "shop", "other", &[4]);

    let member = consumer(&cluster, "shop");
    member.subscribe(&["t"]).expect("subscribed");
    let mut seen = 0;
    wait_for("all records are read", DEADLINE, || {
        while member.poll(Duration::from_millis(50)).is_some_and(|record| record.is_ok()) {
            seen += 1;
        }
        (seen >= 90).then_some(())
    });
    wait_for("their offsets are committed", DEADLINE, || member.commit_consumer_state(CommitMode::Sync).ok());

    // Each node must answer, also for a group that another node coordinates.
    let described: Vec<Value> =
        (1..=3).map(|node| cli(&cluster, node, &["group", "describe", "shop"]).expect("described")).collect();
    for answer in &described {
        assert_eq!((&answer["state"], &answer["type"]), (&json!("Stable"), &json!("classic")), "{answer}");
        assert_eq!(answer["members"][0]["assignment"], json!({"t": [0, 1, 2]}), "{answer}");
        assert_eq!(committed(answer, "t"), BTreeMap::from([(0, 30), (1, 30), (2, 30)]), "{answer}");
        assert_eq!(answer["lag"]["records"], 5, "only the other topic has lag: {answer}");
        assert_eq!(answer["rebalances"][0]["reason"], "member_joined", "{answer}");
    }
    let coordinator = described[0]["coordinator"].as_u64().expect("a number");

    produce(&cluster, "t", 3, 30);
    let lags = wait_for("the metrics show the lag", DEADLINE, || {
        let _polled = member.poll(Duration::ZERO);
        let totals = samples(&cluster, "highwater_group_total_lag_records");
        (totals.get("group=\"shop\"") == Some(&35.0)).then(|| samples(&cluster, "highwater_group_lag_records"))
    });
    assert_eq!(lags.get("group=\"shop\",topic=\"t\",partition=\"1\""), Some(&10.0), "{lags:?}");
    wait_for("the age of the oldest unconsumed record grows", DEADLINE, || {
        let ages = samples(&cluster, "highwater_group_lag_seconds");
        (*ages.get("group=\"shop\",topic=\"other\",partition=\"0\"")? >= 1.0).then_some(())
    });
    let listed = cli(&cluster, 1, &["group", "list", "--state", "stable"]).expect("listed");
    assert_eq!(listed["groups"][0]["name"], "shop", "{listed}");
    assert_eq!(listed["groups"][0]["lag"]["records"], 35, "{listed}");

    if have("python3", &["-c", "import kafka; assert int(kafka.__version__.split('.')[0]) >= 3"]) {
        let finished = python("python_group_admin.py", &[&cluster.bootstrap(), "shop", "t", "other"]);
        finished.assert_ok("python_group_admin.py");
        let answer: Value = serde_json::from_str(finished.stdout().trim()).expect("JSON");
        assert_eq!((&answer["stable"], &answer["empty"]), (&json!(["shop"]), &json!([])), "{answer}");
        assert_eq!((&answer["classic"], &answer["share"]), (&json!(["shop"]), &json!([])), "{answer}");
        assert_eq!((&answer["state"], &answer["members"]), (&json!("Stable"), &json!(1)), "{answer}");
        let of_t =
            [["t", "0"], ["t", "1"], ["t", "2"]].map(|[topic, p]| json!([topic, p.parse::<i32>().unwrap(), 30, ""]));
        assert_eq!(answer["before"].as_array().map(Vec::len), Some(4), "{answer}");
        assert_eq!(answer["after"], json!(of_t), "{answer}");
        let deleted =
            json!({"t-0": "GroupSubscribedToTopicError", "other-0": "NoError", "no-0": "UnknownTopicOrPartitionError"});
        assert_eq!((&answer["deleted"], &answer["unknown"]), (&deleted, &json!("GroupIdNotFoundError")), "{answer}");
    }

    let refused = cluster.cli(2, &["group", "reset-offsets", "shop", "--topic", "t", "--to-earliest"]);
    assert!(
        !refused.ok() && refused.stderr().contains("has members; stop its consumers first"),
        "{}",
        refused.stderr()
    );
    let refused = cluster.cli(2, &["group", "delete", "shop"]);
    assert!(!refused.ok() && refused.stderr().contains("has members"), "{}", refused.stderr());

    // Kill the coordinator. The next one must load the committed offsets.
    let dead = u16::try_from(coordinator).expect("a node");
    let left = if dead == 1 { 2 } else { 1 };
    cluster.kill(dead);
    let answer = wait_for("a new coordinator describes the group", DEADLINE, || {
        let _polled = member.poll(Duration::ZERO);
        cli(&cluster, left, &["group", "describe", "shop"])
    });
    assert_eq!(committed(&answer, "t"), BTreeMap::from([(0, 30), (1, 30), (2, 30)]), "{answer}");
    assert_ne!(answer["coordinator"].as_u64(), Some(coordinator), "{answer}");
    drop(member);
    wait_for("the member has left the group", DEADLINE, || {
        let answer = cli(&cluster, left, &["group", "describe", "shop"])?;
        (answer["state"] == "Empty").then_some(())
    });

    let back = ["group", "reset-offsets", "shop", "--topic", "t:0,2", "--shift-by", "-12"];
    let shown = wait_for("the leaders of all partitions answer", DEADLINE, || {
        let shown = cli(&cluster, left, &back)?;
        shown["offsets"].as_array()?.iter().all(|row| row["problem"].is_null()).then_some(shown)
    });
    assert_eq!((&shown["executed"], &shown["offsets"][0]["new"]), (&json!(false), &json!(18)), "{shown}");
    let answer = cli(&cluster, left, &["group", "describe", "shop"]).expect("described");
    assert_eq!(committed(&answer, "t")[&0], 30, "a dry run changes nothing: {answer}");
    cluster.cli(left, &[&back[..], &["--execute"]].concat()).assert_ok("reset-offsets --execute");
    let answer = cli(&cluster, left, &["group", "describe", "shop"]).expect("described");
    assert_eq!(committed(&answer, "t"), BTreeMap::from([(0, 18), (1, 30), (2, 18)]), "{answer}");

    let reset = |to: &[&str]| {
        let words = [&["group", "reset-offsets", "shop", "--topic", "t:1", "--execute"], to].concat();
        let answer = cli(&cluster, left, &words).unwrap_or_else(|| panic!("{to:?} is refused"));
        answer["offsets"][0]["new"].as_i64().expect("a number")
    };
    assert_eq!(reset(&["--to-earliest"]), 0);
    assert_eq!(reset(&["--to-latest"]), 40);
    assert_eq!(reset(&["--to-offset", "1000"]), 40, "the log end is the nearest offset that exists");
    assert_eq!(reset(&["--by-duration", "1h"]), 0, "all records are younger");
    assert_eq!(reset(&["--to-datetime", "2100-01-01T00:00:00Z"]), 40, "all records are older");

    cluster.cli(left, &["group", "delete", "shop"]).assert_ok("group delete");
    let gone = cluster.cli(left, &["group", "describe", "shop"]);
    assert!(!gone.ok() && gone.stderr().contains("there is no consumer group 'shop'"), "{}", gone.stderr());
    wait_for("the metrics no longer have the group's lag", DEADLINE, || {
        samples(&cluster, "highwater_group_total_lag_records").is_empty().then_some(())
    });
}

#[test]
fn a_silent_coordinator_leaves_doubt_only_about_changes() {
    let cluster = Cluster::start("silent-coordinator", 3, &[]);
    cluster.create_topic("t", 1, 3, &[]);
    commit(&cluster, "shop", "t", &[0]);
    let asked = leaders::coordinator(&cluster, "shop") % 3 + 1;
    wait_for("the group is known", DEADLINE, || cli(&cluster, asked, &["group", "describe", "shop"]));
    // Without a quorum, the group gets no other coordinator.
    for node in (1..=3).filter(|node| *node != asked) {
        cluster.dev(&["pause", &node.to_string()]).assert_ok("pause");
    }
    let reset = "group reset-offsets shop --topic t --to-earliest";
    let commands = [("group describe shop", false), (reset, false), (&format!("{reset} --execute"), true)];
    std::thread::scope(|scope| {
        for (command, is_change) in commands {
            let cluster = &cluster;
            scope.spawn(move || {
                let error = cluster.cli(asked, &Vec::from_iter(command.split(' '))).stderr();
                assert!(error.contains("coordinator did not answer"), "{command}: {error}");
                assert_eq!(error.contains("whether the change was made"), is_change, "{command}: {error}");
            });
        }
    });
    for node in (1..=3).filter(|node| *node != asked) {
        cluster.dev(&["resume", &node.to_string()]).assert_ok("resume");
    }
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn unused_offsets_expire_with_their_group() {
    let sets = ["offsets.retention.minutes=1", "offsets.retention.check.interval.ms=500", LAG_EVERY];
    let cluster = Cluster::start("expiry", 1, &sets);
    cluster.create_topic("t", 1, 1, &[]);
    commit(&cluster, "passing", "t", &[0]);
    assert!(cli(&cluster, 1, &["group", "describe", "passing"]).is_some());
    wait_for("the offset and its group expire after a minute", Duration::from_secs(150), || {
        cli(&cluster, 1, &["group", "describe", "passing"]).is_none().then_some(())
    });
}

#[test]
fn markers_do_not_age_and_a_member_that_never_commits_lags() {
    let small = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"];
    let cluster = Cluster::start("lag", 1, &[small[0], small[1], "group.initial.rebalance.delay.ms=0", LAG_EVERY]);
    cluster.create_topic("t", 1, 1, &[]);
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("transactional.id", "x");
    let producer: BaseProducer = config.create().expect("a producer");
    producer.init_transactions(DEADLINE).expect("a producer id");
    for commits in [true, false] {
        producer.begin_transaction().expect("a transaction");
        producer.send(BaseRecord::<(), _>::to("t").payload("v").timestamp(1_000)).expect("queued");
        producer.flush(DEADLINE).expect("delivered");
        let ended = if commits { producer.commit_transaction(DEADLINE) } else { producer.abort_transaction(DEADLINE) };
        ended.expect("the transaction ends");
    }
    commit(&cluster, "done", "t", &[1]);
    let described = wait_for("both markers are written", DEADLINE, || {
        cli(&cluster, 1, &["group", "describe", "done"]).filter(|group| group["lag"]["records"] == 3)
    });
    assert_eq!(described["lag"]["age_ms"], 0, "only markers and an aborted record are left: {described}");

    let member = consumer(&cluster, "silent");
    member.subscribe(&["t"]).expect("subscribed");
    let of = |metric: &str, group: &str| samples(&cluster, metric).get(&format!("group=\"{group}\"")).copied();
    wait_for("the member without commits has a lag", DEADLINE, || {
        let _record = member.poll(Duration::from_millis(50));
        of("highwater_group_max_lag_seconds", "silent").filter(|seconds| *seconds > 1e9)
    });
    assert_eq!(of("highwater_group_total_lag_records", "silent"), Some(4.0));
    assert_eq!(of("highwater_group_max_lag_seconds", "done"), Some(0.0));
}
