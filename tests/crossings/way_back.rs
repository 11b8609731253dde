//! A recovery and a restore take the newest facts, and delete nothing until an operator has seen what would go.

use crate::released::rollback::LAST_RELEASE;
use crate::support::leaders::{partitions, wait_in_sync};
use crate::support::{self, Cluster, wait_for};
use crate::tier::support::*;
use rdkafka::config::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::{Value, json};
use std::fs;
use std::ops::Range;
use tempfile::TempDir;

const KEY: &str = "highwater.tier.encryption.key=the key of this test";
const NO_DELAY: &str = "group.initial.rebalance.delay.ms=0";
const SINGLE_OFFSETS: [&str; 3] = ["offsets.topic.num.partitions=3", "offsets.topic.replication.factor=1", NO_DELAY];
/// Each has another one of three partitions of `__consumer_offsets`.
const GROUPS: [&str; 3] = ["a", "b", "c"];

pub(super) fn bucket() -> (TempDir, [String; 1]) {
    let directory = tempfile::tempdir().unwrap();
    let store = [format!("highwater.tier.url={}", directory.path().display())];
    (directory, store)
}

/// Repeats a command through a node until it succeeds.
pub(super) fn until_ok(cluster: &Cluster, node: u16, command: &str) -> String {
    let mut last_error = String::new();
    wait_for(command, DEADLINE, || {
        let finished = cluster.cli(node, &Vec::from_iter(command.split(' ')));
        if !finished.ok() && finished.stderr() != last_error {
            last_error = finished.stderr();
            eprintln!("{command}: {last_error}");
        }
        finished.ok().then(|| finished.stdout())
    })
}

/// Writes records that are years old, all with one key.
pub(super) fn produce_old(cluster: &Cluster, topic: &str, partition: i32, numbers: Range<u64>) {
    let mut client = ClientConfig::new();
    client.set("bootstrap.servers", cluster.bootstrap()).set("log_level", "0").set("batch.num.messages", "10");
    let producer: BaseProducer = client.create().unwrap();
    for value in numbers.map(|number| format!("{number:0100}")) {
        let record = BaseRecord::to(topic).partition(partition).key("key").payload(&value);
        producer.send(record.timestamp(1_700_000_000_000)).unwrap();
    }
    producer.flush(DEADLINE).unwrap();
}

pub(super) fn lose_majority(cluster: &Cluster) {
    for node in [2, 3] {
        cluster.kill(node);
        fs::remove_dir_all(cluster.node_dir(node).join("data")).unwrap();
    }
}

/// Recovers from node 1, which it starts if need be. Returns the plan's warnings.
pub(super) fn recover(cluster: &Cluster) -> String {
    std::thread::scope(|scope| {
        // This command waits for a node that is ready only after the recovery.
        scope.spawn(|| cluster.dev(&["start", "1"]));
        let plan: Value = serde_json::from_str(&until_ok(cluster, 1, "cluster recover --lost 2,3 -o json")).unwrap();
        json(cluster, &format!("cluster recover --lost 2,3 --execute {}", plan["token"].as_str().unwrap()));
        eprintln!("{:#}", plan["warnings"]);
        plan["warnings"].to_string()
    })
}

/// Waits until retention has emptied a new topic, which no hold covers.
fn wait_for_retention(cluster: &Cluster, name: &str) {
    cluster.create_topic(name, 1, 1, &[]);
    json(cluster, &format!("topic config set {name} retention.ms=1"));
    for _ in 0..2 {
        produce_old(cluster, name, 0, 0..5);
        wait_until_count(cluster, name, |count| count == 0);
    }
}

fn count(cluster: &Cluster, topic: &str) -> usize {
    until_ok(cluster, 1, &format!("consume {topic} --from-beginning --until-end")).lines().count()
}

fn wait_until_count(cluster: &Cluster, topic: &str, is_wanted: impl Fn(usize) -> bool) {
    wait_for(&format!("records of {topic} are deleted"), DEADLINE, || is_wanted(count(cluster, topic)).then_some(()));
}

