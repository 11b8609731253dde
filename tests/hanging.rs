//! Tests `highwater txn` and the metrics of transactions on three real nodes, whose logs hold hanging transactions.

use crate::support::powered::wait_for_tails;
use crate::support::{Cluster, Finished, leaders, metrics, programs, wait_for};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};
use serde_json::{Value, json};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(90);
const NODES: [u16; 3] = [1, 2, 3];
/// A producer of another cluster, which no coordinator here knows.
const STRANGER: i64 = 777_000;
const SETTINGS: [&str; 2] =
    ["transaction.state.log.num.partitions=3", "highwater.transaction.hanging.check.interval.ms=200"];
const ABORT_BY_POLICY: &str = "highwater.transaction.hanging.abort.after.ms=500";

fn client(cluster: &Cluster) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("reconnect.backoff.max.ms", "200");
    config
}

fn send_to_all(producer: &BaseProducer, value: &str) {
    for partition in 0..3 {
        let record = BaseRecord::<(), _>::to("orders").partition(partition).payload(value);
        producer.send(record).map_err(|(error, _)| error).expect("queued");
    }
    producer.flush(DEADLINE).expect("delivered");
}

/// Gives each log one batch, and waits until the segments' files have it.
fn write_first_batches(cluster: &Cluster) {
    send_to_all(&client(cluster).create().expect("a producer"), "before");
    (1..=cluster.nodes).for_each(|node| wait_for_tails(&cluster.node_dir(node).join("data"), DEADLINE));
}

/// Appends a copy of each log's only batch, as the first batch of the stranger's transaction.
fn plant_transactions(cluster: &Cluster, node: u16) {
    for entry in std::fs::read_dir(cluster.node_dir(node).join("data/partitions")).expect("a folder").flatten() {
        if !entry.file_name().to_string_lossy().starts_with("orders-") {
            continue;
        }
        let path = entry.path().join("00000000000000000000.log");
        let mut log = std::fs::read(&path).expect("a segment");
        log.truncate(12 + u32::from_be_bytes(log[8..12].try_into().expect("a length")) as usize);
        let mut batch = log.clone();
        // The base offset, the transactional bit, the producer, its epoch and sequence, and the checksum.
        batch[..8].copy_from_slice(&1i64.to_be_bytes());
        batch[22] |= 0x10;
        batch[43..51].copy_from_slice(&STRANGER.to_be_bytes());
        batch[51..57].fill(0);
        let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &batch[21..]) as u32;
        batch[17..21].copy_from_slice(&crc.to_be_bytes());
        std::fs::write(&path, [log, batch].concat()).expect("written");
    }
}

/// Returns the values that a read_committed consumer gets from a partition.
fn committed(cluster: &Cluster, partition: i32) -> Vec<String> {
    let mut config = client(cluster);
    config.set("group.id", "unused").set("enable.auto.commit", "false");
    config.set("enable.partition.eof", "true").set("fetch.wait.max.ms", "10");
    let (consumer, mut list) = (config.create::<BaseConsumer>().expect("a consumer"), TopicPartitionList::new());
    list.add_partition_offset("orders", partition, Offset::Offset(0)).expect("an offset");
    consumer.assign(&list).expect("assigned");
    let mut values = Vec::new();
    wait_for("the end of the partition", DEADLINE, || {
        let polled = consumer.poll(Duration::from_millis(100))?;
        values.extend(polled.iter().filter_map(Message::payload).map(|value| String::from_utf8_lossy(value).into()));
        matches!(polled, Err(KafkaError::PartitionEOF(_))).then_some(())
    });
    values
}

fn txn(cluster: &Cluster, node: u16, words: &str) -> Finished {
    cluster.cli(node, &["txn"].into_iter().chain(words.split(' ')).collect::<Vec<_>>())
}

/// Repeats a command until it succeeds for the whole cluster, and returns its JSON.
fn ask(cluster: &Cluster, node: u16, words: &str) -> Value {
    wait_for(words, DEADLINE, || {
        let finished = txn(cluster, node, &format!("{words} -o json"));
        eprint!("{}", finished.stderr());
        let answer: Value = serde_json::from_str(&finished.stdout()).ok()?;
        (finished.ok() && answer["complete"] != false).then_some(answer)
    })
}

