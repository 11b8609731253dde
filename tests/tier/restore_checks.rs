//! The things that a restore checks and keeps: the configs in force, and the objects in the bucket.

use super::support::*;
use crate::support::{Cluster, wait_for};
use highwater::tier::backup::checkpoint::format::Checkpoint;
use rdkafka::config::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};

pub fn bucket_in(directory: &Path) -> [String; 1] {
    [format!("highwater.tier.url={}", directory.display())]
}

/// Returns the sorted files below a directory.
pub fn files_in(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut files: Vec<_> = paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect();
    files.sort();
    files
}

/// Returns the sorted objects of one kind, such as "manifest".
pub fn objects_of(bucket: &Path, topic: &Value, kind: &str) -> Vec<PathBuf> {
    let mut files = files_in(&bucket.join("topics").join(topic["id"].as_str().unwrap()));
    files.retain(|file| file.extension().is_some_and(|end| end == kind));
    files
}

fn produce_old_records(cluster: &Cluster, topic: &str) {
    let mut client = ClientConfig::new();
    let producer: BaseProducer = client.set("bootstrap.servers", cluster.bootstrap()).create().unwrap();
    for number in 0..100 {
        let value = number.to_string();
        producer.send(BaseRecord::to(topic).key(&value).payload(&value).timestamp(1_700_000_000_000)).unwrap();
    }
    producer.flush(DEADLINE).unwrap();
}

/// Copies a bucket, and changes its newest checkpoint.
fn changed_copy(bucket: &Path, change: impl FnOnce(&mut Checkpoint)) -> tempfile::TempDir {
    let copy = tempfile::tempdir().unwrap();
    for file in files_in(bucket) {
        let target = copy.path().join(file.strip_prefix(bucket).unwrap());
        fs::create_dir_all(target.parent().unwrap()).and_then(|()| fs::copy(&file, &target)).unwrap();
    }
    let mut checkpoints = files_in(&copy.path().join("checkpoints"));
    let newest = checkpoints.iter_mut().rfind(|file| !file.to_string_lossy().contains('#')).unwrap();
    let mut checkpoint = Checkpoint::decode(&fs::read(&*newest).unwrap()).unwrap();
    change(&mut checkpoint);
    fs::write(newest, checkpoint.encode().unwrap().concat()).unwrap();
    copy
}

/// Checks that the records of `topic` outlast a round of retention, which an expiring topic makes visible.
fn assert_kept(cluster: &Cluster, topic: &str) {
    json(cluster, "cluster hold release --yes");
    cluster.create_topic("canary", 1, 1, &[&TIERED[..], &["retention.ms=1"]].concat());
    produce(cluster, "canary", 0..50);
    wait_for("retention has run", DEADLINE, || (first_partition(cluster, "canary", "start") > 0).then_some(()));
    assert_eq!(consume(cluster, &format!("{topic} --from-beginning")), Vec::from_iter(0..100));
}

#[test]
fn a_restore_keeps_the_retention_of_the_old_nodes_files_and_names_what_expires() {
    let bucket = tempfile::tempdir().unwrap();
    let files = ["log.retention.ms=-1", "message.max.bytes=5000000", "offsets.retention.minutes=99999"];
    let lost = start("restore-files", 1, &bucket_in(bucket.path()), &files);
    lost.create_topic("history", 1, 1, &TIERED);
    produce_old_records(&lost, "history");
    cli(&lost, "acl add alice may read topic history").assert_ok("acl add");
    json(&lost, "tier sync");
    lost.kill(1);
    let of_release_0_4 = changed_copy(bucket.path(), |checkpoint| checkpoint.supplement = Default::default());
    let expired = changed_copy(bucket.path(), |checkpoint| {
        checkpoint.contents.topics[0].configs.insert("retention.ms".into(), "1000".into());
    });

    let new = start("restore-files-new", 1, &bucket_in(bucket.path()), &[]);
    let told = cli(&new, "cluster restore --yes").assert_ok("restore").stdout();
    assert_kept(&new, "history");
    for warning in ["max.message.bytes=5000000, retention.ms=-1", "offsets.retention.minutes=99999", "authorizer.class"]
    {
        assert!(told.contains(warning), "{told}");
    }
    assert!(!told.contains("running") && !told.contains("cannot tell"), "{told}");

    let new = start("restore-files-unknown", 1, &bucket_in(of_release_0_4.path()), &["log.retention.ms=60000"]);
    let told = cli(&new, "cluster restore --yes").assert_ok("restore").stdout();
    assert!(told.contains("To keep all records, retention.ms=-1 will be set on topic history"), "{told}");
    assert_kept(&new, "history");

    let new = start("restore-files-expired", 1, &bucket_in(expired.path()), &[]);
    let unconfirmed = cli(&new, "cluster restore");
    assert!(
        !unconfirmed.ok() && unconfirmed.stdout().contains("of topic history once the hold ends"),
        "{}",
        unconfirmed.stdout()
    );
    assert_eq!(json(&new, "cluster restore --yes --keep-expired")["expired_bytes"], 0);
    assert_kept(&new, "history");
}

