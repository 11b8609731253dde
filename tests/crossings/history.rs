//! Groups and transactions meet a log that has lost records, and a topic that was created again.

use crate::mirror::support::create_link;
use crate::queues::{configure, json_of, records, run, try_run, wait_described, wait_for_finding, wait_for_letters};
use crate::support::{Cluster, leaders, wait_for};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};
use std::fs;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(90);
const OFFSETS: &str = "__consumer_offsets";
const SETTINGS: [&str; 6] = [
    "group.initial.rebalance.delay.ms=0",
    "highwater.balance.enable=false",
    "min.insync.replicas=1",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.min.isr=1",
    "transaction.state.log.num.partitions=1",
];

/// Starts three nodes. The topic `jobs` has these replicas, and the records 1 to 5.
fn start(name: &str, replicas: &str) -> Cluster {
    let cluster = Cluster::start(name, 3, &SETTINGS);
    cluster.create_topic("jobs", 1, 3, &[]);
    place(&cluster, "jobs", replicas);
    run(&cluster, "seq 5 | highwater produce jobs");
    cluster
}

fn place(cluster: &Cluster, topic: &str, replicas: &str) {
    run(cluster, &format!("highwater topic config set {topic} min.insync.replicas=1"));
    run(cluster, &format!("highwater topic reassign {topic} --replicas {replicas}"));
}

fn elect(cluster: &Cluster, topic: &str, nodes: &[i32]) {
    wait_for("the unclean election", DEADLINE, || {
        try_run(cluster, &format!("highwater topic elect {topic} --unclean --yes"));
        nodes.contains(&leaders::partitions(cluster, topic)?.first()?.0).then_some(())
    });
}

/// Makes a topic on the nodes 2 and 3 lose what `write` adds to it. Node 2 is down afterwards.
fn lose<T>(cluster: &Cluster, topic: &str, write: impl FnOnce() -> T) -> T {
    cluster.stop(3);
    let written = write();
    cluster.kill(2);
    cluster.start_node(3);
    elect(cluster, topic, &[3]);
    written
}

fn client(cluster: &Cluster) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("reconnect.backoff.max.ms", "200").set("log_level", "0");
    config
}

fn consumer(cluster: &Cluster, group: &str, reset: &str) -> BaseConsumer {
    let mut config = client(cluster);
    config.set("group.id", group).set("auto.offset.reset", reset).set("enable.auto.commit", "false").create().unwrap()
}

fn producer(cluster: &Cluster) -> BaseProducer {
    let producer: BaseProducer =
        client(cluster).set("transactional.id", "x").set("transaction.timeout.ms", "600000").create().unwrap();
    producer.init_transactions(DEADLINE).unwrap();
    producer
}

fn at(offset: i64) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset("jobs", 0, Offset::Offset(offset)).unwrap();
    list
}

/// Commits without a leader epoch.
fn commit(consumer: &BaseConsumer, offset: i64) {
    wait_for("the commit", DEADLINE, || consumer.commit(&at(offset), CommitMode::Sync).ok());
}

fn committed(cluster: &Cluster, group: &str) -> Offset {
    wait_for("the coordinator responds", DEADLINE, || {
        let list = consumer(cluster, group, "latest").committed_offsets(at(0), Duration::from_secs(5)).ok()?;
        let found = list.find_partition("jobs", 0)?;
        found.error().ok().map(|()| found.offset())
    })
}

fn next_value(consumer: &BaseConsumer) -> String {
    wait_for("a record", DEADLINE, || {
        Some(String::from_utf8_lossy(consumer.poll(Duration::from_millis(100))?.ok()?.payload()?).into_owned())
    })
}

fn member(cluster: &Cluster, group: &str, reset: &str) -> BaseConsumer {
    let member = consumer(cluster, group, reset);
    member.subscribe(&["jobs"]).unwrap();
    member
}

