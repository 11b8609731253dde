//! Records of which one disk has the last copy, when the tiering ends, a replica moves, or the history forks.

use super::disable::{committed, write_transactions};
use super::files::{objects, partition_directory, url};
use super::repair::{KEPT, failing_json, flip_a_bit, move_with_kafka, offsets, remove_all, upload};
use super::support::*;
use crate::released::rollback::LAST_RELEASE;
use crate::support::{Cluster, LONG_SESSION_MS, have, leaders, run, wait_for};
use rdkafka::admin::{AdminClient, AdminOptions, AlterConfig, ResourceSpecifier};
use rdkafka::config::ClientConfig;
use std::fs;
use std::path::{Path, PathBuf};

/// Creates topic t on node 2, and returns its directory in the bucket. Node 1 takes the commands.
fn create_on_node_2(cluster: &Cluster, bucket: &Path) -> PathBuf {
    cluster.create_topic("t", 1, 1, &[&KEPT[..], &["min.insync.replicas=1"]].concat());
    reassign(cluster, "2");
    bucket.join(partition_directory(cluster, "t"))
}

fn reassign(cluster: &Cluster, replicas: &str) {
    cli(cluster, &format!("topic reassign t -r {replicas}")).assert_ok("topic reassign");
}

fn wait_for_leader(cluster: &Cluster, leader: i32, in_sync: usize) {
    wait_for(&format!("node {leader} leads {in_sync} replicas"), DEADLINE, || {
        (leaders::partitions(cluster, "t")?[0] == (leader, in_sync)).then_some(())
    });
}

fn end_tiering_with_kafka(cluster: &Cluster) {
    let admin: AdminClient<_> = ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).create().unwrap();
    let configs = AlterConfig::new(ResourceSpecifier::Topic("t"))
        .set("min.insync.replicas", "1")
        .set("remote.storage.enable", "false")
        .set("remote.log.delete.on.disable", "true");
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let results = runtime.block_on(admin.alter_configs([&configs], &AdminOptions::new())).unwrap();
    assert!(results[0].is_ok(), "{results:?}");
}

fn doctor_says(cluster: &Cluster, words: &str) -> bool {
    cli(cluster, "doctor -o json").stdout().contains(words)
}

