//! Plays every command of `highwater mirror` between two Highwater clusters.

use super::support::*;
use crate::support::{Cluster, metrics, wait_for};
use rdkafka::consumer::{CommitMode, Consumer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use serde_json::{Value, json};
use std::time::Duration;

pub fn commit(cluster: &Cluster, group: &str, topic: &str, offset: i64) {
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset(topic, 0, Offset::Offset(offset)).expect("an offset");
    offsets.find_partition(topic, 0).expect("added").set_metadata("a note");
    let consumer = consumer(&cluster.bootstrap(), group);
    wait_for("the offset is committed", DEADLINE, || consumer.commit(&offsets, CommitMode::Sync).ok());
}

pub fn wait_committed(cluster: &Cluster, group: &str, topic: &str, offset: i64) {
    wait_for(&format!("{group} is at {offset} here"), DEADLINE, || {
        committed(&cluster.bootstrap(), group, topic).filter(|found| *found == (offset, "a note".into()))
    });
}

/// Waits until a topic's config has this value, wherever that comes from.
pub fn wait_config(cluster: &Cluster, topic: &str, name: &str, value: &str) {
    wait_for(&format!("{topic} has {name}={value}"), DEADLINE, || {
        let listed = cluster.cli(1, &["topic", "config", "list", topic, "--all"]).stdout();
        listed
            .lines()
            .any(|line| line.starts_with(&format!("{name} ")) && line.ends_with(&format!(" {value}")))
            .then_some(())
    });
}

pub fn group_state<'a>(status: &'a Value, group: &str) -> &'a Value {
    &named(&status["groups"], group)["state"]
}

