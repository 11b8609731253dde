//! Clusters and nodes that start on a copy: of their data directories, or of the bucket.

use super::files::{copy, objects, partition_directory, url};
use super::support::*;
use crate::support::process::Process;
use crate::support::{Cluster, HIGHWATER, leaders, wait_for};
use std::fs;
use std::path::Path;
use std::process::Command;

fn stop(cluster: &Cluster) {
    cluster.dev(&["stop"]).assert_ok("dev stop");
}

fn start_with(cluster: &Cluster, bucket: &Path) {
    cluster.dev(&["--detach", "--set", &url(bucket)]).assert_ok("dev");
}

/// Starts a stopped node with a URL of its own.
fn serve(cluster: &Cluster, node: u16, bucket: &Path) -> Process {
    let mut command = Command::new(HIGHWATER);
    command.args(["serve", "--config"]).arg(cluster.node_dir(node).join("highwater.toml"));
    command.args(["--set", &url(bucket)]);
    Process::start("node", command, cluster.node_dir(node).join("log"))
}

fn wait_until_ready(cluster: &Cluster, node: u16) {
    wait_for("the node is ready", DEADLINE, || cluster.cli(node, &["cluster", "ready"]).ok().then_some(()));
}

#[test]
fn a_cluster_on_old_data_directories_cannot_claim_the_bucket_by_mistake() {
    let directory = tempfile::tempdir().unwrap();
    let (bucket, backup) = (directory.path().join("bucket"), directory.path().join("backup"));
    let cluster = start("tier-stale", 1, &[url(&bucket)], &[]);
    cluster.create_topic("t", 1, 1, &TIERED);
    let (data, partition) = (cluster.node_dir(1).join("data"), bucket.join(partition_directory(&cluster, "t")));
    produce(&cluster, "t", 0..100);
    json(&cluster, "tier sync");
    stop(&cluster);
    copy(&data, &backup);
    let old_manifests = objects(&partition, "manifest");
    start_with(&cluster, &bucket);
    produce(&cluster, "t", 100..200);
    json(&cluster, "tier sync");
    wait_for("the old manifests are gone", DEADLINE, || old_manifests.iter().all(|path| !path.exists()).then_some(()));
    stop(&cluster);

    copy(&backup, &data);
    start_with(&cluster, &bucket);
    let status = wait_for_state(&cluster, "deposed", "");
    assert_refused(&cluster, "tier claim --yes", "the bucket is ahead");
    let advice = status["problem"].as_str().unwrap();
    assert!(advice.contains("highwater cluster restore") && !advice.contains("tier claim"), "{advice}");
    let shown = cli(&cluster, "tier claim --dry-run").stdout();
    let has_row = |offsets: &str, words: &str| shown.lines().any(|row| row.contains(offsets) && row.contains(words));
    assert!(has_row("0 to 99", "missing") && has_row("0 to 199", "deleted by the claim"), "{shown}");
    stop(&cluster);

    let restored = start("tier-stale-restored", 1, &[url(&bucket)], &[]);
    json(&restored, "cluster restore --yes");
    assert_eq!(consume(&restored, "t --from-beginning"), Vec::from_iter(0..200));
}

#[test]
fn a_cluster_moves_only_to_a_whole_copy_of_its_bucket() {
    let directory = tempfile::tempdir().unwrap();
    let [bucket, older, partial] = ["bucket", "older", "partial"].map(|name| directory.path().join(name));
    let cluster = start("tier-move", 1, &[url(&bucket)], &[]);
    cluster.create_topic("t", 1, 1, &TIERED);
    let partition = partition_directory(&cluster, "t");
    for (numbers, target) in [(0..100, &older), (100..200, &partial)] {
        produce(&cluster, "t", numbers);
        json(&cluster, "tier sync");
        wait_for("no garbage is left", DEADLINE, || {
            (json(&cluster, "tier verify")["unreferenced_objects"] == 0).then_some(())
        });
        stop(&cluster);
        copy(&bucket, target);
        start_with(&cluster, if target == &older { &bucket } else { &older });
    }
    let manifests = objects(&older.join(&partition), "manifest");
    produce(&cluster, "t", 200..300);
    wait_for_state(&cluster, "failing", "a copy of the bucket that is not up to date");
    assert_refused(&cluster, "tier sync --wait 500ms", "the backup is not complete");
    assert_refused(&cluster, "tier claim --yes", "the bucket lacks offsets 0 to 199 of t-0");
    assert_eq!(objects(&older.join(&partition), "manifest"), manifests);
    stop(&cluster);

    let left_out = objects(&partial.join(&partition), "segment").remove(0);
    fs::remove_file(&left_out).unwrap();
    start_with(&cluster, &partial);
    wait_for_state(&cluster, "failing", "an incomplete copy");
    assert_refused(&cluster, "tier claim --yes", "the bucket lacks offsets 0 to ");
    assert!(first_partition(&cluster, "t", "local_start") <= 200);
    fs::copy(bucket.join(left_out.strip_prefix(&partial).unwrap()), &left_out).unwrap();
    json(&cluster, "tier sync");
    wait_for_state(&cluster, "owner", "");
    json(&cluster, "tier verify --deep");
    assert_eq!(consume(&cluster, "t --from-beginning"), Vec::from_iter(0..300));
}

