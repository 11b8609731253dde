//! A bucket that loses objects: the disks keep their copies, and `tier repair` writes the objects again.

use super::files::{objects, partition_directory, url};
use super::support::*;
use crate::support::{Cluster, leaders, wait_for};
use crate::transactions::wire::exchange;
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId, TopicName};
use rdkafka::config::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::Value;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

pub const KEPT: [&str; 2] = ["remote.storage.enable=true", "internal.segment.bytes=2048"];

/// Uploads the records in twenties, so that they lie in several segments.
pub fn upload(cluster: &Cluster, topic: &str, numbers: Range<u64>) {
    for first in numbers.step_by(20) {
        produce(cluster, topic, first..first + 20);
        json(cluster, "tier sync");
    }
}

/// Runs a command that must fail, and returns its output.
pub fn failing_json(cluster: &Cluster, command: &str) -> Value {
    let finished = cli(cluster, &format!("{command} -o json"));
    assert!(!finished.ok(), "{command}: {}", finished.stdout());
    serde_json::from_str(&finished.stdout()).unwrap_or_else(|_| panic!("{command}: {}", finished.stderr()))
}

pub fn offsets(rows: &Value) -> Vec<Range<u64>> {
    let rows = rows.as_array().unwrap().iter();
    rows.filter_map(|row| Some(row["start"].as_u64()?..row["end"].as_u64()?)).collect()
}

pub fn remove_all(directory: &Path, kind: &str) {
    objects(directory, kind).into_iter().for_each(|path| drop(fs::remove_file(path)));
}

fn wait_for_local_start(cluster: &Cluster, topic: &str, at_least: i64) {
    wait_for("the disk drops records", DEADLINE, || {
        (first_partition(cluster, topic, "local_start") >= at_least).then_some(())
    });
}

#[test]
fn a_verify_of_nothing_fails() {
    let bucket = tempfile::tempdir().unwrap();
    let cluster = start("tier-nothing", 1, &[url(bucket.path())], &[]);
    wait_for_state(&cluster, "owner", "");
    assert_refused(&cluster, "tier verify", "no topic is tiered");
    cluster.create_topic("t", 1, 1, &TIERED);
    assert_refused(&cluster, "tier verify t", "no records were uploaded");
}

#[test]
fn the_last_good_copy_stays_on_the_disk_and_only_lost_records_are_skipped() {
    let bucket = tempfile::tempdir().unwrap();
    let cluster = start("tier-repair", 1, &[url(bucket.path())], &[]);
    cluster.create_topic("t", 1, 1, &KEPT);
    let partition = bucket.path().join(partition_directory(&cluster, "t"));
    upload(&cluster, "t", 0..120);
    let segments = objects(&partition, "segment");
    fs::remove_file(&segments[1]).unwrap();
    let mut bytes = fs::read(&segments[3]).unwrap();
    bytes[70] ^= 1;
    fs::write(&segments[3], bytes).unwrap();

    json(&cluster, "topic config set t local.retention.bytes=1");
    wait_for("the disk has met the missing segment", DEADLINE, || {
        let status = json(&cluster, "tier status");
        assert!(status["topics"][0]["partitions"][0]["local_start"].as_i64() < Some(80), "the last copy is gone");
        status["problem"].as_str()?.contains("the disk keeps the records").then_some(())
    });
    let damaged = offsets(&failing_json(&cluster, "tier verify --deep")["problems"]);
    assert_eq!(offsets(&json(&cluster, "tier repair")["uploaded"]), damaged[..1]);
    wait_for_state(&cluster, "failing", "checksum");
    assert!(first_partition(&cluster, "t", "local_start") <= damaged[1].start as i64);
    assert_eq!(offsets(&json(&cluster, "tier repair t --deep")["uploaded"]), damaged[1..]);
    wait_for_local_start(&cluster, "t", 100);
    assert_eq!(json(&cluster, "tier repair --deep")["repairs"], 0);

    // Only the bucket has these records now. It loses its lists, the producers, and one segment in the middle.
    wait_for("no garbage is left", DEADLINE, || {
        (json(&cluster, "tier verify --deep")["unreferenced_objects"] == 0).then_some(())
    });
    remove_all(&partition, "manifest");
    remove_all(&partition, "state");
    fs::remove_file(&segments[2]).unwrap();
    cluster.kill_and_start_all();
    cluster.wait_served("t");
    assert_eq!(offsets(&failing_json(&cluster, "tier verify")["problems"]), Vec::from_iter(Some(0..120)));
    let lost = offsets(&failing_json(&cluster, "tier repair")["lost"]);
    assert_eq!(lost, Vec::from_iter(Some(damaged[0].end..damaged[1].start)));
    assert_eq!(offsets(&failing_json(&cluster, "tier verify --deep")["problems"]), lost);
    assert_refused(&cluster, "tier repair --skip-lost", "confirm with --yes");
    assert_refused(&cluster, "tier repair --yes", "--skip-lost");
    assert_eq!(offsets(&json(&cluster, "tier repair --skip-lost --yes")["skipped"]), lost);
    upload(&cluster, "t", 120..140);
    let expected: Vec<u64> = (0..140).filter(|number| !lost[0].contains(number)).collect();
    assert_eq!(consume(&cluster, "t --from-beginning"), expected);
    wait_for("the garbage is gone, and nothing else", DEADLINE, || {
        (json(&cluster, "tier verify --deep")["unreferenced_objects"] == 0).then_some(())
    });

    json(&cluster, "tier disable t");
    assert_eq!(consume(&cluster, "t --from-beginning"), expected);
}

