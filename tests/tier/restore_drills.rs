//! Restores beside a cluster that goes on running: read-only ones, and those of single topics.

use super::restore_checks::{bucket_in, files_in, objects_of};
use super::support::*;
use crate::support::{Cluster, wait_for};
use serde_json::json;
use std::fs;

fn changes(cluster: &Cluster) -> [f64; 2] {
    ["put", "delete"].map(|kind| metric(cluster, &format!("highwater_tier_requests_total{{operation=\"{kind}\"}}")))
}

#[test]
fn a_read_only_restore_never_changes_the_bucket_and_an_ordinary_one_notices_the_owner() {
    let bucket = tempfile::tempdir().unwrap();
    let location = bucket_in(bucket.path());
    let production = start("drill-production", 1, &location, &[]);
    for topic in ["orders", "expiring", "deleted"] {
        production.create_topic(topic, 1, 1, &TIERED);
        produce(&production, topic, 0..100);
    }
    json(&production, "tier sync");
    let orders = json(&production, "topic describe orders");
    let manifest = objects_of(bucket.path(), &orders, "manifest").pop().unwrap();

    let drill = start("drill", 1, &location, &["log.cleaner.backoff.ms=50"]);
    let unconfirmed = cli(&drill, "cluster restore");
    let told = unconfirmed.stdout();
    assert!(!unconfirmed.ok() && told.contains("is still running") && told.contains("--read-only"), "{told}");
    assert_eq!(json(&drill, "cluster restore --read-only --yes")["restored"], true);
    assert_eq!(json(&drill, "tier status")["state"], "read-only");
    assert_eq!(consume(&drill, "expiring --from-beginning"), Vec::from_iter(0..100));
    produce(&drill, "orders", 1_000..1_100);
    for command in [
        "topic delete deleted",
        "topic config set expiring retention.ms=1",
        "topic config set orders cleanup.policy=compact",
    ] {
        cli(&drill, command).assert_ok(command);
    }
    wait_for("retention has run", DEADLINE, || (first_partition(&drill, "expiring", "start") == 100).then_some(()));
    for command in ["tier sync", "tier claim --yes", "tier repair", "cluster restore --yes --topic orders --as copy"] {
        assert_refused(&drill, command, "--read-only");
    }
    assert_refused(&drill, "cluster restore --yes", "that restore is complete");
    assert_eq!(changes(&drill), [0.0; 2]);

    produce(&production, "orders", 100..200);
    json(&production, "tier sync");
    wait_for("production deletes the manifest that the drill has", DEADLINE, || (!manifest.exists()).then_some(()));
    drill.kill_and_start_all();
    wait_for_state(&drill, "read-only", "");
    assert_eq!(consume(&drill, "orders --from-beginning"), Vec::from_iter((0..100).chain(1_000..1_100)));
    assert_eq!(json(&drill, "tier verify --deep orders")["problems"], json!([]));
    json(&drill, "tier disable orders --wait 1m");
    assert_eq!(consume(&drill, "orders --from-beginning"), Vec::from_iter((0..100).chain(1_000..1_100)));
    assert_eq!(changes(&drill), [0.0; 2]);

    assert_eq!(json(&production, "tier status")["state"], "owner");
    assert_eq!(json(&production, "tier verify --deep")["problems"], json!([]));
    for (topic, count) in [("orders", 200), ("expiring", 100), ("deleted", 100)] {
        assert_eq!(consume(&production, &format!("{topic} --from-beginning")), Vec::from_iter(0..count));
    }
}