#[test]
fn a_restore_names_missing_objects_before_it_changes_anything() {
    let bucket = tempfile::tempdir().unwrap();
    let location = bucket_in(bucket.path());
    let lost = start("restore-damage", 1, &location, &[]);
    let [no_manifest, no_segment, _] = ["a-no-manifest", "b-no-segment", "whole"].map(|name| {
        lost.create_topic(name, 1, 1, &TIERED);
        produce(&lost, name, 0..100);
        json(&lost, &format!("topic describe {name}"))
    });
    json(&lost, "tier sync");
    fs::remove_file(&objects_of(bucket.path(), &no_segment, "segment")[0]).unwrap();
    let synced = json(&lost, "tier sync")["warnings"].to_string();
    lost.kill(1);
    objects_of(bucket.path(), &no_manifest, "manifest").iter().try_for_each(fs::remove_file).unwrap();

    let (new, before) = (start("restore-damage-new", 1, &location, &[]), files_in(bucket.path()));
    assert_refused(&new, "cluster restore --yes", "--allow-damage");
    assert!(synced.contains("1 object of topic b-no-segment is missing"), "{synced}");
    let damage = json(&new, "cluster restore --dry-run")["damage"].clone();
    let named = |at: usize| json!([damage[at]["topic"], damage[at]["start"], damage[at]["problem"]]);
    assert_eq!([named(0), named(1)], ["a-no-manifest", "b-no-segment"].map(|name| json!([name, 0, "is missing"])));
    assert_eq!(damage[0]["end"], 100);
    assert_eq!(files_in(bucket.path()), before);
    assert_eq!(json(&new, "tier status")["state"], "foreign");

    let told = cli(&new, "cluster restore --yes --allow-damage").assert_ok("restore").stdout();
    assert!(told.contains("a-no-manifest-0: offsets 0 to 99") && !told.contains("clients may connect"), "{told}");
    json(&new, "tier repair a-no-manifest");
    for topic in ["whole", "a-no-manifest"] {
        assert_eq!(consume(&new, &format!("{topic} --from-beginning")), Vec::from_iter(0..100));
    }
}

#[test]
fn expired_records_are_named_and_kept_although_their_manifest_is_lost() {
    let bucket = tempfile::tempdir().unwrap();
    let lost = start("restore-unlisted", 1, &bucket_in(bucket.path()), &["log.retention.ms=-1"]);
    lost.create_topic("history", 1, 1, &TIERED);
    produce_old_records(&lost, "history");
    json(&lost, "tier sync");
    let topic = json(&lost, "topic describe history");
    lost.kill(1);
    let expired = changed_copy(bucket.path(), |checkpoint| {
        checkpoint.contents.topics[0].configs.insert("retention.ms".into(), "1000".into());
    });
    objects_of(expired.path(), &topic, "manifest").iter().try_for_each(fs::remove_file).unwrap();

    let new = start("restore-unlisted-new", 1, &bucket_in(expired.path()), &[]);
    let planned = json(&new, "cluster restore --dry-run");
    assert_eq!(planned["expired_bytes"], planned["remote_bytes"]);
    json(&new, "cluster restore --yes --allow-damage --keep-expired");
    json(&new, "tier repair");
    assert_kept(&new, "history");
}