#[test]
fn a_link_copies_topics_configs_and_offsets_and_is_promoted_once_nothing_is_missing() {
    let source = Cluster::start("link-source", 1, &[&SMALL[..], &["log.retention.ms=-1"]].concat());
    let here = Cluster::start("link-here", 3, &[&SMALL[..], &["highwater.console.hosts=node"]].concat());
    source.create_topic("orders", 1, 1, &["segment.ms=3600000", "min.insync.replicas=1"]);
    source.create_topic("private", 1, 1, &[]);
    write(&source, "orders", 1..=100);
    commit(&source, "billing", "orders", 40);

    let from = source.bootstrap();
    let report = mirror_json(&here, &["check", "old", "--source", &from, "--topics", "ord.*", "--groups", ".*"]);
    assert_eq!((&report["topics"], &report["groups"]), (&json!(["orders"]), &json!(["billing"])));
    assert!(report["findings"].to_string().contains("min.insync.replicas=1 is not copied"), "{report}");
    assert_eq!(mirror_json(&here, &["status"])["links"], json!([]), "a check changes nothing");
    create_link(&here, &from, "old", "ord.*");
    wait_committed(&here, "billing", "orders", 40);
    wait_config(&here, "orders", "retention.ms", "-1");
    wait_config(&here, "orders", "segment.ms", "3600000");
    assert_refused(&try_write(&here, "orders", 1..=1), "POLICY_VIOLATION");

    // The source changes.
    source.create_topic("ordinals", 1, 1, &[]);
    source.cli(1, &["topic", "config", "unset", "orders", "segment.ms"]).assert_ok("unset");
    source.cli(1, &["topic", "grow", "orders", "--partitions", "3"]).assert_ok("more partitions");
    write(&source, "orders", 101..=200);
    let status = wait_status(&here, "old", "the changes are copied", |status| {
        copied(status, "orders") == 200 && named(&status["topics"], "ordinals")["state"] == "mirroring"
    });
    assert!(named(&status["topics"], "private").is_null());
    wait_config(&here, "orders", "segment.ms", "604800000");
    assert_eq!(read(&here, "orders"), read(&source, "orders"));
    let verified = mirror_json(&here, &["verify", "old"]);
    assert_eq!((&verified["records"], &verified["differences"]), (&json!(200), &json!([])));

    // An offset beyond the copied records stays at the high watermark.
    commit(&source, "ahead", "ordinals", 5);
    wait_committed(&here, "ahead", "ordinals", 0);
    wait_status(&here, "old", "the group is behind", |status| group_state(status, "ahead") == "behind");
    write(&source, "ordinals", 1..=10);
    wait_committed(&here, "ahead", "ordinals", 5);

    assert_eq!(mirror_json(&here, &["pause", "old", "orders"])["topics"], json!(["orders"]));
    assert!(here.cli(1, &["doctor"]).stdout().contains("Link old is paused for orders"));
    assert_refused(&mirror(&here, &["promote", "old", "orders"]), "paused");
    write(&source, "orders", 201..=210);
    assert_eq!(mirror_json(&here, &["resume", "old"])["topics"], json!(["orders"]));
    wait_status(&here, "old", "the link goes on", |status| copied(status, "orders") == 210);
    wait_for("the console shows the link", DEADLINE, || {
        metrics::get(&here, 2, "/console/mirrors")
            .filter(|(_, page)| page.contains("Time left") && page.contains("ahead"))
    });
    let samples = metrics::scrape(&here, 1).expect("metrics");
    assert_eq!(samples.get(r#"highwater_mirror_topics_stopped{link="old"}"#), Some(&0.0));

    // A group that has run here keeps its own offsets.
    let moved = ["consume", "ordinals", "--group", "ahead", "--max", "2"];
    assert_eq!(here.cli(1, &moved).assert_ok("consume").stdout(), "6\n7\n");
    commit(&source, "ahead", "ordinals", 1);
    wait_status(&here, "old", "the group has moved", |status| group_state(status, "ahead") == "moved");

    let member = consumer(&from, "billing");
    member.subscribe(&["orders"]).expect("subscribed");
    wait_for("the member reads at the source", DEADLINE, || member.poll(Duration::from_millis(100))?.ok().map(drop));
    wait_status(&here, "old", "the group is active", |status| group_state(status, "billing") == "active");
    assert_refused(&mirror(&here, &["promote", "old", "--timeout", "3s"]), "members of group billing");
    assert_eq!(named(&mirror_json(&here, &["status"])["links"][0]["topics"], "orders")["state"], "mirroring");
    drop(member);

    commit(&source, "billing", "orders", 77);
    assert_eq!(mirror_json(&here, &["promote", "old"])["topics"], json!(["orders", "ordinals"]));
    assert_eq!(committed(&here.bootstrap(), "billing", "orders").map(|found| found.0), Some(77));
    assert_eq!(committed(&here.bootstrap(), "ahead", "ordinals").map(|found| found.0), Some(7));
    write(&here, "orders", 211..=220);
    assert_eq!(mirror_json(&here, &["verify", "old", "orders"])["records"], 210, "new records are not compared");
    write(&source, "ordinals", 11..=11);
    wait_status(&here, "old", "the late write is reported", |status| {
        status["problems"].to_string().contains("after the promotion")
    });
    mirror(&here, &["delete", "old"]).assert_ok("delete");
    assert_eq!(read(&here, "orders").len(), 220);
}

#[test]
fn a_site_fails_over_and_the_former_source_becomes_its_mirror() {
    let (east, west) = (Cluster::start("link-east", 1, &SMALL), Cluster::start("link-west", 1, &SMALL));
    east.create_topic("orders", 1, 1, &[]);
    write(&east, "orders", 1..=50);
    commit(&east, "billing", "orders", 30);
    create_link(&west, &east.bootstrap(), "east", ".*");
    wait_status(&west, "east", "the records are copied", |status| copied(status, "orders") == 50);
    wait_committed(&west, "billing", "orders", 30);
    assert_refused(&mirror(&west, &["delete", "east"]), "still a mirror");

    west.kill(1);
    write(&east, "orders", 51..=60);
    east.kill(1);
    west.start_node(1);
    wait_status(&west, "east", "the source is missed", |status| {
        status["problems"].to_string().contains("cannot reach")
    });
    assert_refused(&mirror(&west, &["promote", "east", "--timeout", "1s"]), "nothing was promoted");
    assert_refused(&mirror(&west, &["failover", "east"]), "--yes");
    assert_eq!(mirror_json(&west, &["failover", "east", "--yes"])["topics"], json!(["orders"]));
    write(&west, "orders", 101..=120);
    commit(&west, "billing", "orders", 65);
    mirror(&west, &["delete", "east"]).assert_ok("delete");

    east.start_node(1);
    east.wait_served("orders");
    let to_west = west.bootstrap();
    let reverse = ["reverse", "west", "--source", &to_west, "--topics", ".*", "--groups", ".*"];
    assert_refused(&mirror(&east, &reverse), "never got the last 10 offsets");
    assert_eq!(read(&east, "orders").len(), 60);
    mirror(&east, &[&reverse[..], &["--cut-tail"]].concat()).assert_ok("reverse");
    wait_status(&east, "west", "the new records are copied back", |status| copied(status, "orders") == 70);
    wait_committed(&east, "billing", "orders", 65);
    mirror(&east, &["promote", "west"]).assert_ok("promote");
    assert_eq!(read(&east, "orders"), read(&west, "orders"));
}
