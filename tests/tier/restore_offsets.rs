//! A restore never puts a group ahead of the output that it has written.

use super::restore_checks::bucket_in;
use super::support::*;
use crate::support::{Cluster, wait_for};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

const INPUTS: u64 = 2_000;

fn client(cluster: &Cluster) -> ClientConfig {
    ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).clone()
}

/// Writes one result for each input, in a transaction with the input's offset.
fn run_job(cluster: &Cluster, done: &AtomicU64, stop: &AtomicBool) {
    let consumer: BaseConsumer = client(cluster).set("group.id", "job").create().unwrap();
    let producer: BaseProducer = client(cluster).set("transactional.id", "job").set("linger.ms", "0").create().unwrap();
    producer.init_transactions(DEADLINE).unwrap();
    for number in (0..INPUTS).take_while(|_| !stop.load(Ordering::SeqCst)) {
        producer.begin_transaction().unwrap();
        producer.send(BaseRecord::<(), _>::to("output").payload(&number.to_string())).unwrap();
        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset("input", 0, Offset::Offset(number as i64 + 1)).unwrap();
        producer.send_offsets_to_transaction(&offsets, &consumer.group_metadata().unwrap(), DEADLINE).unwrap();
        producer.poll(std::time::Duration::ZERO);
        producer.commit_transaction(DEADLINE).unwrap();
        done.store(number + 1, Ordering::SeqCst);
    }
}

/// Returns the first input that a group gets.
fn position(cluster: &Cluster, group: &str) -> u64 {
    consume(cluster, &format!("input --group {group}")).first().copied().unwrap_or(INPUTS)
}

#[test]
fn an_exactly_once_job_that_runs_through_a_sync_loses_no_result() {
    let bucket = tempfile::tempdir().unwrap();
    let location = bucket_in(bucket.path());
    let rarely = ["highwater.tier.upload.interval.ms=3600000", "highwater.tier.checkpoint.interval.ms=3600000"];
    let lost = start("offsets-sync", 1, &location, &rarely);
    lost.create_topic("input", 1, 1, &TIERED);
    lost.create_topic("output", 1, 1, &["remote.storage.enable=true", "remote.copy.lag.ms=3600000"]);
    produce(&lost, "input", 0..INPUTS);
    let (done, stop) = (AtomicU64::new(0), AtomicBool::new(false));
    let (before_sync, synced) = std::thread::scope(|scope| {
        scope.spawn(|| run_job(&lost, &done, &stop));
        let before = wait_for("the job runs", DEADLINE, || Some(done.load(Ordering::SeqCst)).filter(|done| *done > 5));
        let synced = cli(&lost, "tier sync");
        stop.store(true, Ordering::SeqCst);
        (before, synced)
    });
    synced.assert_ok("tier sync");
    lost.kill(1);

    let new = start("offsets-sync-new", 1, &location, &[]);
    let told = cli(&new, "cluster restore --yes").assert_ok("restore").stdout();
    let (results, next) = (consume(&new, "output --from-beginning"), position(&new, "job"));
    assert!(
        (0..next).all(|input| results.contains(&input)),
        "the job goes on at {next}, after {} results",
        results.len()
    );
    // The marker of the last transaction may have been on its way to the offsets.
    assert!(next + 1 >= before_sync, "the job had done {before_sync} inputs before the sync, and goes on at {next}");
    assert!(told.contains("jobs repeat the work"), "{told}");
}

#[test]
fn a_periodic_checkpoint_has_only_offsets_whose_output_is_uploaded() {
    let bucket = tempfile::tempdir().unwrap();
    let location = bucket_in(bucket.path());
    let lost = start("offsets-periodic", 1, &location, &["highwater.tier.checkpoint.retention.ms=3600000"]);
    lost.create_topic("input", 1, 1, &TIERED);
    lost.create_topic("output", 1, 1, &["remote.storage.enable=true", "remote.copy.lag.ms=3600000"]);
    produce(&lost, "input", 0..100);
    cli(&lost, "group config set workers share.auto.offset.reset=earliest").assert_ok("group config set");
    let work = |numbers: std::ops::Range<u64>, groups: &[&str]| {
        produce(&lost, "output", numbers.clone());
        for group in groups {
            let command = format!("group reset-offsets {group} --topic input --to-offset {} --execute", numbers.end);
            wait_for(&command, DEADLINE, || cli(&lost, &command).ok().then_some(()));
        }
        cli(&lost, "consume input --share workers --max 40").assert_ok("consume --share");
    };
    work(0..40, &["job"]);
    json(&lost, "tier sync");
    work(40..80, &["job", "late"]);
    // The second of these checkpoints has read the offsets after the work.
    for (count, marker) in [(3, "first"), (4, "second")] {
        lost.create_topic(marker, 1, 1, &[]);
        wait_for("a checkpoint", DEADLINE, || {
            (json(&lost, "cluster restore --dry-run")["topics"] == count).then_some(())
        });
    }
    lost.kill(1);

    let newest = start("offsets-periodic-newest", 1, &location, &[]);
    let restored_newest = cli(&newest, "cluster restore --yes --read-only --newest-offsets");
    let new = start("offsets-periodic-new", 1, &location, &[]);
    let told = cli(&new, "cluster restore --yes").assert_ok("restore").stdout();
    assert_eq!(consume(&new, "output --from-beginning"), Vec::from_iter(0..40));
    assert_eq!([position(&new, "job"), position(&new, "late")], [40, 0]);
    let first_job = cli(&new, "consume input --share workers --max 1").assert_ok("consume --share").stdout();
    assert_eq!(first_job.trim().parse(), Ok(40));
    assert!(told.contains("groups job, late and workers will repeat work"), "{told}");
    restored_newest.assert_ok("restore --newest-offsets");
    assert_eq!(position(&newest, "job"), 80);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn the_purge_of_a_job_enters_the_backup_only_with_its_results() {
    for (is_synced, jobs, results) in [(false, 50, 0), (true, 0, 50)] {
        let bucket = tempfile::tempdir().unwrap();
        let location = bucket_in(bucket.path());
        let lost = start(&format!("offsets-purge-{is_synced}"), 1, &location, &[]);
        lost.create_topic("input", 1, 1, &TIERED);
        lost.create_topic("output", 1, 1, &["remote.storage.enable=true", "remote.copy.lag.ms=3600000"]);
        let commit = |offset: u64| {
            let command = format!("group reset-offsets job --topic input --to-offset {offset} --execute");
            wait_for(&command, DEADLINE, || cli(&lost, &command).ok().then_some(()));
        };
        produce(&lost, "input", 0..50);
        commit(0);
        json(&lost, "tier sync");
        produce(&lost, "output", 0..50);
        commit(50);
        json(&lost, "topic purge input --yes");
        for (count, marker) in [(3, "first"), (4, "second")] {
            lost.create_topic(marker, 1, 1, &[]);
            wait_for("a checkpoint", DEADLINE, || {
                (json(&lost, "cluster restore --dry-run")["topics"] == count).then_some(())
            });
        }
        if is_synced {
            json(&lost, "tier sync");
        }
        lost.kill(1);

        let new = start(&format!("offsets-purge-{is_synced}-new"), 1, &location, &[]);
        cli(&new, "cluster restore --yes").assert_ok("restore");
        let reads = ["input --from-beginning", "input --group job", "output --from-beginning"];
        assert_eq!(reads.map(|arguments| consume(&new, arguments).len()), [jobs, jobs, results]);
    }
}