#[test]
fn a_single_topic_returns_under_a_new_name_and_outlives_its_source() {
    let bucket = tempfile::tempdir().unwrap();
    let cluster = start("restore-topic", 1, &bucket_in(bucket.path()), &[]);
    cluster.create_topic("orders", 2, 1, &TIERED);
    produce(&cluster, "orders", 0..200);
    json(&cluster, "tier sync");
    let orders = json(&cluster, "topic describe orders");
    assert_refused(&cluster, "cluster restore --yes --topic orders", "topic orders exists");
    assert_refused(&cluster, "cluster restore --yes --topic absent", "no kept checkpoint");
    assert_refused(&cluster, "cluster restore --yes --topic orders --as __consumer_offsets", "internal topic");
    assert_refused(&cluster, "cluster restore --yes --topic orders --as a/b", "has a character");
    assert_refused(&cluster, "cluster restore --yes --as old", "--topic");
    assert_refused(&cluster, "cluster restore --yes --topic orders --read-only", "cannot be used with");

    // A flipped bit stops the copy in its last partition.
    let segment = objects_of(bucket.path(), &orders, "segment").pop().unwrap();
    let whole = fs::read(&segment).unwrap();
    fs::write(&segment, [&[whole[0] ^ 1], &whole[1..]].concat()).unwrap();
    assert_refused(&cluster, "cluster restore --yes --topic orders --as orders-old", "--allow-damage");
    assert!(!cli(&cluster, "topic describe orders-old").ok());
    fs::write(&segment, whole).unwrap();

    // The checkpoint and the half-made copy outlast the retention of checkpoints, and the deletion of the source.
    json(&cluster, "topic delete orders");
    json(&cluster, "tier sync");
    let lists = || metric(&cluster, "highwater_tier_requests_total{operation=\"list\"}");
    let before = lists();
    wait_for("many rounds of the controller", DEADLINE, || (lists() > before + 25.0).then_some(()));
    assert_eq!(json(&cluster, "cluster restore --yes --topic orders --as orders-old")["topic"], "orders-old");
    assert_eq!(consume(&cluster, "orders-old --from-beginning"), Vec::from_iter(0..200));
    wait_for("the source is deleted", DEADLINE, || {
        objects_of(bucket.path(), &orders, "segment").is_empty().then_some(())
    });
    assert!(files_in(&bucket.path().join("restores")).is_empty());

    produce(&cluster, "orders-old", 200..300);
    json(&cluster, "tier sync");
    json(&cluster, "cluster restore --yes --topic orders-old --as second");
    let second = json(&cluster, "topic describe second");
    json(&cluster, "topic delete second");
    wait_for("the copy is deleted", DEADLINE, || {
        objects_of(bucket.path(), &second, "segment").is_empty().then_some(())
    });
    cluster.kill_and_start_all();
    wait_for_state(&cluster, "owner", "");
    assert_eq!(json(&cluster, "tier verify --deep")["problems"], json!([]));
    assert_eq!(consume(&cluster, "orders-old --from-beginning"), Vec::from_iter(0..300));
}

#[test]
fn a_single_topic_restore_names_the_checkpoint_from_before_the_mistake() {
    let bucket = tempfile::tempdir().unwrap();
    let keep = ["highwater.tier.checkpoint.retention.ms=3600000"];
    let cluster = start("restore-mistake", 1, &bucket_in(bucket.path()), &keep);
    for topic in ["purged", "deleted", "stopped"] {
        cluster.create_topic(topic, 1, 1, &TIERED);
        produce(&cluster, topic, 0..50);
    }
    json(&cluster, "tier sync");
    let warnings = |topic: &str| {
        json(&cluster, &format!("cluster restore --dry-run --topic {topic} --as copy"))["warnings"].to_string()
    };
    assert_eq!(warnings("purged"), "[]");

    json(&cluster, "topic purge purged");
    json(&cluster, "topic delete deleted");
    cluster.create_topic("deleted", 1, 1, &TIERED);
    for topic in ["purged", "deleted"] {
        produce(&cluster, topic, 50..52);
    }
    json(&cluster, "tier sync");
    for (topic, words) in [("purged", "lacks offsets 0 to 49 of purged-0"), ("deleted", "created again")] {
        let told = warnings(topic);
        assert!(told.contains(words), "{told}");
        let number = told.split("--checkpoint ").nth(1).and_then(|rest| rest.split(' ').next()).unwrap();
        json(&cluster, &format!("cluster restore --yes --topic {topic} --as {topic}-old --checkpoint {number}"));
        assert_eq!(consume(&cluster, &format!("{topic}-old --from-beginning"))[..50], Vec::from_iter(0..50));
    }

    json(&cluster, "topic config set stopped remote.log.copy.disable=true local.retention.bytes=-2");
    json(&cluster, "tier sync");
    assert!(warnings("stopped").contains("remote.log.copy.disable"));

    // Only a deep repair finds a flipped bit.
    let segment = objects_of(bucket.path(), &json(&cluster, "topic describe deleted"), "segment").pop().unwrap();
    let whole = fs::read(&segment).unwrap();
    fs::write(&segment, [&[whole[0] ^ 1], &whole[1..]].concat()).unwrap();
    let told = cli(&cluster, "cluster restore --yes --topic deleted --as copy --allow-damage").stdout();
    assert!(told.contains("`highwater tier repair --deep copy`"), "{told}");
}
