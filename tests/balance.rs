//! The balancer fills a new broker under load, and `highwater balance` steers it.

use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::{Cluster, wait_for};
use rdkafka::config::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::Value;
use std::time::{Duration, Instant};

const DEADLINE: Duration = Duration::from_secs(120);
const BUSY_PARTITIONS: i32 = 12;
const BIG_PARTITIONS: i32 = 24;
/// Records of 100 kB in each partition of the big topic.
const BIG_RECORDS: i32 = 3;

/// Runs a command through whichever node answers, and returns its JSON output.
fn json(cluster: &Cluster, arguments: &[&str]) -> Option<Value> {
    let arguments = [arguments, &["-o", "json"]].concat();
    (1..=cluster.nodes).find_map(|node| serde_json::from_str(&cluster.cli(node, &arguments).stdout()).ok())
}

fn wait_for_state(cluster: &Cluster, words: &str) -> Value {
    wait_for(&format!("the balancer's state says '{words}'"), DEADLINE, || {
        json(cluster, &["balance", "status"])
            .filter(|status| status["state"].as_str().is_some_and(|s| s.contains(words)))
    })
}

fn replicas(cluster: &Cluster, topic: &str) -> Vec<Value> {
    let described = json(cluster, &["topic", "describe", topic]).expect("described");
    described["partitions"].as_array().expect("partitions").iter().map(|row| row["replicas"].clone()).collect()
}

/// Returns one kind of load of each broker from a plan.
fn loads(plan: &Value, kind: &str) -> Vec<u64> {
    plan["brokers"].as_array().expect("brokers").iter().filter_map(|broker| broker["now"][kind].as_u64()).collect()
}

fn fill(cluster: &Cluster, topic: &str) {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("enable.idempotence", "true");
    let (producer, value): (BaseProducer, _) = (config.create().expect("a producer"), "x".repeat(100_000));
    for number in 0..BIG_PARTITIONS * BIG_RECORDS {
        let record = BaseRecord::<(), _>::to(topic).payload(&value).partition(number % BIG_PARTITIONS);
        producer.send(record).map_err(|(error, _)| error).expect("queued");
    }
    producer.flush(DEADLINE).expect("all acked");
}

#[test]
fn a_fourth_broker_fills_under_load_although_the_controller_dies_and_one_command_removes_a_broker() {
    let mut cluster = Cluster::start(
        "balance",
        3,
        &[
            "highwater.balance.enable=auto",
            "highwater.balance.moves.max=4",
            "highwater.balance.tolerance.bytes=0",
            "follower.replication.throttled.rate=3000000",
        ],
    );
    cluster.create_topic("busy", BUSY_PARTITIONS, 3, &[]);
    cluster.create_topic("big", BIG_PARTITIONS, 3, &[]);
    cluster.create_topic("pinned", 2, 3, &["highwater.balance.pinned=true"]);
    fill(&cluster, "big");
    let pinned = replicas(&cluster, "pinned");
    let mut load = Load::start_slow(&cluster.bootstrap(), "busy", BUSY_PARTITIONS, Duration::from_millis(100));
    load.wait_acked_in(BUSY_PARTITIONS, DEADLINE);

    cluster.dev(&["add"]).assert_ok("dev add");
    cluster.nodes = 4;
    let added = Instant::now();
    let first = wait_for("the balancer moves replicas to broker 4", DEADLINE, || {
        json(&cluster, &["balance", "status"]).filter(|status| status["recent"][0].is_object())
    });
    println!("the first move began after {:.1?}", added.elapsed());
    let recent = first["recent"].as_array().expect("moves");
    assert!(
        recent.iter().any(|made| made["reason"].as_str().is_some_and(|why| why.contains("broker 4 has"))),
        "{first}"
    );
    let copies = recent.iter().filter(|made| made["state"] == "running" && made["bytes"] != 0).count();
    assert!(copies <= 4 && first["enabled"] == true, "{first}");

    // The next controller stands still until the killed one is in sync again, and then ends the work.
    let status: Value = serde_json::from_str(&cluster.dev(&["status", "-o", "json"]).stdout()).expect("JSON");
    let controller = u16::try_from(status["controller_id"].as_u64().expect("a controller")).expect("a node");
    cluster.kill(controller);
    let waiting = wait_for_state(&cluster, "out of sync");
    assert_eq!(waiting["recent"], serde_json::json!([]), "the new controller has begun no move");
    let refused = cluster.cli(4, &["balance", "apply"]);
    assert!(!refused.ok() && refused.stderr().contains("out of sync"), "{}", refused.stderr());
    load.wait_acked(100, DEADLINE);
    cluster.start_node(controller);
    wait_for_state(&cluster, "nothing more can move: topic pinned is pinned");
    println!("the brokers were even after {:.1?}", added.elapsed());
    let plan = json(&cluster, &["balance", "plan"]).expect("a plan");
    for kind in ["replicas", "bytes", "leaders"] {
        let loads = loads(&plan, kind);
        println!("{kind}: {loads:?}");
        let (low, high) = (loads.iter().min().expect("brokers"), loads.iter().max().expect("brokers"));
        assert!(loads.len() == 4 && high - low <= (high / 10).max(1), "{kind} differ by more than 10 %: {loads:?}");
    }
    assert_eq!(replicas(&cluster, "pinned"), pinned);

    let removed = cluster.cli(4, &["broker", "remove", "2", "--stop"]);
    assert!(removed.assert_ok("remove").stdout().contains("node 4 votes instead of node 2"), "{}", removed.stdout());
    assert_eq!(loads(&json(&cluster, &["balance", "plan"]).expect("a plan"), "replicas"), [38, 38, 38]);
    assert!(!cluster.cli(1, &["broker", "remove", "2"]).ok(), "a broker that does not exist is a mistake");
    cluster.cli(1, &["broker", "remove", "2", "--stop", "--if-exists"]).assert_ok("a repetition");
    cluster.cli(1, &["quorum", "remove", "2", "--if-exists"]).assert_ok("a repetition");

    load.wait_acked(100, DEADLINE);
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&cluster.bootstrap(), "busy", BUSY_PARTITIONS));
    let big = read_all(&cluster.bootstrap(), "big", BIG_PARTITIONS);
    assert_eq!(big.len(), usize::try_from(BIG_PARTITIONS * BIG_RECORDS).expect("a count"));
}

