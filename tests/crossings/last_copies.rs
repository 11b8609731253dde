//! A replica, a group or a plan that is older than the bucket loses no record in silence.

use super::way_back::{bucket, lose_majority, produce_old, recover, until_ok};
use crate::support::leaders::wait_in_sync;
use crate::support::{Cluster, wait_for};
use crate::tier::support::*;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};
use serde_json::json;
use std::fs;
use std::path::{Path, PathBuf};

const GROUPS: [&str; 2] = ["offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0"];
const KEPT: [&str; 3] = ["remote.storage.enable=true", "retention.ms=-1", "min.insync.replicas=1"];

fn segments(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let files = paths.flat_map(|path| if path.is_dir() { segments(&path) } else { vec![path] });
    files.filter(|path| path.extension().is_some_and(|it| it == "segment")).collect()
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn an_elected_replica_keeps_the_records_that_the_bucket_has_lost() {
    let (directory, store) = bucket();
    let (cluster, topics) = (start("last-elected", 3, &store, &GROUPS), ["repaired", "ended"]);
    for topic in topics {
        cluster.create_topic(topic, 1, 3, &KEPT);
        produce(&cluster, topic, 0..100);
    }
    json(&cluster, "tier sync");
    let oldest = segments(&directory.path().join("topics"));
    cluster.stop(1);
    topics.into_iter().for_each(|topic| produce_old(&cluster, topic, 0, 100..110));
    until_ok(&cluster, 2, "group reset-offsets g --topic ended --to-offset 110 --execute");
    until_ok(&cluster, 2, "tier sync");
    lose_majority(&cluster);
    oldest.iter().for_each(|path| fs::remove_file(path).unwrap());

    recover(&cluster);
    [2, 3].into_iter().for_each(|node| cluster.start_node(node));
    wait_in_sync(&cluster, "__consumer_offsets");
    json(&cluster, "topic config set ended remote.storage.enable=false remote.log.delete.on.disable=true");
    wait_in_sync(&cluster, "ended");
    produce(&cluster, "ended", 100..120);
    assert_eq!(consume(&cluster, "ended --from-beginning"), Vec::from_iter(0..120));
    assert_eq!(consume(&cluster, "ended --group g"), Vec::from_iter(100..120));

    assert!(cli(&cluster, "tier status").stdout().contains("tier repair"));
    until_ok(&cluster, 1, "tier repair");
    wait_in_sync(&cluster, "repaired");
    assert_eq!(consume(&cluster, "repaired --from-beginning"), Vec::from_iter(0..110));
}

/// Leaves the group `g` and the share group `s` at offset 10 of 30.
fn begin_work(cluster: &Cluster, configs: &[&str]) {
    cluster.create_topic("t", 1, 1, configs);
    produce(cluster, "t", 0..30);
    for command in [
        "group reset-offsets g --topic t --to-offset 10 --execute",
        "group config set s share.auto.offset.reset=earliest",
        "consume t --share s --max 10",
        "group config set s share.auto.offset.reset=latest",
    ] {
        until_ok(cluster, 1, command);
    }
}

fn assert_groups_follow_a_purge(cluster: &Cluster) {
    until_ok(cluster, 1, "topic purge t --partition 0 --before-offset 20 --yes");
    let mut client = ClientConfig::new();
    client.set("bootstrap.servers", cluster.bootstrap()).set("group.id", "g");
    let consumer: BaseConsumer = client.create().unwrap();
    let mut asked = TopicPartitionList::new();
    asked.add_partition("t", 0);
    let committed = consumer.committed_offsets(asked, DEADLINE).unwrap();
    assert_eq!(committed.elements()[0].offset(), Offset::Offset(20));
    assert_eq!(until_ok(cluster, 1, "consume t --share s --max 1").trim().parse(), Ok(20));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn restored_groups_go_on_at_the_log_start() {
    let (_bucket, store) = bucket();
    let lost = start("last-start-lost", 1, &store, &GROUPS);
    begin_work(&lost, &KEPT);
    until_ok(&lost, 1, "topic purge t --partition 0 --before-offset 15 --yes");
    json(&lost, "tier sync");
    drop(lost);

    let cluster = start("last-start", 1, &store, &GROUPS);
    json(&cluster, "cluster restore --yes");
    let restored = json(&cluster, "group describe g");
    assert_groups_follow_a_purge(&cluster);
    assert_eq!(restored["partitions"][0]["committed"], 15);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn copied_groups_go_on_at_the_log_start() {
    let [east, west] = ["last-east", "last-west"].map(|name| start(name, 1, &[], &GROUPS));
    begin_work(&east, &[]);
    until_ok(&west, 1, &format!("mirror create l --source {} --topics t --groups .*", east.bootstrap()));
    until_ok(&west, 1, "consume t --from-beginning --max 30");
    ["group describe g", "group describe s", "mirror failover l --yes"]
        .into_iter()
        .for_each(|it| drop(until_ok(&west, 1, it)));
    assert_groups_follow_a_purge(&west);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn the_plan_and_the_hold_name_all_that_is_missing_or_returns() {
    let (directory, store) = bucket();
    let configs = [GROUPS[0], GROUPS[1], "highwater.tier.checkpoint.retention.ms=3600000"];
    let cluster = start("last-plan", 3, &store, &configs);
    json(&cluster, "tier sync");
    for topic in ["gone", "t"] {
        cluster.create_topic(topic, 1, 3, &TIERED);
        produce(&cluster, topic, 0..100);
    }
    until_ok(&cluster, 1, "topic reassign t -r 1,2,3");
    until_ok(&cluster, 1, "topic elect t");
    until_ok(&cluster, 1, "group reset-offsets deleted --topic t --to-offset 10 --execute");
    json(&cluster, "tier sync");
    wait_for("node 1 drops records", DEADLINE, || (first_partition(&cluster, "t", "local_start") > 0).then_some(()));
    cluster.kill(1);
    for command in [
        "topic delete gone --yes",
        "group delete deleted",
        "tier sync",
        "topic reassign t -r 2,3",
        "tier disable t",
        "tier sync",
    ] {
        until_ok(&cluster, 2, command);
    }
    lose_majority(&cluster);

    std::thread::scope(|scope| {
        scope.spawn(|| cluster.dev(&["start", "1"]));
        let plan = until_ok(&cluster, 1, "cluster recover --lost 2,3");
        let away = directory.path().with_extension("away");
        fs::rename(directory.path(), &away).unwrap();
        let without_bucket = until_ok(&cluster, 1, "cluster recover --lost 2,3");
        crate::tier::support::remount(&away, directory.path());
        recover(&cluster);
        for words in ["MAY BE MISSING from offset 0", "one of these topics: t.", "surviving ones: deleted."] {
            assert!(plan.contains(words), "{words}: {plan}");
        }
        assert!(without_bucket.contains("--accept-loss"), "{without_bucket}");
    });
    assert_eq!(json(&cluster, "cluster hold status")["topics_with_garbage"], json!(["gone", "t"]));
}