#[test]
fn a_follower_supplies_the_records_that_the_leader_lacks() {
    let bucket = tempfile::tempdir().unwrap();
    let cluster = start("tier-follower", 3, &[url(bucket.path())], &[]);
    cluster.create_topic("t", 1, 1, &KEPT);
    let partition = bucket.path().join(partition_directory(&cluster, "t"));
    upload(&cluster, "t", 0..60);
    let old = leaders::partitions(&cluster, "t").unwrap()[0].0;
    let new = old % 3 + 1;
    cli(&cluster, &format!("topic reassign t --partition 0 --replicas {new},{old}")).assert_ok("topic reassign");
    wait_for("the new replica leads", DEADLINE, || {
        cli(&cluster, "topic elect t");
        (leaders::partitions(&cluster, "t")?[0] == (new, 2)).then_some(())
    });
    wait_for_local_start(&cluster, "t", 60);
    remove_all(&partition, "segment");
    assert_eq!(offsets(&json(&cluster, "tier repair")["uploaded"]), Vec::from_iter(Some(0..60)));
    json(&cluster, "tier verify --deep");

    // The leader downloads the records, and so does not make its follower drop them.
    json(&cluster, "tier disable t");
    cli(&cluster, &format!("topic reassign t --partition 0 --replicas {}", new % 3 + 1)).assert_ok("topic reassign");
    assert_eq!(consume(&cluster, "t --from-beginning"), Vec::from_iter(0..60));
}

#[test]
fn a_reassignment_takes_the_last_copy_along() {
    let bucket = tempfile::tempdir().unwrap();
    let cluster = start("tier-moved", 2, &[url(bucket.path())], &[]);
    cluster.create_topic("t", 1, 1, &KEPT);
    upload(&cluster, "t", 0..40);
    fs::remove_file(&objects(&bucket.path().join(partition_directory(&cluster, "t")), "segment")[0]).unwrap();
    let new = 3 - leaders::partitions(&cluster, "t").unwrap()[0].0;
    cli(&cluster, &format!("topic reassign t --partition 0 --replicas {new}")).assert_ok("topic reassign");
    wait_for("the partition has moved", DEADLINE, || {
        (leaders::partitions(&cluster, "t")?[0] == (new, 1)).then_some(())
    });
    assert_eq!(first_partition(&cluster, "t", "local_start"), 0);
    json(&cluster, "tier repair");
    json(&cluster, "tier verify --deep");
}