#[test]
fn a_node_with_the_url_of_a_copy_uploads_and_drops_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let (bucket, other) = (directory.path().join("bucket"), directory.path().join("other"));
    let cluster = start("tier-one-copy", 3, &[url(&bucket)], &["highwater.tier.checkpoint.retention.ms=3600000"]);
    cluster.create_topic("t", 3, 1, &TIERED);
    json(&cluster, "tier sync");
    cluster.kill(3);
    wait_for("the bucket is copied", DEADLINE, || {
        let _ = fs::remove_dir_all(&other);
        Command::new("cp").arg("-a").args([&bucket, &other]).status().ok()?.success().then_some(())
    });
    wait_for("the other nodes have a controller", DEADLINE, || {
        cli(&cluster, "topic create probe --replication-factor 1").ok().then_some(())
    });
    let mut node = serve(&cluster, 3, &other);
    wait_until_ready(&cluster, 3);
    cluster.wait_served("t");
    assert!(leaders::partitions(&cluster, "t").unwrap().iter().any(|(leader, _)| *leader == 3));

    produce(&cluster, "t", 0..300);
    assert_refused(&cluster, "tier sync --wait 3s", "the backup is not complete");
    wait_for_state(&cluster, "failing", "a copy of the bucket");
    assert!(!other.join("topics").exists());
    let claimed = cluster.cli(3, &["tier", "claim", "--yes", "--accept-loss"]);
    assert!(!claimed.ok() && claimed.stderr().contains("works with another bucket"), "{}", claimed.stderr());

    node.kill();
    cluster.start_node(3);
    json(&cluster, "tier sync");
    json(&cluster, "tier verify --deep");
    assert_eq!(consume(&cluster, "t --from-beginning"), Vec::from_iter(0..300));
}

#[test]
fn a_controller_does_not_make_its_copy_the_bucket() {
    let directory = tempfile::tempdir().unwrap();
    let buckets = ["first", "second", "third"].map(|name| directory.path().join(name));
    let cluster = start("tier-three-stores", 3, &[url(&buckets[0])], &[]);
    cluster.create_topic("t", 1, 3, &TIERED);
    json(&cluster, "tier sync");
    stop(&cluster);
    // Any node may win the election, so each gets a bucket of its own.
    buckets[1..].iter().for_each(|other| copy(&buckets[0], other));
    let _nodes = [1, 2, 3].map(|node| serve(&cluster, node, &buckets[usize::from(node) - 1]));
    wait_until_ready(&cluster, 1);
    cluster.wait_served("t");
    produce(&cluster, "t", 0..100);
    assert_refused(&cluster, "tier sync --wait 2s", "the backup is not complete");
    wait_for_state(&cluster, "failing", "has another bucket");
    assert!(buckets.iter().all(|bucket| !bucket.join("topics").exists()));
}

#[test]
fn a_cluster_whose_bucket_is_gone_fills_an_empty_one_from_its_disks() {
    let directory = tempfile::tempdir().unwrap();
    let (bucket, empty) = (directory.path().join("bucket"), directory.path().join("empty"));
    let cluster = start("tier-gone", 1, &[url(&bucket)], &[]);
    cluster.create_topic("t", 1, 1, &["remote.storage.enable=true"]);
    produce(&cluster, "t", 0..50);
    json(&cluster, "tier sync");
    stop(&cluster);
    fs::create_dir(&empty).unwrap();
    start_with(&cluster, &empty);
    cluster.wait_served("t");

    assert_refused(&cluster, "tier claim --yes --accept-loss", "`highwater tier disable`");
    json(&cluster, "tier disable t");
    wait_for("the claim is accepted", DEADLINE, || cli(&cluster, "tier claim --yes").ok().then_some(()));
    json(&cluster, "topic config set t remote.storage.enable=true");
    json(&cluster, "tier sync");
    json(&cluster, "tier verify --deep");
    stop(&cluster);

    let restored = start("tier-gone-restored", 1, &[url(&empty)], &[]);
    json(&restored, "cluster restore --yes");
    assert_eq!(consume(&restored, "t --from-beginning"), Vec::from_iter(0..50));
}

/// The node's own probe is an hour away, and the topic drops local records as soon as they are uploaded.
#[test]
fn nothing_is_uploaded_into_the_directory_that_an_unmount_leaves() {
    let directory = tempfile::tempdir().unwrap();
    let [bucket, mounted] = ["bucket", "mounted"].map(|name| directory.path().join(name));
    let cluster = start("tier-unmounted", 1, &[url(&bucket)], &["highwater.tier.checkpoint.interval.ms=3600000"]);
    cluster.create_topic("t", 1, 1, &TIERED);
    produce(&cluster, "t", 0..50);
    json(&cluster, "tier sync");
    // A node also probes after each checkpoint, so the last step here is an upload without one.
    produce(&cluster, "t", 50..100);
    wait_for("the upload", DEADLINE, || (first_partition(&cluster, "t", "tiered_end") == 100).then_some(()));

    fs::rename(&bucket, &mounted).and_then(|()| fs::create_dir(&bucket)).unwrap();
    produce(&cluster, "t", 100..200);
    wait_for("the upload has failed or ended", DEADLINE, || {
        let has_failed = cli(&cluster, "tier status t").stdout().contains("lacks this cluster's probe object");
        (has_failed || first_partition(&cluster, "t", "tiered_end") > 100).then_some(())
    });
    assert!(!bucket.join("topics").exists());

    fs::rename(&mounted, &bucket).unwrap();
    wait_for("uploads go on", DEADLINE, || cli(&cluster, "tier sync").ok().then_some(()));
    json(&cluster, "tier verify --deep");
    assert_eq!(consume(&cluster, "t --from-beginning"), Vec::from_iter(0..200));
}