#[test]
fn an_operator_applies_plans_and_the_balancer_leaves_a_placement_by_hand_alone() {
    let cluster = Cluster::start("balance-by-hand", 2, &[]);
    let run = |arguments: &[&str]| cluster.cli(2, arguments).assert_ok("a command").stdout();
    let plan = || json(&cluster, &["balance", "plan"]).expect("a plan");
    cluster.create_topic("t", 6, 1, &[]);
    run(&["topic", "reassign", "t", "--replicas", "1"]);
    assert!(run(&["balance", "status"]).contains("balancer  off"));
    let shown = run(&["balance", "plan"]);
    assert!(shown.contains("6 → 3") && shown.contains("replicas: broker 1 has 6, broker 2 has 0"), "{shown}");
    let limited = json(&cluster, &["balance", "plan", "--limit", "1"]).expect("a plan");
    assert_eq!((limited["planned"].as_array().map(Vec::len), &limited["planned_moves"]), (Some(1), &3.into()));

    run(&["balance", "pin", "t"]);
    assert!(run(&["balance", "plan"]).contains("note: topic t is pinned"));
    assert!(run(&["balance", "apply"]).contains("nothing to move"));
    run(&["balance", "unpin", "t"]);
    assert!(cluster.cli(1, &["balance", "pin", "absent"]).stderr().contains("absent"));
    run(&["broker", "drain", "2"]);
    assert_eq!(plan()["planned_moves"], 0, "a drained broker gets nothing");
    run(&["broker", "undrain", "2"]);
    assert!(run(&["balance", "apply"]).contains("all moves are complete"));
    assert_eq!(loads(&plan(), "replicas"), [3, 3]);
    let status = || json(&cluster, &["balance", "status", "--limit", "1"]).expect("a status");
    assert_eq!(status()["recent"].as_array().map(Vec::len), Some(1));
    run(&["topic", "reassign", "t", "--replicas", "1"]);
    let begun = run(&["balance", "apply", "--no-wait"]);
    assert!(begun.contains("began 3 moves") && !begun.contains("complete"), "{begun}");
    wait_for("the moves end", DEADLINE, || (status()["applying"] == false).then_some(()));

    // The hold is in the metadata, so a new controller keeps it.
    run(&["balance", "on"]);
    run(&["topic", "reassign", "t", "--replicas", "2"]);
    cluster.kill(1);
    cluster.start_node(1);
    wait_for_state(&cluster, "topic t is held");
    assert_eq!(loads(&plan(), "replicas"), [0, 6]);

    let refused = cluster.cli(2, &["broker", "remove", "1", "--stop"]);
    assert!(refused.stderr().contains("no majority"), "the only voter is not stopped: {}", refused.stderr());
    assert!(run(&["broker", "remove", "1", "--empty-only"]).contains("broker 1 is empty"));
}