#[test]
fn a_repair_brings_no_deleted_key_back() {
    let bucket = tempfile::tempdir().unwrap();
    let cluster = start("tier-keys", 1, &[url(bucket.path())], &["log.cleaner.backoff.ms=50"]);
    let compacted = ["cleanup.policy=compact", "min.cleanable.dirty.ratio=0", "delete.retention.ms=0"];
    cluster.create_topic("t", 1, 1, &[&KEPT[..], &compacted, &["highwater.tier.download=true"]].concat());
    upload(&cluster, "t", 0..80);
    let producer: BaseProducer = ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).create().unwrap();
    producer.send(BaseRecord::<_, ()>::to("t").key("1")).expect("queued");
    producer.flush(DEADLINE).expect("delivered");
    upload(&cluster, "t", 80..100);
    let is_compacted = || {
        let printed = cli(&cluster, "consume t --from-beginning --until-end").stdout();
        printed.lines().map(|line| line.parse().ok()).eq((0..100).filter(|key| *key != 1).map(Some)).then_some(())
    };
    wait_for("the value and its tombstone are gone", DEADLINE, is_compacted);
    wait_for("no garbage is left", DEADLINE, || {
        (json(&cluster, "tier verify")["unreferenced_objects"] == 0).then_some(())
    });

    let first_key = |path: &&PathBuf| fs::read(path).unwrap().starts_with(&[0; 8]);
    let segments = objects(&bucket.path().join(partition_directory(&cluster, "t")), "segment");
    fs::remove_file(segments.iter().find(first_key).unwrap()).unwrap();
    assert_eq!(offsets(&json(&cluster, "tier repair")["uploaded"]), Vec::from_iter(Some(0..101)));
    wait_for("the bucket is compacted again", DEADLINE, is_compacted);
}

/// Changes a record in the first segment of topic t.
pub fn flip_a_bit(cluster: &Cluster, bucket: &Path) {
    let segment = &objects(&bucket.join(partition_directory(cluster, "t")), "segment")[0];
    let mut bytes = fs::read(segment).unwrap();
    bytes[70] ^= 1;
    fs::write(segment, bytes).unwrap();
}

/// Begins to move topic t to one node, as Kafka's tools do.
pub fn move_with_kafka(cluster: &Cluster, node: i32) {
    let partition = ReassignablePartition::default().with_replicas(Some(vec![BrokerId(node)]));
    let topic = ReassignableTopic::default().with_name(TopicName("t".into())).with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let response = exchange(&format!("127.0.0.1:{}", cluster.kafka_port(1)), 0, &request).expect("a response");
    assert_eq!(response.responses[0].partitions[0].error_code, 0);
}

/// Returns a cluster with 60 uploaded records of topic t, the node that has them, and the other node.
fn one_replica_on_two_nodes(name: &str, bucket: &Path) -> (Cluster, String, String) {
    let cluster = start(name, 2, &[url(bucket)], &[]);
    cluster.create_topic("t", 1, 1, &KEPT);
    upload(&cluster, "t", 0..60);
    let old = leaders::partitions(&cluster, "t").unwrap()[0].0;
    (cluster, old.to_string(), (3 - old).to_string())
}

#[test]
fn the_end_of_tiering_loses_no_records_that_only_a_follower_lacks() {
    let bucket = tempfile::tempdir().unwrap();
    let (cluster, old, new) = one_replica_on_two_nodes("tier-off-follower", bucket.path());
    cli(&cluster, &format!("topic reassign t -r {old},{new}")).assert_ok("topic reassign");
    let off = "topic config set t remote.storage.enable=false remote.log.delete.on.disable=true";
    let told = cli(&cluster, &format!("{off} --validate-only")).assert_ok(off).stderr();
    assert_eq!(told, "", "node {old} has all records");

    // That holds without the bucket's records too.
    remove_all(&bucket.path().join(partition_directory(&cluster, "t")), "segment");
    cli(&cluster, &format!("topic reassign t -r {old}")).assert_ok("topic reassign");
    cli(&cluster, off).assert_ok(off);
    cli(&cluster, &format!("topic reassign t -r {new}")).assert_ok("topic reassign");
    assert_eq!(consume(&cluster, "t --from-beginning"), Vec::from_iter(0..60));
}