fn work(cluster: &Cluster, count: usize, ack: &str) -> Vec<String> {
    let taken = records(cluster, &format!("jobs --share workers --max {count} --ack {ack}"));
    taken.iter().map(|record| record["value"].as_str().unwrap().to_string()).collect()
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn no_group_skips_the_records_that_take_the_offsets_of_lost_ones() {
    let cluster = start("history-fork", "2,3");
    configure(&cluster, "workers", "");
    commit(&consumer(&cluster, "behind", "latest"), 3);
    // The coordinator is down until the log has grown past the old positions.
    place(&cluster, OFFSETS, "2");
    let producer = producer(&cluster);
    lose(&cluster, "jobs", || {
        run(&cluster, "seq 6 10 | highwater produce jobs");
        work(&cluster, 10, "accept");
        commit(&consumer(&cluster, "plain", "latest"), 10);
        let group = consumer(&cluster, "transactional", "latest").group_metadata().unwrap();
        producer.begin_transaction().unwrap();
        producer.send_offsets_to_transaction(&at(10), &group, DEADLINE).unwrap();
        producer.commit_transaction(DEADLINE).unwrap();
        assert_eq!(committed(&cluster, "transactional"), Offset::Offset(10));
    });
    run(&cluster, "seq 101 120 | highwater produce jobs");
    cluster.start_node(2);
    let offsets = ["behind", "plain", "transactional"].map(|group| committed(&cluster, group));
    assert_eq!((offsets, work(&cluster, 1, "accept")), ([3, 5, 5].map(Offset::Offset), vec!["101".to_string()]));

    // Positions from after the fork stay, also under the next coordinator.
    commit(&consumer(&cluster, "plain", "latest"), 10);
    run(&cluster, "highwater group reset-offsets workers --topic jobs --to-offset 20 --execute");
    place(&cluster, OFFSETS, "1");
    assert_eq!(["plain", "transactional"].map(|group| committed(&cluster, group)), [10, 5].map(Offset::Offset));
    assert_eq!(work(&cluster, 1, "accept"), ["116"]);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_member_that_has_missed_a_fork_commits_no_lost_offset() {
    let cluster = start("history-live", "2,3");
    commit(&consumer(&cluster, "live", "latest"), 0);
    place(&cluster, OFFSETS, "1");
    let live = lose(&cluster, "jobs", || {
        run(&cluster, "seq 6 10 | highwater produce jobs");
        let live = member(&cluster, "live", "latest");
        while next_value(&live) != "10" {}
        commit(&live, 8);
        live
    });
    run(&cluster, "seq 101 120 | highwater produce jobs");
    commit(&live, 10);
    drop(live);
    let next = member(&cluster, "live", "latest");
    assert_eq!(next_value(&next), "101");
    commit(&next, 25);
    assert_eq!(committed(&cluster, "live"), Offset::Offset(25));
}

/// Lets a consumer group and a share group finish the first five records, which are then deleted. 100 further ones wait.
fn leave_jobs_waiting(cluster: &Cluster) {
    configure(cluster, "workers", "");
    work(cluster, 5, "accept");
    let reader = member(cluster, "readers", "earliest");
    next_value(&reader);
    commit(&reader, 5);
    drop(reader);
    run(cluster, "highwater group config set workers share.auto.offset.reset=latest");
    run(cluster, "highwater topic purge jobs --yes; seq 101 200 | highwater produce jobs");
}

fn assert_no_job_is_skipped(cluster: &Cluster) {
    wait_described(cluster, "workers", "the coordinator has the group", |group| group["queue"].is_object());
    let described = run(cluster, "highwater group describe workers");
    assert_eq!(
        (committed(cluster, "readers"), described.contains("unknown waiting")),
        (Offset::Offset(5), true),
        "{described}"
    );
    wait_for_finding(cluster, "may have lost their progress: 'readers' and 'workers'");
    let losses = run(cluster, "highwater topic delete jobs --dry-run 2>&1");
    assert!(losses.contains("workers") && losses.contains("may still need topic jobs"), "{losses}");
    // The next coordinator knows of the loss too.
    place(cluster, OFFSETS, "1");
    assert_eq!(work(cluster, 100, "accept"), Vec::from_iter((101..=200).map(|value: i32| value.to_string())));
    assert_eq!(next_value(&member(cluster, "readers", "latest")), "101");
    assert_eq!(committed(cluster, "new"), Offset::Invalid);
    wait_until_no_group_is_named(cluster);
}

fn wait_until_no_group_is_named(cluster: &Cluster) {
    wait_for("the doctor's note ends", DEADLINE, || {
        let report = try_run(cluster, "highwater doctor -o json").stdout();
        (report.contains("findings") && !report.contains("lost their progress")).then_some(())
    });
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn progress_that_a_recovery_has_lost_is_no_fresh_start() {
    let cluster = Cluster::start("history-recovery", 5, &SETTINGS);
    cluster.create_topic("jobs", 1, 3, &[]);
    place(&cluster, "jobs", "1,5");
    run(&cluster, "seq 5 | highwater produce jobs");
    leave_jobs_waiting(&cluster);
    place(&cluster, OFFSETS, "2,3,4");
    for node in [2, 3, 4] {
        cluster.kill(node);
        fs::remove_dir_all(cluster.node_dir(node).join("data")).unwrap();
    }
    wait_for("the recovery", DEADLINE, || {
        let plan = try_run(&cluster, "highwater cluster recover --lost 2,3,4");
        let token = plan.stderr().split_whitespace().last().filter(|_| plan.ok())?.to_string();
        try_run(&cluster, &format!("highwater cluster recover --lost 2,3,4 --execute {token}")).ok().then_some(())
    });
    [2, 3, 4].into_iter().for_each(|node| cluster.start_node(node));
    elect(&cluster, OFFSETS, &[2, 3, 4]);
    assert_no_job_is_skipped(&cluster);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn progress_that_an_unclean_election_has_lost_is_no_fresh_start() {
    let cluster = start("history-offsets", "1");
    // This commit survives, and lies below the log's start by then.
    commit(&consumer(&cluster, "readers", "latest"), 2);
    place(&cluster, OFFSETS, "2,3");
    lose(&cluster, OFFSETS, || leave_jobs_waiting(&cluster));
    assert_no_job_is_skipped(&cluster);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_group_without_members_that_has_lost_its_offsets_is_not_taken_for_a_new_one() {
    let cluster = start("history-standalone", "1");
    committed(&cluster, "any");
    place(&cluster, OFFSETS, "2,3");
    lose(&cluster, OFFSETS, || {
        commit(&consumer(&cluster, "assigned", "latest"), 2);
        run(&cluster, "seq 6 10 | highwater produce jobs");
    });
    assert_eq!(["assigned", "new"].map(|group| committed(&cluster, group)), [Offset::Offset(0), Offset::Invalid]);
    wait_for_finding(&cluster, "may have lost their progress: 'assigned'");
    commit(&consumer(&cluster, "assigned", "latest"), 10);
    wait_until_no_group_is_named(&cluster);
}

/// Promotes a mirror of the cluster, and restores its backup. Both must give all 100 jobs to both groups.
fn assert_no_copy_skips_a_job(cluster: Cluster, name: &str, settings: &[&str]) {
    let jobs = Vec::from_iter((101..=200).map(|value: i32| value.to_string()));
    let mirror = Cluster::start(&format!("{name}-mirror"), 1, &SETTINGS);
    create_link(&mirror, &cluster.bootstrap(), "l", "jobs");
    wait_for("the promotion", DEADLINE, || try_run(&mirror, "highwater mirror promote l").ok().then_some(()));
    run(&cluster, "highwater tier sync");
    drop(cluster);
    let restored = Cluster::start(&format!("{name}-restored"), 1, settings);
    run(&restored, "highwater cluster restore --yes --max-replicas 1");
    let offsets = [&mirror, &restored].map(|copy| ["readers", "new"].map(|group| committed(copy, group)));
    assert_eq!(offsets, [[Offset::Offset(5), Offset::Invalid]; 2]);
    for copy in [&mirror, &restored] {
        assert_eq!(work(copy, 100, "accept"), jobs);
    }
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn lost_progress_is_no_fresh_start_in_a_mirror_or_after_a_restore() {
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("highwater.tier.url={}", bucket.path().display());
    let settings = [&SETTINGS[..], &[&url]].concat();
    let cluster = Cluster::start("history-carried", 3, &settings);
    cluster.create_topic("jobs", 1, 3, &["remote.storage.enable=true"]);
    run(&cluster, "seq 5 | highwater produce jobs");
    committed(&cluster, "any");
    place(&cluster, OFFSETS, "2,3");
    lose(&cluster, OFFSETS, || leave_jobs_waiting(&cluster));
    cluster.start_node(2);
    assert_no_copy_skips_a_job(cluster, "history-carried", &settings);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn the_readers_of_a_restored_topic_skip_nothing_in_a_mirror_or_after_a_restore() {
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("highwater.tier.url={}", bucket.path().display());
    let settings = [&SETTINGS[..], &[&url]].concat();
    let cluster = Cluster::start("history-readers", 1, &settings);
    cluster.create_topic("jobs", 1, 1, &["remote.storage.enable=true"]);
    run(&cluster, "seq 5 | highwater produce jobs");
    leave_jobs_waiting(&cluster);
    run(&cluster, "highwater tier sync; highwater topic delete jobs --yes");
    run(&cluster, "highwater cluster restore --topic jobs --yes; highwater cluster hold release --yes");
    assert_no_copy_skips_a_job(cluster, "history-readers", &settings);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_mark_ends_although_two_sites_copy_it_from_each_other() {
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("highwater.tier.url={}", bucket.path().display());
    let settings = [&SETTINGS[..], &["offsets.retention.minutes=1", &url]].concat();
    let east = Cluster::start("history-circle-east", 1, &settings);
    let west = Cluster::start("history-circle-west", 1, &settings[..settings.len() - 1]);
    run(&east, "highwater topic create east; highwater topic create jobs -p 1 -c remote.storage.enable=true");
    run(&west, "highwater topic create west; highwater topic create jobs -p 1");
    create_link(&west, &east.bootstrap(), "l", "east");
    create_link(&east, &west.bootstrap(), "l", "west");
    run(&east, "seq 5 | highwater produce jobs");
    commit(&consumer(&east, "readers", "latest"), 5);
    run(&east, "highwater tier sync; highwater topic delete jobs --yes; highwater cluster restore --topic jobs --yes");
    for (what, offset) in [("both sites have the mark", Offset::Offset(0)), ("the mark ends", Offset::Invalid)] {
        wait_for(what, DEADLINE, || [&east, &west].iter().all(|it| committed(it, "readers") == offset).then_some(()));
    }
}

#[test]
fn progress_that_is_damaged_on_all_replicas_is_no_fresh_start() {
    let cluster = Cluster::start("history-damage", 1, &SETTINGS);
    cluster.create_topic("jobs", 1, 1, &[]);
    run(&cluster, "seq 5 | highwater produce jobs");
    leave_jobs_waiting(&cluster);
    commit(&consumer(&cluster, "intact", "latest"), 7);
    cluster.stop(1);
    let mut logs = fs::read_dir(cluster.node_dir(1).join("data/partitions")).unwrap().flatten();
    let log = logs.find(|log| log.file_name().to_string_lossy().starts_with(OFFSETS)).unwrap();
    let segment = log.path().join("00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    while let Some(at) = bytes.windows(7).position(|name| name == b"readers" || name == b"workers") {
        bytes[at..at + 7].fill(0);
    }
    fs::write(segment, bytes).unwrap();
    cluster.start_node(1);
    assert_eq!(committed(&cluster, "intact"), Offset::Offset(7));
    commit(&consumer(&cluster, "intact", "latest"), 8);
    assert_no_job_is_skipped(&cluster);
}

#[test]
fn a_topic_that_is_recreated_while_the_coordinator_is_down_has_no_offsets() {
    let cluster = start("history-recreated", "1");
    commit(&consumer(&cluster, "readers", "latest"), 5);
    place(&cluster, OFFSETS, "3");
    cluster.stop(3);
    run(
        &cluster,
        "highwater topic delete jobs --yes; highwater topic create jobs --partitions 1 --replication-factor 2",
    );
    cluster.start_node(3);
    assert_eq!(committed(&cluster, "readers"), Offset::Invalid);
    commit(&consumer(&cluster, "readers", "latest"), 1);
    place(&cluster, OFFSETS, "1");
    assert_eq!(committed(&cluster, "readers"), Offset::Offset(1));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_letter_that_takes_the_offset_of_a_used_one_is_revived() {
    let cluster = start("history-letters", "1");
    cluster.create_topic("dlq.jobs", 1, 3, &["errors.deadletterqueue.group.enable=true"]);
    place(&cluster, "dlq.jobs", "2,3");
    configure(&cluster, "workers", "errors.deadletterqueue.topic.name=dlq.jobs");
    committed(&cluster, "any");
    place(&cluster, OFFSETS, "1");
    let die_and_revive = || {
        work(&cluster, 5, "reject");
        wait_for_letters(&cluster, "workers", 5);
        let report = json_of(&cluster, "group redrive workers --revive --execute");
        assert_eq!(report["job"]["revived"], 5, "{report}");
    };
    lose(&cluster, "dlq.jobs", die_and_revive);
    die_and_revive();
    assert_eq!(json_of(&cluster, "group redrive workers --revive")["letters"], 0);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_transaction_that_its_coordinator_has_lost_is_not_confirmed_and_holds_up_no_reader() {
    let cluster = start("history-transaction", "1");
    let reader = member(&cluster, "readers", "earliest");
    let producer = producer(&cluster);
    place(&cluster, "__transaction_state", "2,3");
    let begin = |value: &str| {
        producer.begin_transaction().unwrap();
        producer.send(BaseRecord::<(), _>::to("jobs").payload(value)).map_err(|(error, _)| error).unwrap();
        producer.flush(DEADLINE).unwrap();
    };
    begin("first");
    producer.commit_transaction(DEADLINE).unwrap();
    while next_value(&reader) != "first" {}
    wait_for("the transaction is complete", DEADLINE, || {
        run(&cluster, "highwater txn describe x").contains("CompleteCommit").then_some(())
    });
    lose(&cluster, "__transaction_state", || begin("lost"));
    assert!(producer.commit_transaction(DEADLINE).is_err(), "no marker will commit these records");
    producer.abort_transaction(DEADLINE).unwrap();
    begin("again");
    producer.commit_transaction(DEADLINE).unwrap();
    assert_eq!(next_value(&reader), "again");
}
