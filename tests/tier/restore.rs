//! Clusters that are restored from the bucket of a lost one.

use super::proxy::Fault;
use super::s3::S3Server;
use super::support::*;
use crate::support::{Cluster, wait_for};
use serde_json::{Value, json};

const KEY: &str = "highwater.tier.encryption.key=the key of this test";

/// Returns the metadata that a restore must bring back.
fn metadata(cluster: &Cluster) -> Vec<Value> {
    let topic = |name: &str| {
        let topic = json(cluster, &format!("topic describe {name}"));
        json!([topic["id"], topic["configs"], topic["partitions"].as_array().map(Vec::len)])
    };
    let lists = ["user list", "acl list", "quota list", "broker config list default"].map(|list| json(cluster, list));
    [topic("orders"), topic("scratch")].into_iter().chain(lists).collect()
}

#[test]
fn a_restore_after_a_sync_loses_nothing_and_only_the_last_restored_cluster_writes() {
    let Some(s3) = S3Server::start() else { return };
    // Only the sync uploads and writes checkpoints here.
    let rarely = ["highwater.tier.upload.interval.ms=3600000", "highwater.tier.checkpoint.interval.ms=3600000", KEY];
    let lost = start("tier-lost", 3, &s3.settings(), &rarely);
    lost.create_topic("orders", 3, 3, &TIERED);
    lost.create_topic("scratch", 1, 1, &["retention.ms=5000000"]);
    produce(&lost, "orders", 0..300);
    produce(&lost, "scratch", 0..10);
    for command in [
        "user create alice --generate",
        "acl add alice may read topic orders",
        "quota set --user alice producer_byte_rate=1000000",
        "broker config set default log.retention.ms=86400000",
        "group reset-offsets billing --topic orders --topic scratch --to-latest --execute",
    ] {
        cli(&lost, command).assert_ok(command);
    }
    produce(&lost, "orders", 300..310);
    let saved = metadata(&lost);
    assert!(json(&lost, "tier sync")["warnings"][0].as_str().unwrap().contains("untiered topic scratch"));
    (1..=3).for_each(|node| lost.kill(node));

    let audit = tempfile::NamedTempFile::new().unwrap();
    let audited = format!("highwater.admin.audit.file={}", audit.path().display());
    let first = start("tier-first", 1, &s3.settings(), &[KEY, &audited]);
    wait_for_state(&first, "foreign", "highwater cluster restore");
    assert_eq!(metric(&first, "highwater_tier_blocked"), 1.0);
    assert_refused(&first, "topic create t --config remote.storage.enable=true", "the bucket belongs to cluster");
    assert_refused(&first, "tier claim --yes", "never owned a bucket");
    assert_refused(&first, "cluster restore --yes", "--max-replicas");
    assert_refused(&first, "cluster restore --max-replicas 1", "confirm with --yes");
    assert!(cli(&first, "cluster restore --dry-run").stdout().contains(" ago"));
    s3.proxy.set(Some(Fault::Full));
    assert_refused(&first, "cluster restore --max-replicas 1 --yes", "run the command again");
    wait_for_state(&first, "restoring", "");
    s3.proxy.set(None);
    let restored = json(&first, "cluster restore --max-replicas 1 --yes");
    assert_eq!(
        ["restored", "topics", "users", "groups"].map(|key| &restored[key]),
        [&json!(true), &json!(2), &json!(1), &json!(1)]
    );
    wait_for("the audit log has the failed restore and the good one", DEADLINE, || {
        let log = std::fs::read_to_string(audit.path()).unwrap();
        let mut restores = log.lines().filter(|line| line.contains("Tier/Restore\""));
        let has_failure = restores.any(|line| line.contains("FailedPrecondition") && line.contains("bucket is full"));
        (has_failure && restores.any(|line| line.contains(r#""result":"Ok""#))).then_some(())
    });
    assert_eq!(metadata(&first), saved);
    assert!(json(&first, "topic describe orders")["partitions"][0]["leader_epoch"].as_i64() >= Some(10_000));
    assert_eq!(consume(&first, "orders --from-beginning"), Vec::from_iter(0..310));
    assert_eq!(consume(&first, "orders --group billing --from-beginning"), Vec::from_iter(300..310));
    produce(&first, "scratch", 10..30);
    assert_eq!(consume(&first, "scratch --group billing"), Vec::from_iter(10..30), "the offset was capped at 0");
    produce(&first, "orders", 310..400);
    json(&first, "tier sync");
    assert_refused(&first, "cluster restore --yes", "has used a bucket before");

    let second = start("tier-second", 1, &s3.settings(), &["highwater.tier.encryption.key=another key than before"]);
    assert_refused(&second, "cluster restore --yes", "is not the key");
    let told = cli(&second, "cluster restore --dry-run").stdout();
    assert!(told.contains("again, because this cluster lacks the old highwater.tier.encryption.key"), "{told}");
    assert_eq!(json(&second, "cluster restore --yes --without-secrets")["users"], 0);
    only_the_owner_writes(&first, &second);
}

fn only_the_owner_writes(former: &Cluster, owner: &Cluster) {
    wait_for_state(former, "deposed", "has taken over the bucket");
    assert_eq!(metric(former, "highwater_tier_blocked"), 1.0);
    let changes = || {
        ["put", "delete"].map(|kind| metric(former, &format!("highwater_tier_requests_total{{operation=\"{kind}\"}}")))
    };
    let changes_before = changes();
    produce(former, "orders", 1_000..1_100);
    assert_refused(former, "tier sync", "has taken over the bucket");
    produce(owner, "orders", 400..500);
    json(owner, "tier sync");
    json(owner, "cluster hold release --yes");
    wait_for("the owner deletes its garbage", DEADLINE, || {
        (json(owner, "tier verify")["unreferenced_objects"] == 0).then_some(())
    });
    assert_eq!(consume(owner, "orders --from-beginning"), Vec::from_iter(0..500));
    assert_eq!(changes(), changes_before);
}

#[test]
fn an_older_checkpoint_brings_a_deleted_topic_back_and_the_first_cluster_reclaims_its_bucket() {
    let directory = tempfile::tempdir().unwrap();
    let location = [format!("highwater.tier.url={}", directory.path().display())];
    let long_retention = ["highwater.tier.checkpoint.retention.ms=3600000"];
    let live = start("tier-live", 1, &location, &long_retention);
    live.create_topic("t", 1, 1, &TIERED);
    produce(&live, "t", 0..100);
    live.create_topic("deleted", 1, 1, &TIERED);
    produce(&live, "deleted", 0..100);
    let before_deletion = json(&live, "tier sync")["checkpoint"].clone();
    json(&live, "topic delete deleted");
    json(&live, "tier sync");
    let trial = start("tier-trial", 1, &location, &long_retention);
    assert_refused(&trial, "cluster restore --yes --checkpoint 9999", "is not kept");
    json(&trial, &format!("cluster restore --yes --checkpoint {before_deletion}"));
    assert_eq!(consume(&trial, "deleted --from-beginning"), Vec::from_iter(0..100));
    wait_for_state(&live, "deposed", "highwater tier claim");
    produce(&live, "t", 100..200);
    drop(trial);
    json(&live, "tier claim --yes");
    json(&live, "tier sync");
    assert_eq!(first_partition(&live, "t", "tiered_end"), 200);
    assert_eq!(json(&live, "tier verify --deep")["problems"], json!([]));
}