#[test]
fn a_replica_is_removed_only_if_the_bucket_has_its_records() {
    let bucket = tempfile::tempdir().unwrap();
    let (cluster, old, new) = one_replica_on_two_nodes("tier-shrink", bucket.path());
    cli(&cluster, &format!("topic reassign t -r {old},{new}")).assert_ok("topic reassign");
    flip_a_bit(&cluster, bucket.path());
    let shrink = format!("topic reassign t -r {new}");
    assert_refused(&cluster, &shrink, "no remaining replica has offsets 0 to 59 of t-0");
    json(&cluster, "tier repair --deep t");
    cli(&cluster, &shrink).assert_ok(&shrink);
    assert_eq!(consume(&cluster, "t --from-beginning"), Vec::from_iter(0..60));
}

#[test]
fn a_leader_with_the_last_good_copy_is_replaced_only_after_the_repair() {
    let bucket = tempfile::tempdir().unwrap();
    let (cluster, _, new) = one_replica_on_two_nodes("tier-held-move", bucket.path());
    flip_a_bit(&cluster, bucket.path());
    json(&cluster, "topic config set t local.retention.bytes=1");
    wait_for_state(&cluster, "failing", "the disk keeps the records");
    json(&cluster, "topic config unset t local.retention.bytes");
    upload(&cluster, "t", 60..80);
    assert_refused(&cluster, &format!("topic reassign t -r {new}"), "tier repair --deep");
    move_with_kafka(&cluster, new.parse().unwrap());
    wait_for("the new replica has skipped the uploaded records", DEADLINE, || {
        cluster.log(new.parse().unwrap()).contains("this log begins at the tiered end").then_some(())
    });
    upload(&cluster, "t", 80..100);
    assert_eq!(json(&cluster, "tier repair --deep t")["repairs"], 1);
    wait_for("the partition has moved", DEADLINE, || {
        (leaders::partitions(&cluster, "t")?[0] == (new.parse().unwrap(), 1)).then_some(())
    });
    assert_eq!(consume(&cluster, "t --from-beginning"), Vec::from_iter(0..100));
}

#[test]
fn a_repair_takes_no_records_that_a_restore_has_left_behind() {
    let bucket = tempfile::tempdir().unwrap();
    let (location, kept) = ([url(bucket.path())], ["highwater.tier.checkpoint.retention.ms=3600000"]);
    let old = start("tier-abandoned", 1, &location, &kept);
    old.create_topic("t", 1, 1, &KEPT);
    let partition = bucket.path().join(partition_directory(&old, "t"));
    upload(&old, "t", 0..20);
    let checkpoint = json(&old, "tier sync")["checkpoint"].clone();
    upload(&old, "t", 900..920);
    old.kill(1);
    let old_segments = objects(&partition, "segment");
    let lose_new_objects = || {
        remove_all(&partition, "manifest");
        let new_segments = objects(&partition, "segment").into_iter().filter(|path| !old_segments.contains(path));
        new_segments.for_each(|path| fs::remove_file(path).unwrap());
    };

    let new = start("tier-abandoned-new", 1, &location, &kept);
    json(&new, &format!("cluster restore --yes --checkpoint {checkpoint}"));
    upload(&new, "t", 20..80);
    lose_new_objects();
    assert_eq!(offsets(&json(&new, "tier repair")["uploaded"]), Vec::from_iter(Some(20..80)));
    json(&new, "topic config set t local.retention.ms=1");
    wait_for_local_start(&new, "t", 80);
    assert_eq!(consume(&new, "t --from-beginning"), Vec::from_iter(0..80));
    lose_new_objects();
    assert_eq!(offsets(&failing_json(&new, "tier repair")["lost"]), Vec::from_iter(Some(20..80)));

    new.kill(1);
    let third = start("tier-abandoned-third", 1, &location, &kept);
    json(&third, "cluster restore --yes --allow-damage");
    assert_eq!(offsets(&failing_json(&third, "tier repair")["lost"]), Vec::from_iter(Some(20..80)));
}
