//! Moves from Apache Kafka by the commands of `docs/start/coming-from-kafka.md`.

mod applications;
mod producers;

use self::applications::{Applications, Seen};
use self::producers::{CODECS, PARTITIONS, Producers};
use super::apache_kafka::ApacheKafka;
use super::support::*;
use crate::support::leaders::{partitions, wait_in_sync};
use crate::support::load::read_all;
use crate::support::{Cluster, HIGHWATER, shell, wait_for};
use rdkafka::consumer::Consumer;
use rdkafka::{Message, Offset, TopicPartitionList};
use std::collections::BTreeMap;
use std::path::Path;

const PAGE: &str = include_str!("../../docs/start/coming-from-kafka.md");

/// Runs the commands below the mark `<!-- moves: NAME -->`, with the address of this test's Kafka.
fn play(name: &str, kafka: &ApacheKafka, here: &Cluster) -> String {
    let (_, rest) = PAGE.split_once(&format!("<!-- moves: {name} -->\n```sh\n")).expect("the page has the block");
    let commands = rest.split_once("```").expect("the block ends").0.replace("kafka-1:9092", &kafka.bootstrap());
    let programs = Path::new(HIGHWATER).parent().and_then(Path::to_str).expect("a directory");
    let admin: Vec<String> = (1..=here.nodes).map(|node| here.admin(node)).collect();
    let script = format!("set -e; export PATH=\"$1:$PATH\" HIGHWATER_ADMIN=\"$2\"\n{commands}");
    let said = shell(&script, &[programs, &admin.join(",")]).assert_ok(name).stdout();
    println!("=== {name}\n{said}");
    said
}

fn create_topics(kafka: &ApacheKafka) {
    for topic in ["orders", "lines", "counts", "payments"].into_iter().chain(CODECS) {
        kafka.create_topic(topic, PARTITIONS, &[]);
    }
    let compacted = [("cleanup.policy", "compact"), ("segment.ms", "1000"), ("min.cleanable.dirty.ratio", "0.01")];
    kafka.create_topic("prices", PARTITIONS, &compacted);
}

/// Waits until the source has a log with gaps.
fn wait_compacted(kafka: &ApacheKafka) {
    wait_for("Kafka compacts", DEADLINE, || {
        let reader = consumer(&kafka.bootstrap(), "gaps");
        let mut first = TopicPartitionList::new();
        first.add_partition_offset("prices", 0, Offset::Beginning).expect("an offset");
        reader.assign(&first).expect("assigned");
        (reader.poll(DEADLINE)?.ok()?.offset() > 0).then_some(())
    });
}

/// Checks that both clusters give consumers the same records at the same offsets.
fn assert_same_records(kafka: &ApacheKafka, here: &Cluster) {
    let sorted = |bootstrap: &str, topic: &str| {
        let mut records = read_all(bootstrap, topic, PARTITIONS);
        records.sort();
        records
    };
    for topic in ["orders", "payments"].into_iter().chain(CODECS) {
        let original = sorted(&kafka.bootstrap(), topic);
        assert!(!original.is_empty() && original == sorted(&here.bootstrap(), topic), "{topic} differs");
    }
    let newest = |bootstrap: &str| -> BTreeMap<_, _> {
        sorted(bootstrap, "prices")
            .into_iter()
            .map(|(partition, at, key, value)| ((partition, key), (at, value)))
            .collect()
    };
    assert_eq!(newest(&kafka.bootstrap()), newest(&here.bootstrap()));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn applications_move_from_kafka_under_load_and_lose_or_repeat_no_record() {
    let here = Cluster::start("moving", 3, &SMALL);
    let Some(mut kafka) = ApacheKafka::start(&here.dir, 3, None) else { return };
    create_topics(&kafka);
    let mut producers = Producers::start(&kafka.bootstrap(), 0);
    let mut seen = Seen::default();
    let mut applications = Applications::start(&kafka.bootstrap(), &here.dir, "kafka");
    applications.wait_progress(&mut seen);
    wait_compacted(&kafka);

    play("check", &kafka, &here);
    play("create", &kafka, &here);
    wait_status(&here, "old", "the copy has begun", |status| copied(status, "orders") > 0);
    let theirs = kafka.leader("orders");
    let ours = wait_for("orders has a leader", DEADLINE, || u16::try_from(partitions(&here, "orders")?[0].0).ok());
    kafka.kill(theirs);
    here.kill(ours);
    producers.wait_progress();
    applications.wait_progress(&mut seen);
    kafka.start_node(theirs);
    here.start_node(ours);
    kafka.wait_whole();
    wait_in_sync(&here, "orders");
    assert!(play("watch", &kafka, &here).contains("no difference"));
    assert_refused(&mirror(&here, &["promote", "old", "--timeout", "3s"]), "nothing was promoted");

    // The producers go on for a while, so every application has records left that only Kafka's producers wrote.
    applications.stop(&mut seen);
    producers.wait_progress();
    let written = producers.stop();
    wait_status(&here, "old", "the groups may move", |status| {
        ["java", "librdkafka", "word-count"].iter().all(|group| named(&status["groups"], group)["state"] == "copied")
    });
    assert!(play("promote", &kafka, &here).contains("no difference"));
    assert_same_records(&kafka, &here);
    drop(kafka);

    let mut producers = Producers::start(&here.bootstrap(), written);
    let mut applications = Applications::start(&here.bootstrap(), &here.dir, "highwater");
    producers.wait_progress();
    let written = producers.stop();
    applications.wait_for_all(&mut seen, written);
    applications.stop(&mut seen);
    seen.assert_each_once(written);
    applications::assert_counts(&here.bootstrap(), written);
    mirror(&here, &["delete", "old"]).assert_ok("delete");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn kafka_3_is_copied_and_promoted() {
    let here = Cluster::start("moving-3", 1, &SMALL);
    let Some(kafka) = ApacheKafka::start(&here.dir, 1, Some("3.9.1")) else { return };
    create_topics(&kafka);
    let mut producers = Producers::start(&kafka.bootstrap(), 0);
    wait_compacted(&kafka);
    play("create", &kafka, &here);
    producers.wait_progress();
    producers.stop();
    let consume = ["consume", "orders", "--group", "shop", "--from-beginning", "--max", "10", "--bootstrap"];
    let first = crate::support::run(HIGHWATER, &[&consume[..], &[&kafka.bootstrap()]].concat());
    assert!(play("promote", &kafka, &here).contains("no difference"));
    assert_same_records(&kafka, &here);
    let rest = here.cli(1, &["consume", "orders", "--group", "shop", "--from-beginning", "--until-end"]);
    let read = first.assert_ok("consume").stdout() + &rest.assert_ok("consume").stdout();
    let mut numbers: Vec<usize> = read.lines().map(|line| line.parse().expect("a number")).collect();
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(0..read_all(&here.bootstrap(), "orders", PARTITIONS).len()));
}