fn wait_for_garbage_collection(cluster: &Cluster) {
    wait_for("the garbage is gone", DEADLINE, || {
        (json(cluster, "tier verify")["unreferenced_objects"] == 0).then_some(())
    });
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_survivor_that_was_down_adopts_all_that_the_checkpoint_knows() {
    let (_bucket, store) = bucket();
    let cluster = start("back-adopts", 3, &store, &[KEY, NO_DELAY, "highwater.stray.retention.ms=1"]);
    for command in ["user create eve --generate", "acl add eve may read topic archive"] {
        cli(&cluster, command).assert_ok(command);
    }
    cluster.create_topic("archive", 1, 3, &TIERED);
    cluster.create_topic("deleted", 1, 3, &[]);
    produce(&cluster, "deleted", 0..5);
    json(&cluster, "tier sync");
    cluster.stop(1);
    until_ok(&cluster, 2, "broker config set default log.retention.ms=-1");
    produce_old(&cluster, "archive", 0, 0..200);
    for command in [
        "topic delete deleted",
        "user delete eve",
        "acl remove eve may read topic archive",
        "user create alice --generate",
        "acl add alice may read topic archive",
        "quota set --user alice producer_byte_rate=1000000",
        "group config set workers share.auto.offset.reset=earliest",
        "group reset-offsets billing --topic archive --to-offset 150 --execute",
        "consume archive --share workers --max 20",
        "tier sync",
    ] {
        until_ok(&cluster, 2, command);
    }
    let lists = ["user list", "acl list", "quota list", "broker config list default", "group config list workers"];
    let saved = lists.map(|list| until_ok(&cluster, 2, list));
    lose_majority(&cluster);

    let warnings = recover(&cluster);
    wait_for_retention(&cluster, "canary");
    assert_eq!(count(&cluster, "archive"), 200);
    assert_eq!(lists.map(|list| until_ok(&cluster, 1, list)), saved);
    for words in ["changed ACLs", "2 changed users", "log.retention.ms", "billing, workers"] {
        assert!(warnings.contains(words), "{words}");
    }
    assert_eq!(json(&cluster, "cluster hold status")["stray_directories"], 1);
    let described = until_ok(&cluster, 1, "group describe billing");
    assert!(described.contains("150"), "the offsets count before they can be written: {described}");

    [2, 3].into_iter().for_each(|node| cluster.start_node(node));
    wait_in_sync(&cluster, "__consumer_offsets");
    until_ok(&cluster, 1, "cluster hold release --yes");
    wait_for_garbage_collection(&cluster);
    (1..=3).for_each(|node| {
        cluster.stop(node);
        cluster.start_node(node);
        wait_in_sync(&cluster, "__consumer_offsets");
    });
    assert_eq!(count(&cluster, "archive"), 200);
    assert_eq!(consume(&cluster, "archive --group billing"), Vec::from_iter(150..200));
    assert_eq!(until_ok(&cluster, 1, "consume archive --share workers --max 1").trim().parse(), Ok(20));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_survivor_that_missed_new_files_adopts_their_bucket_and_their_retention() {
    let (bucket, cluster) = (tempfile::tempdir().unwrap(), start("back-files", 3, &[], &[]));
    for node in 1..=3 {
        cluster.kill(node);
        let mut added = format!("[kafka]\n\"highwater.tier.url\" = {:?}\n", bucket.path());
        added += if node == 1 { "" } else { "\"log.retention.ms\" = -1\n" };
        let file = cluster.node_dir(node).join("highwater.toml");
        fs::write(&file, fs::read_to_string(&file).unwrap().replace("[kafka]\n", &added)).unwrap();
    }
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.start_node(2));
        cluster.start_node(3);
    });
    until_ok(
        &cluster,
        2,
        "topic create archive --partitions 1 --replication-factor 2 --config remote.storage.enable=true",
    );
    produce_old(&cluster, "archive", 0, 0..20);
    until_ok(&cluster, 2, "tier sync");
    lose_majority(&cluster);

    let warnings = recover(&cluster);
    cli(&cluster, "topic describe archive").assert_ok("the topic is back");
    assert!(warnings.contains("retention.ms=-1 will be set on topic archive"));
    until_ok(&cluster, 1, "cluster hold release --yes");
    wait_for_retention(&cluster, "canary");
    assert_eq!(count(&cluster, "archive"), 20);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_survivor_without_a_bucket_deletes_nothing_until_the_hold_ends() {
    let cluster = start("back-holds", 3, &[], &[&SINGLE_OFFSETS[..], &["log.cleaner.backoff.ms=100"]].concat());
    cluster.create_topic("aged", 3, 1, &[]);
    cluster.create_topic("keyed", 3, 1, &["cleanup.policy=compact", "internal.segment.bytes=2048"]);
    cluster.create_topic("read", 1, 3, &[]);
    produce(&cluster, "read", 0..5);
    for group in GROUPS {
        consume(&cluster, &format!("read --group {group} --from-beginning"));
    }
    let surviving = ["aged", "keyed"].map(|topic| {
        (topic, partitions(&cluster, topic).unwrap().iter().position(|(leader, _)| *leader == 1).unwrap() as i32)
    });
    lose_majority(&cluster);
    // From here on, node 1 would not hear of a longer retention.
    until_ok(&cluster, 1, "cluster recover --lost 2,3");
    surviving.iter().for_each(|(topic, partition)| produce_old(&cluster, topic, *partition, 0..100));

    let warnings = recover(&cluster);
    wait_for_retention(&cluster, "canary");
    let [aged, keyed] = surviving.map(|(topic, partition)| format!("{topic} --partition {partition}"));
    assert_eq!([count(&cluster, &aged), count(&cluster, &keyed)], [100, 100]);
    assert!(warnings.contains("The progress of these groups is LOST") && !warnings.contains("FINALIZES"));
    let is_shown = || cli(&cluster, "doctor -o json").stdout().contains("highwater cluster hold release");
    assert!(is_shown());
    let report = json(&cluster, "cluster hold release --dry-run");
    assert_eq!(
        [&report["topics"][0]["expired_records"], &report["topics"][1]["compacts"]],
        [&json!(100), &json!(true)]
    );
    eprintln!("{}", cli(&cluster, "cluster hold status").assert_ok("status").stdout());
    assert_refused(&cluster, "cluster hold release --yes", "--allow-unknown");
    assert_refused(&cluster, "cluster hold release --allow-unknown", "confirm with --yes");
    assert_refused(&cluster, "cluster hold release --topic absent --yes", "does not exist");

    assert_eq!(json(&cluster, "cluster hold release --topic keyed --allow-unknown --yes")["released"], true);
    wait_until_count(&cluster, &keyed, |count| count < 100);
    assert_eq!(count(&cluster, &aged), 100);
    json(&cluster, "cluster hold release --allow-unknown --yes");
    wait_until_count(&cluster, &aged, |count| count == 0);
    assert!(!is_shown());
    assert_eq!(json(&cluster, "cluster hold release --yes")["released"], false);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn lost_offsets_return_from_a_checkpoint_that_outlasts_the_hold() {
    let (_bucket, store) = bucket();
    let cluster = start("back-offsets", 3, &store, &SINGLE_OFFSETS);
    cluster.create_topic("t", 1, 3, &TIERED);
    produce(&cluster, "t", 0..50);
    for group in GROUPS {
        until_ok(&cluster, 1, &format!("group reset-offsets {group} --topic t --to-offset 40 --execute"));
    }
    json(&cluster, "tier sync");
    lose_majority(&cluster);
    recover(&cluster);
    let released = cli(&cluster, "cluster hold release --allow-unknown --yes");
    [2, 3].into_iter().for_each(|node| cluster.start_node(node));
    wait_in_sync(&cluster, "t");
    until_ok(&cluster, 1, "topic elect __consumer_offsets --unclean --yes");
    for group in GROUPS {
        assert_eq!(
            consume(&cluster, &format!("t --group {group} --from-beginning")),
            Vec::from_iter(40..50),
            "{group}"
        );
    }
    released.assert_ok("the release");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn groups_repeat_the_work_whose_untiered_results_are_lost() {
    let (_bucket, store) = bucket();
    let cluster = start("back-results", 3, &store, &["offsets.topic.num.partitions=1", NO_DELAY]);
    cluster.create_topic("t", 1, 3, &TIERED);
    cluster.create_topic("results", 1, 3, &[]);
    produce(&cluster, "t", 0..50);
    until_ok(&cluster, 1, "group reset-offsets old --topic t --to-offset 10 --execute");
    json(&cluster, "tier sync");
    cluster.stop(1);
    produce_old(&cluster, "results", 0, 10..40);
    for command in [
        "group reset-offsets old --topic t --to-offset 40 --execute",
        "group reset-offsets new --topic t --to-offset 40 --execute",
        "group config set workers share.auto.offset.reset=earliest",
        "consume t --share workers --max 20",
        "group config set workers share.auto.offset.reset=latest",
        "tier sync",
    ] {
        until_ok(&cluster, 2, command);
    }
    lose_majority(&cluster);

    let warnings = recover(&cluster);
    [2, 3].into_iter().for_each(|node| cluster.start_node(node));
    ["t", "__consumer_offsets"].into_iter().for_each(|topic| wait_in_sync(&cluster, topic));
    assert_eq!(consume(&cluster, "t --group old"), Vec::from_iter(10..50));
    assert_eq!(consume(&cluster, "t --group new"), Vec::from_iter(0..50));
    assert_eq!(until_ok(&cluster, 1, "consume t --share workers --max 1").trim().parse(), Ok(0));
    assert!(warnings.contains("NOT ADOPTED") && warnings.contains("new, old, workers"));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_recovery_with_the_new_binary_finalizes_the_upgrade_and_holds_deletions() {
    if !support::have(LAST_RELEASE, &["--version"]) {
        return;
    }
    let cluster = Cluster::reserve("back-level", 3);
    let (dir, port) = (cluster.dir.display().to_string(), cluster.port.to_string());
    support::run(LAST_RELEASE, &["dev", "--detach", "--dir", &dir, "--port", &port]).assert_ok("dev");
    cluster.create_topic("t", 1, 3, &[]);
    produce(&cluster, "t", 0..5);
    lose_majority(&cluster);
    cluster.kill(1);

    assert!(recover(&cluster).contains("FINALIZES AN UPGRADE, from feature level 5 to 6"));
    assert_eq!(json(&cluster, "cluster upgrade status")["level"], 6);
    assert_eq!(json(&cluster, "cluster hold status")["topics"][0]["name"], "t");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_mirror_that_was_promoted_meanwhile_takes_writes_and_secrets_need_their_key() {
    let ((_bucket, store), source) = (bucket(), Cluster::start("back-source", 1, &[]));
    source.create_topic("t", 1, 1, &[]);
    produce(&source, "t", 0..10);
    let cluster = start("back-promoted", 3, &store, &[]);
    until_ok(
        &cluster,
        1,
        &format!("mirror create old --source {} --topics t --replication-factor 3", source.bootstrap()),
    );
    wait_for("the copy is complete", DEADLINE, || (count(&cluster, "t") == 10).then_some(()));
    wait_in_sync(&cluster, "t");
    json(&cluster, "tier sync");
    cluster.stop(1);
    for command in ["mirror failover old --yes", "user create alice --generate", "tier sync"] {
        until_ok(&cluster, 2, command);
    }
    produce(&source, "t", 100..110);
    lose_majority(&cluster);

    let warnings = recover(&cluster);
    [2, 3].into_iter().for_each(|node| cluster.start_node(node));
    wait_in_sync(&cluster, "t");
    produce(&cluster, "t", 10..20);
    assert_eq!(consume(&cluster, "t --from-beginning"), Vec::from_iter(0..20));
    assert!(warnings.contains("mirrors were promoted") && warnings.contains("secret configs cannot be adopted"));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_restore_keeps_expired_records_and_newer_checkpoints_until_the_hold_ends() {
    let (_bucket, store) = bucket();
    let rarely = ["log.retention.check.interval.ms=3600000", "highwater.tier.checkpoint.retention.ms=3600000"];
    let lost = start("back-lost", 1, &store, &rarely);
    lost.create_topic("aged", 1, 1, &TIERED);
    json(&lost, "tier sync");
    produce_old(&lost, "aged", 0, 0..100);
    let checkpoint = json(&lost, "tier sync")["checkpoint"].clone();
    lost.create_topic("later", 1, 1, &TIERED);
    json(&lost, "tier sync");
    produce_old(&lost, "later", 0, 0..30);
    json(&lost, "tier sync");
    assert_eq!([count(&lost, "aged"), count(&lost, "later")], [100, 30]);
    drop(lost);

    let cluster = start("back-restored", 1, &store, &[]);
    let restored = json(&cluster, &format!("cluster restore --yes --checkpoint {checkpoint}"));
    let own = json(&cluster, "tier sync")["checkpoint"].clone();
    wait_for_retention(&cluster, "canary");
    assert_eq!(count(&cluster, "aged"), 100);
    assert_eq!(restored["holds_deletions"], true);
    wait_for("newer checkpoints expire during the hold", DEADLINE, || {
        let refusal = cli(&cluster, &format!("cluster restore --dry-run --checkpoint {own}")).stderr();
        refusal.contains("is not kept").then_some(())
    });
    let report = json(&cluster, "cluster hold status");
    assert_eq!(
        [&report["topics"][0]["expired_records"], &report["topics_with_garbage"]],
        [&json!(100), &json!(["later"])]
    );

    assert_eq!(json(&cluster, "cluster restore --yes --topic later")["holds_deletions"], true);
    wait_for_retention(&cluster, "second-canary");
    assert_eq!(count(&cluster, "later"), 30);
    json(&cluster, "topic config set later retention.ms=-1");
    assert_eq!(json(&cluster, "cluster hold release --yes")["topics"][1]["expired_records"], 0);
    wait_until_count(&cluster, "aged", |count| count == 0);
    wait_for_garbage_collection(&cluster);
    assert_eq!(count(&cluster, "later"), 30);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn an_untiered_topic_that_has_all_results_keeps_no_offsets_from_being_adopted() {
    let (_bucket, store) = bucket();
    let cluster = start("back-idle", 3, &store, &["offsets.topic.num.partitions=1", NO_DELAY]);
    cluster.create_topic("t", 1, 3, &TIERED);
    cluster.create_topic("idle", 1, 3, &[]);
    cluster.create_topic("empty", 1, 3, &[]);
    ["t", "idle"].into_iter().for_each(|topic| produce(&cluster, topic, 0..50));
    until_ok(&cluster, 1, "group reset-offsets old --topic t --to-offset 10 --execute");
    json(&cluster, "tier sync");
    cluster.stop(1);
    for group in ["old", "new"] {
        until_ok(&cluster, 2, &format!("group reset-offsets {group} --topic t --to-offset 40 --execute"));
    }
    until_ok(&cluster, 2, "tier sync");
    lose_majority(&cluster);

    recover(&cluster);
    [2, 3].into_iter().for_each(|node| cluster.start_node(node));
    ["t", "__consumer_offsets"].into_iter().for_each(|topic| wait_in_sync(&cluster, topic));
    for group in ["old", "new"] {
        assert_eq!(consume(&cluster, &format!("t --group {group}")), Vec::from_iter(40..50), "{group}");
    }
    assert_eq!(consume(&cluster, "idle --group new"), Vec::from_iter(0..50), "the group does not look new");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_survivor_that_missed_a_reversal_is_no_second_writable_site() {
    let ((_bucket, store), west) = (bucket(), Cluster::start("back-west", 1, &[]));
    let east = start("back-east", 3, &store, &[]);
    for topic in ["t", "tail"] {
        east.create_topic(topic, 1, 3, &[]);
        produce(&east, topic, 0..10);
    }
    until_ok(&west, 1, &format!("mirror create l --source {} --topics t.*", east.bootstrap()));
    wait_for("the copy is complete", DEADLINE, || (count(&west, "t") + count(&west, "tail") == 20).then_some(()));
    until_ok(&west, 1, "mirror failover l --yes");
    produce(&east, "tail", 100..105);
    json(&east, "tier sync");
    east.stop(1);
    let reverse = format!("mirror reverse l --source {} --topics t.* --cut-tail", west.bootstrap());
    until_ok(&east, 2, &reverse);
    ["t", "tail"].into_iter().for_each(|topic| produce(&west, topic, 10..20));
    until_ok(&east, 2, "tier sync");
    lose_majority(&east);

    let warnings = recover(&east);
    [2, 3].into_iter().for_each(|node| east.start_node(node));
    ["t", "tail"].into_iter().for_each(|topic| wait_in_sync(&east, topic));
    let write = format!("echo 7 | {} produce t --bootstrap {}", support::HIGHWATER, east.bootstrap());
    let written = support::run("sh", &["-c", &write]);
    assert!(!written.ok() && written.stderr().contains("mirror"), "both sites take writes: {}", written.stderr());
    assert!(warnings.contains("topics became mirrors"));
    wait_for("the tail stops its partition", DEADLINE, || {
        cli(&east, "mirror status l -o json").stdout().contains("never copied").then_some(())
    });
    assert_eq!(count(&east, "tail"), 15);
    until_ok(&east, 1, &reverse);
    for topic in ["t", "tail"] {
        wait_for("the link copies", DEADLINE, || (count(&east, topic) == 20).then_some(()));
        assert_eq!(consume(&east, &format!("{topic} --from-beginning")), Vec::from_iter(0..20));
    }
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn the_hold_outlasts_a_full_disk_and_the_retention_of_offsets() {
    let (_bucket, store) = bucket();
    let lost = start("back-full-lost", 1, &store, &["log.retention.check.interval.ms=3600000"]);
    lost.create_topic("aged", 1, 1, &TIERED);
    json(&lost, "tier sync");
    produce_old(&lost, "aged", 0, 0..100);
    until_ok(&lost, 1, "group reset-offsets idle --topic aged --to-offset 40 --execute");
    json(&lost, "tier sync");
    drop(lost);

    let expiry = ["offsets.retention.minutes=1", "offsets.retention.check.interval.ms=100"];
    let cluster = start("back-full", 1, &store, &expiry);
    json(&cluster, "cluster restore --yes");
    // A reserve above the disk's size leaves no room for records.
    let reserve =
        |bytes: i64| until_ok(&cluster, 1, &format!("broker config set 1 highwater.disk.reserve.bytes={bytes}"));
    reserve(1 << 60);
    wait_for("the offset is beyond its retention", DEADLINE, || {
        (json(&cluster, "cluster hold status")["expired_groups"] == json!(["idle"])).then_some(())
    });
    assert_eq!(count(&cluster, "aged"), 100);
    json(&cluster, "cluster hold release --topic aged --yes");
    wait_until_count(&cluster, "aged", |count| count == 0);

    reserve(-1);
    wait_for_retention(&cluster, "canary");
    let has_offset = || cli(&cluster, "group describe idle").stdout().contains("aged");
    assert!(has_offset());
    assert_eq!(json(&cluster, "cluster hold release --yes")["expired_offsets"], 1);
    wait_for("the offset expires", DEADLINE, || (!has_offset()).then_some(()));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn tiering_ends_once_the_replica_of_a_dead_broker_is_moved_away() {
    let (_bucket, store) = bucket();
    let cluster = start("back-removed", 3, &store, &[]);
    cluster.create_topic("t", 1, 3, &["remote.storage.enable=true"]);
    produce(&cluster, "t", 0..100);
    json(&cluster, "tier sync");
    cluster.stop(3);
    json(&cluster, "topic config set t remote.storage.enable=false remote.log.delete.on.disable=true");
    assert!(cli(&cluster, "doctor -o json").stdout().contains("move their replicas away"));
    cli(&cluster, "topic reassign t -r 1,2").assert_ok("topic reassign");
    cli(&cluster, "tier disable t").assert_ok("tier disable");
    assert_eq!(consume(&cluster, "t --from-beginning"), Vec::from_iter(0..100));
}