fn assert_refused(cluster: &Cluster, words: &str, reason: &str) {
    // A busy broker may get no timely confirmation from the controller, and then asks for another try.
    let finished = wait_for(words, DEADLINE, || {
        Some(txn(cluster, 1, words))
            .filter(|finished| !finished.stderr().contains("cannot confirm the current leaders"))
    });
    assert!(!finished.ok() && finished.stderr().contains(reason), "txn {words}: {}", finished.stderr());
}

fn wait_for_metric(cluster: &Cluster, name: &str, value: f64) {
    wait_for(&format!("{name} is {value}"), DEADLINE, || (metrics::sum(cluster, &NODES, name)? == value).then_some(()));
}

/// Returns the partitions with a hanging transaction, which must be the stranger's.
fn hanging(cluster: &Cluster, node: u16) -> Vec<Value> {
    let answer = ask(cluster, node, "find-hanging");
    let found = answer["hanging"].as_array().expect("a list");
    assert!(found.iter().all(|one| one["producer_id"] == STRANGER && one["start_offset"] == 1), "{answer}");
    found.iter().map(|one| one["partition"].clone()).collect()
}

#[test]
fn hanging_transactions_are_found_shown_and_aborted_and_an_open_one_is_left_alone() {
    let cluster = Cluster::start("hanging", 3, &SETTINGS);
    cluster.create_topic("orders", 3, 1, &[]);
    write_first_batches(&cluster);
    assert_eq!(ask(&cluster, 1, "list")["transactions"], json!([]));
    assert_eq!(txn(&cluster, 1, "find-hanging").assert_ok("find-hanging").stdout(), "no transaction hangs\n");
    cluster.kill(3);
    assert_refused(&cluster, "find-hanging", "some partitions were not searched");
    cluster.kill(2);
    cluster.kill(1);
    NODES.into_iter().for_each(|node| plant_transactions(&cluster, node));
    cluster.dev(&["--detach"]).assert_ok("a restart");
    assert_eq!(hanging(&cluster, 1), [0, 1, 2], "before the cluster has any coordinator");

    let mut config = client(&cluster);
    config.set("transactional.id", "shop").set("transaction.timeout.ms", "600000");
    let shop: BaseProducer = config.create().expect("a producer");
    shop.init_transactions(DEADLINE).and_then(|()| shop.begin_transaction()).expect("a transaction");
    send_to_all(&shop, "after");
    shop.commit_transaction(DEADLINE).and_then(|()| shop.begin_transaction()).expect("the next transaction");
    send_to_all(&shop, "open");
    assert_eq!(committed(&cluster, 0), ["before"], "the hanging transaction holds up the consumer");

    for node in NODES {
        assert_eq!(hanging(&cluster, node), [0, 1, 2]);
        assert_eq!(ask(&cluster, node, "list --state ongoing")["transactions"][0]["transactional_id"], "shop");
        assert_eq!(ask(&cluster, node, "describe shop")["partitions"][2], json!({"topic": "orders", "partition": 2}));
    }
    assert_eq!(ask(&cluster, 1, "list --state Empty")["transactions"], json!([]));
    assert_eq!(ask(&cluster, 1, "list --older-than 1h")["transactions"], json!([]));
    assert_eq!(ask(&cluster, 1, "find-hanging --older-than 1h")["hanging"], json!([]));
    for (words, line) in [
        ("list", "Ongoing"),
        ("describe shop", "partitions: orders-0 orders-1 orders-2"),
        ("find-hanging", "highwater txn abort --topic orders --partition 0 --start-offset 1"),
    ] {
        let shown = txn(&cluster, 1, words).stdout();
        println!("{shown}");
        assert!(shown.contains(line), "txn {words} does not show '{line}'");
    }
    wait_for("the doctor names the command that aborts", DEADLINE, || {
        let findings = cluster.cli(1, &["doctor"]).stdout();
        findings.contains("highwater txn abort --topic orders --partition 2 --start-offset 1").then_some(())
    });
    wait_for_metric(&cluster, "highwater_transactions_hanging", 3.0);
    wait_for_metric(&cluster, r#"highwater_transactions_open{state="ongoing"}"#, 1.0);
    wait_for_metric(&cluster, r#"highwater_transactions_ended_total{outcome="committed"}"#, 1.0);

    assert_refused(&cluster, "list --state open", "use one of Empty, Ongoing");
    assert_refused(&cluster, "describe nobody", "no such transactional id");
    assert_refused(&cluster, "abort --topic orders --partition 3 --start-offset 1", "no partition orders-3");
    assert_refused(&cluster, "abort --topic orders --partition 0 --start-offset 0", "no open transaction");
    assert_refused(&cluster, "abort --topic orders --partition 0 --start-offset 4", "shop");

    for partition in [0, 1] {
        let words = format!("abort --topic orders --partition {partition} --start-offset 1");
        match programs::java("org.apache.kafka.tools.TransactionsCommand").filter(|_| partition == 1) {
            Some(mut java) => {
                let output = java.args(["--bootstrap-server", &cluster.bootstrap()]).args(words.split(' ')).output();
                Finished { command: words, output: output.expect("java starts") }.assert_ok("kafka-transactions");
            }
            None => {
                // This node does not lead the partition, so it must forward the command.
                let leader = leaders::partitions(&cluster, "orders").expect("metadata")[partition as usize].0;
                let other = NODES.into_iter().find(|node| i32::from(*node) != leader).expect("another node");
                assert_eq!(ask(&cluster, other, &words)["aborted"]["producer_id"], STRANGER);
            }
        }
        assert_eq!(committed(&cluster, partition), ["before", "after"]);
    }
    assert_eq!(hanging(&cluster, 2), [2]);
    wait_for_metric(&cluster, "highwater_transactions_hanging_aborted_total", 2.0);

    cluster.dev(&["stop"]).assert_ok("dev stop");
    cluster.dev(&["--detach", "--set", ABORT_BY_POLICY]).assert_ok("a restart");
    wait_for_metric(&cluster, "highwater_transactions_hanging_aborted_total", 1.0);
    wait_for_metric(&cluster, "highwater_transactions_hanging", 0.0);
    assert_eq!(committed(&cluster, 2), ["before", "after"]);
    shop.commit_transaction(DEADLINE).expect("the open transaction was left alone");
    for partition in 0..3 {
        wait_for("the last commit", DEADLINE, || {
            (committed(&cluster, partition) == ["before", "after", "open"]).then_some(())
        });
    }
}

#[test]
fn a_search_names_a_partition_that_its_leader_does_not_serve_and_lists_the_others() {
    let cluster = Cluster::start("hanging-unserved", 1, &SETTINGS);
    cluster.create_topic("orders", 3, 1, &[]);
    write_first_batches(&cluster);
    cluster.kill(1);
    plant_transactions(&cluster, 1);
    let folders = std::fs::read_dir(cluster.node_dir(1).join("data/partitions")).expect("a folder").flatten();
    let folder = folders.into_iter().find(|entry| entry.file_name().to_string_lossy().starts_with("orders-1."));
    let index = folder.expect("the partition's folder").path().join("00000000000000000000.index");
    let _may_not_exist = std::fs::remove_file(&index);
    std::fs::create_dir(&index).expect("a folder in the place of the index");
    cluster.dev(&["--detach"]).assert_ok("a restart");

    let answer = txn(&cluster, 1, "find-hanging -o json");
    assert!(!answer.ok() && answer.stderr().contains("such as orders-1"), "{:?}", answer.output);
    let answer: Value = serde_json::from_str(&answer.stdout()).expect("JSON");
    let partitions = answer["hanging"].as_array().expect("a list").iter().map(|one| one["partition"].clone());
    assert_eq!((json!(Vec::from_iter(partitions)), &answer["complete"]), (json!([0, 2]), &json!(false)));
}