#[test]
fn a_replica_that_began_at_the_tiered_end_leads_with_all_records_after_the_end_of_tiering() {
    let bucket = tempfile::tempdir().unwrap();
    let cluster = start("tier-end-failover", 3, &[url(bucket.path())], &[]);
    let partition = create_on_node_2(&cluster, bucket.path());
    upload(&cluster, "t", 0..40);
    reassign(&cluster, "2,1,3");
    cluster.stop(3);
    end_tiering_with_kafka(&cluster);
    let has_warned = doctor_says(&cluster, "may lack the oldest records");
    cluster.start_node(3);
    wait_for_leader(&cluster, 2, 3);
    cluster.kill(2);
    wait_for_leader(&cluster, 1, 2);
    assert_eq!(consume(&cluster, "t --from-beginning"), Vec::from_iter(0..40));
    assert!(has_warned);

    cluster.start_node(2);
    wait_for("the bucket is empty", DEADLINE, || objects(&partition, "segment").is_empty().then_some(()));
    assert!(!doctor_says(&cluster, "the oldest records"));
    reassign(&cluster, "3");
    assert_eq!(consume(&cluster, "t --from-beginning"), Vec::from_iter(0..40));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn without_the_bucket_the_leader_and_its_followers_copy_the_oldest_records_from_a_disk() {
    let bucket = tempfile::tempdir().unwrap();
    let cluster = start("tier-end-lost", 3, &[url(bucket.path())], &[]);
    let partition = create_on_node_2(&cluster, bucket.path());
    write_transactions(&cluster, "t");
    json(&cluster, "tier sync");
    reassign(&cluster, "1,2,3");
    cluster.stop(2);
    cluster.start_node(2);
    wait_for_leader(&cluster, 1, 3);
    remove_all(&partition, "segment");
    end_tiering_with_kafka(&cluster);
    wait_for("the bucket is given up", DEADLINE, || objects(&partition, "manifest").is_empty().then_some(()));
    reassign(&cluster, "3");
    assert_eq!(committed(&cluster, "t"), Vec::from_iter((0..100).chain(200..300)));
}

#[test]
fn the_end_of_tiering_frees_a_move_that_waits_for_a_lost_bucket() {
    let bucket = tempfile::tempdir().unwrap();
    let cluster = start("tier-end-move", 3, &[url(bucket.path())], &[]);
    let partition = create_on_node_2(&cluster, bucket.path());
    upload(&cluster, "t", 0..40);
    reassign(&cluster, "2,3");
    remove_all(&partition, "segment");
    move_with_kafka(&cluster, 3);
    wait_for_end_of_check(&cluster);
    end_tiering_with_kafka(&cluster);
    wait_for_leader(&cluster, 3, 1);
    assert_eq!(consume(&cluster, "t --from-beginning"), Vec::from_iter(0..40));
}

#[test]
fn the_tiering_ends_although_a_follower_waits_for_a_lost_bucket() {
    let bucket = tempfile::tempdir().unwrap();
    let cluster = start("tier-end-stranded", 3, &[url(bucket.path())], &[]);
    let partition = create_on_node_2(&cluster, bucket.path());
    upload(&cluster, "t", 0..20);
    reassign(&cluster, "1");
    upload(&cluster, "t", 20..40);
    remove_all(&partition, "segment");
    move_with_kafka(&cluster, 3);
    end_tiering_with_kafka(&cluster);
    wait_for_leader(&cluster, 3, 1);
    assert_eq!(consume(&cluster, "t --from-beginning"), Vec::from_iter(20..40));
}

#[test]
fn a_restore_keeps_the_records_of_a_topic_whose_tiering_was_ending() {
    let bucket = tempfile::tempdir().unwrap();
    let old = start("tier-end-restore", 3, &[url(bucket.path())], &[]);
    create_on_node_2(&old, bucket.path());
    old.create_topic("other", 1, 3, &KEPT);
    upload(&old, "t", 0..40);
    reassign(&old, "2,3");
    old.stop(3);
    end_tiering_with_kafka(&old);
    json(&old, "tier sync");
    old.kill(1);
    old.kill(2);

    let new = start("tier-end-restored", 3, &[url(bucket.path())], &[]);
    json(&new, "cluster restore --yes");
    cli(&new, "tier disable t").assert_ok("tier disable");
    assert_eq!(consume(&new, "t --from-beginning"), Vec::from_iter(0..40));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_move_in_a_deposed_cluster_names_its_way_out() {
    let bucket = tempfile::tempdir().unwrap();
    let old = start("tier-move-deposed", 3, &[url(bucket.path())], &[]);
    create_on_node_2(&old, bucket.path());
    upload(&old, "t", 0..40);
    reassign(&old, "2,3");
    let new = start("tier-move-owner", 1, &[url(bucket.path())], &[]);
    json(&new, "cluster restore --yes --max-replicas 1");
    wait_for_state(&old, "deposed", "");
    move_with_kafka(&old, 3);
    let status = cli(&old, "topic reassign t --status");
    let status = status.stdout() + &status.stderr();
    assert!(status.contains("highwater tier disable t"), "{status}");
    cli(&old, "tier disable t").assert_ok("tier disable");
    wait_for_leader(&old, 3, 1);
    assert_eq!(consume(&old, "t --from-beginning"), Vec::from_iter(0..40));
}

/// Waits until the move of topic t has completed, or is held up.
fn wait_for_end_of_check(cluster: &Cluster) {
    wait_for("the bucket is checked", DEADLINE, || {
        let replicas = &json(cluster, "topic describe t")["partitions"][0]["replicas"];
        (replicas.as_array()?.len() == 1 || doctor_says(cluster, "the move waits")).then_some(())
    });
}

#[test]
fn no_move_drops_records_whose_damage_in_the_bucket_nobody_has_noticed() {
    let bucket = tempfile::tempdir().unwrap();
    let cluster = start("tier-unnoticed", 3, &[url(bucket.path())], &[]);
    create_on_node_2(&cluster, bucket.path());
    upload(&cluster, "t", 0..40);
    flip_a_bit(&cluster, bucket.path());
    move_with_kafka(&cluster, 3);
    wait_for_end_of_check(&cluster);
    // The next leader has never seen the disk that leaves.
    wait_for("the new replica is in sync", DEADLINE, || {
        matches!(leaders::partitions(&cluster, "t")?[0], (3, 1) | (_, 2)).then_some(())
    });
    cluster.kill(2);
    wait_for_leader(&cluster, 3, 1);
    wait_for_end_of_check(&cluster);
    cluster.start_node(2);
    assert_eq!(json(&cluster, "topic describe t")["partitions"][0]["replicas"], serde_json::json!([3, 2]));
    wait_for_leader(&cluster, 3, 2);
    assert_eq!(json(&cluster, "tier repair --deep t")["repairs"], 1);
    wait_for_leader(&cluster, 3, 1);
    assert_eq!(consume(&cluster, "t --from-beginning"), Vec::from_iter(0..40));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_follower_reads_the_records_in_the_bucket_that_its_leader_never_had() {
    let bucket = tempfile::tempdir().unwrap();
    let cluster = start("tier-short-leader", 3, &[url(bucket.path())], &[]);
    create_on_node_2(&cluster, bucket.path());
    upload(&cluster, "t", 0..60);
    reassign(&cluster, "1,2");
    cluster.stop(2);
    cluster.start_node(2);
    wait_for_leader(&cluster, 1, 2);
    flip_a_bit(&cluster, bucket.path());
    json(&cluster, "topic config set t local.retention.ms=1");
    wait_for("the follower has looked at the bucket", DEADLINE, || {
        let data = cluster.node_dir(2).join("data");
        let first = run("find", &[data.to_str().unwrap(), "-size", "+0", "-path", "*/t-0*/00000000000000000000.log"]);
        (first.stdout().is_empty() || cluster.log(2).contains("the disk keeps the records")).then_some(())
    });
    assert_eq!(json(&cluster, "tier repair --deep t")["repairs"], 1);
    assert!(cluster.log(2).contains("the disk keeps the records"));
    assert_eq!(consume(&cluster, "t --from-beginning"), Vec::from_iter(0..60));
}

#[test]
fn a_repair_undoes_the_compaction_whose_result_is_lost() {
    let bucket = tempfile::tempdir().unwrap();
    let settings = ["log.cleaner.backoff.ms=50", "highwater.tier.checkpoint.retention.ms=3600000"];
    let cluster = start("tier-inputs", 1, &[url(bucket.path())], &settings);
    cluster.create_topic("t", 1, 1, &KEPT);
    let partition = bucket.path().join(partition_directory(&cluster, "t"));
    upload(&cluster, "t", 0..40);
    upload(&cluster, "t", 10..30);
    let inputs = objects(&partition, "segment");
    json(&cluster, "topic config set t cleanup.policy=compact min.cleanable.dirty.ratio=0 local.retention.ms=1");
    let is_compacted = || consume(&cluster, "t --from-beginning").into_iter().eq(0..40).then_some(());
    wait_for("the bucket is compacted", DEADLINE, is_compacted);
    wait_for("the disk is empty", DEADLINE, || (first_partition(&cluster, "t", "local_bytes") == 0).then_some(()));
    let results = objects(&partition, "segment").into_iter().filter(|path| !inputs.contains(path));
    results.for_each(|path| fs::remove_file(path).unwrap());
    assert!(!offsets(&json(&cluster, "tier repair")["relisted"]).is_empty());
    wait_for("the bucket is compacted again", DEADLINE, is_compacted);
    json(&cluster, "tier verify --deep");
}

#[test]
fn a_repair_knows_the_records_that_a_restore_has_left_behind_without_its_checkpoint() {
    let bucket = tempfile::tempdir().unwrap();
    let (location, kept) = ([url(bucket.path())], ["highwater.tier.checkpoint.retention.ms=3600000"]);
    let old = start("tier-skipped", 1, &location, &kept);
    old.create_topic("t", 1, 1, &["remote.storage.enable=true", "local.retention.ms=1"]);
    let partition = bucket.path().join(partition_directory(&old, "t"));
    upload(&old, "t", 0..20);
    let checkpoint = json(&old, "tier sync")["checkpoint"].clone();
    upload(&old, "t", 900..920);
    old.kill(1);
    let old_segments =
        Vec::from_iter(objects(&partition, "segment").into_iter().map(|it| (fs::read(&it).unwrap(), it)));

    let new = start("tier-skipped-new", 1, &location, &kept);
    json(&new, &format!("cluster restore --yes --checkpoint {checkpoint}"));
    let inherited = Vec::from_iter(fs::read_dir(bucket.path().join("checkpoints")).unwrap().flatten());
    upload(&new, "t", 20..40);
    wait_for("the disk is empty", DEADLINE, || (first_partition(&new, "t", "local_start") == 40).then_some(()));
    remove_all(&partition, "manifest");
    remove_all(&partition, "segment");
    inherited.iter().for_each(|file| drop(fs::remove_file(file.path())));
    old_segments.into_iter().for_each(|(bytes, path)| fs::write(path, bytes).unwrap());
    assert_eq!(offsets(&failing_json(&new, "tier repair")["lost"]), Vec::from_iter(Some(20..40)));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn replicas_become_whole_and_moves_wait_before_the_upgrade_is_finalized() {
    if !have(LAST_RELEASE, &["--version"]) {
        return;
    }
    let (bucket, cluster) = (tempfile::tempdir().unwrap(), Cluster::reserve("tier-level-five", 3));
    let (port, dir, location) = (cluster.port.to_string(), cluster.dir.to_str().unwrap(), url(bucket.path()));
    let session = format!("broker.session.timeout.ms={LONG_SESSION_MS}");
    let mut arguments = vec!["dev", "--detach", "--port", &port, "--dir", dir, "--set", &location, "--set", &session];
    arguments.extend(SHORT_INTERVALS.into_iter().flat_map(|setting| ["--set", setting]));
    run(LAST_RELEASE, &arguments).assert_ok("the release's dev");
    run(LAST_RELEASE, &["dev", "stop", "--dir", dir]).assert_ok("dev stop");
    cluster.dev(&["--detach"]).assert_ok("dev");
    create_on_node_2(&cluster, bucket.path());
    upload(&cluster, "t", 0..40);
    flip_a_bit(&cluster, bucket.path());
    move_with_kafka(&cluster, 3);
    wait_for_end_of_check(&cluster);
    assert_eq!(leaders::partitions(&cluster, "t").unwrap()[0], (2, 1));

    reassign(&cluster, "2,3");
    end_tiering_with_kafka(&cluster);
    wait_for("the follower is whole", DEADLINE, || cluster.log(3).contains("copied the oldest records").then_some(()));
    reassign(&cluster, "3");
    assert_eq!(consume(&cluster, "t --from-beginning"), Vec::from_iter(0..40));
}
