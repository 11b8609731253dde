//! Runs real nodes on disks that fail, are full or are slow.

use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::powered::{PowerCutCluster, Under};
use crate::support::{have, wait_for};
use powercut::Fault;
use rdkafka::admin::{AdminClient, AdminOptions, NewPartitions, NewTopic, TopicReplication, TopicResult};
use rdkafka::client::DefaultClientContext;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaResult;
use rdkafka::error::RDKafkaErrorCode::{
    self, InvalidPartitions, RequestTimedOut, TopicAlreadyExists, UnknownTopicOrPartition,
};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Barrier};
use std::time::{Duration, Instant};

const DEADLINE: Duration = Duration::from_secs(90);

fn leader(powered: &PowerCutCluster) -> u16 {
    wait_for("a leader", DEADLINE, || u16::try_from(powered.partitions("t")?.first()?.0).ok().filter(|id| *id > 0))
}

/// Tests rule 19 of replication end to end: in the leader's data folder, no sync below the path `below` succeeds any
/// more.
fn a_leader_whose_disk_fails(name: &str, below: &str) {
    let mut powered = PowerCutCluster::new(name, 3);
    powered.start_all(Under::Shim);
    powered.create_topic("t", 3);
    let mut load = Load::start(&powered.cluster.bootstrap(), "t", 3);
    load.wait_acked(300, DEADLINE);
    let victim = leader(&powered);
    powered.set_faults(victim, &[Fault::Sync { below: powered.data(victim).join(below) }]);
    assert!(!powered.wait_end(victim).success(), "a node whose disk fails ends with an error");
    load.wait_acked(300, DEADLINE);
    wait_for("other nodes lead all partitions", DEADLINE, || {
        let found = powered.partitions("t")?;
        found.iter().all(|(id, _)| *id > 0 && *id != i32::from(victim)).then_some(())
    });
    let (loss, metadata) =
        (powered.data(victim).join("partitions/.lossy"), powered.data(victim).join("metadata/lossy"));
    assert!(loss.exists() || metadata.exists(), "the node must note the loss, to report it at its next registration");
    powered.set_faults(victim, &[]);
    if metadata.exists() {
        // If no sync succeeds, chance decides whether the metadata or a partition log fails first.
        assert!(below.is_empty(), "the metadata folder has no fault, so it must not be marked as lossy");
        refused_then_replaced(&mut powered, victim);
    } else {
        powered.start(victim, Under::Shim);
    }
    powered.wait_in_sync("t");
    assert!(!loss.exists(), "the loss was reported and the replica is in sync again, so the note must be gone");
    load.wait_acked(300, DEADLINE);
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), "t", 3));
}

#[test]
fn nodes_go_on_when_they_cannot_write_their_own_log() {
    let mut powered = PowerCutCluster::new("full-log", 3);
    powered.start_all(Under::FullLog);
    powered.create_topic("t", 3);
    let mut load = Load::start(&powered.cluster.bootstrap(), "t", 3);
    load.wait_acked(300, DEADLINE);
    powered.kill(2);
    load.wait_acked(300, DEADLINE);
    powered.start(2, Under::FullLog);
    powered.wait_in_sync("t");
    assert!((1..=3).all(|node| powered.is_running(node)));
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), "t", 3));
}

#[test]
fn a_leader_that_cannot_sync_its_logs_ends_and_comes_back() {
    a_leader_whose_disk_fails("eio-logs", "partitions");
}

#[test]
fn a_leader_that_cannot_sync_anything_ends_and_comes_back() {
    a_leader_whose_disk_fails("eio-all", "");
}

/// Returns the directory id with which `node` votes, as node `asked` sees it.
fn voter(powered: &PowerCutCluster, asked: u16, node: u16) -> Option<String> {
    let answer = powered.cluster.cli(asked, &["quorum", "describe", "-o", "json"]).stdout();
    let answer: serde_json::Value = serde_json::from_str(&answer).ok()?;
    let mut members = answer["members"].as_array()?.iter();
    let found = members.find(|member| member["voter"] == true && member["node"] == node)?;
    Some(found["directory_id"].as_str()?.to_string())
}

/// Starts a node that may have lost metadata. It must refuse to start, and its message must name the command that
/// replaces it. Then follows that message: moves the data folder away and passes the vote to the new folder.
fn refused_then_replaced(powered: &mut PowerCutCluster, victim: u16) {
    powered.start(victim, Under::Shim);
    assert!(!powered.wait_end(victim).success(), "a node that may have lost metadata does not serve");
    let command = format!("highwater quorum replace {victim}");
    assert!(powered.log(victim).contains(&command), "the message names the command");
    powercut::forget(&powered.journal(victim)).expect("forgotten");
    std::fs::rename(powered.data(victim), powered.data(victim).with_extension("lost")).expect("moved aside");
    let other = (1..=3).find(|node| *node != victim).expect("three nodes");
    let before = voter(powered, other, victim).expect("it voted");
    powered.start(victim, Under::Shim);
    let id = victim.to_string();
    wait_for("the vote passes to the new folder", DEADLINE, || {
        // The vote also passes by itself, so this command may fail.
        let _ = powered.cluster.cli(other, &["quorum", "replace", &id]);
        voter(powered, other, victim).is_some_and(|directory| directory != before).then_some(())
    });
}

#[test]
fn a_voter_that_cannot_sync_its_metadata_is_replaced() {
    a_voter_whose_metadata_fails("eio-metadata", |below| Fault::Sync { below });
}

#[test]
fn a_voter_that_cannot_write_its_metadata_is_replaced() {
    a_voter_whose_metadata_fails("eio-metadata-writes", |below| Fault::Write { below });
}

fn a_voter_whose_metadata_fails(name: &str, fault: fn(std::path::PathBuf) -> Fault) {
    let mut powered = PowerCutCluster::new(name, 3);
    powered.start_all(Under::Shim);
    powered.create_topic("t", 3);
    let victim = leader(&powered);
    powered.set_faults(victim, &[fault(powered.data(victim).join("metadata"))]);
    let other = (1..=3).find(|node| *node != victim).expect("three nodes");
    // This command makes the victim write metadata.
    let created =
        powered.cluster.cli(other, &["topic", "create", "u", "--partitions", "1", "--replication-factor", "3"]);
    assert!(created.ok() || !powered.wait_end(victim).success(), "{}", created.stderr());
    if created.ok() {
        assert!(!powered.wait_end(victim).success(), "a voter whose disk fails ends with an error");
    }
    powered.set_faults(victim, &[]);
    refused_then_replaced(&mut powered, victim);
    powered.wait_in_sync("t");
}

/// Tests invariant 8: a node with a full disk refuses produce and serves reads. With free space again, it accepts
/// produce.
#[test]
fn a_full_disk_refuses_produce_and_serves_reads() {
    let mut powered = PowerCutCluster::new("full", 1);
    powered.start_all(Under::Shim);
    powered.create_topic("t", 1);
    let mut load = Load::start(&powered.cluster.bootstrap(), "t", 1);
    load.wait_acked(300, DEADLINE);
    let logs = powered.data(1).join("partitions");
    powered.set_faults(1, &[Fault::Full { below: logs, bytes: 0 }]);
    let (mut before, mut since) = (0, Instant::now());
    // The segment first uses up the space that it has reserved.
    load.wait_until("no record is acknowledged for a second", DEADLINE, || {
        let now = load.acks.count();
        if now != before {
            (before, since) = (now, Instant::now());
        }
        since.elapsed() > Duration::from_secs(1)
    });
    assert!(read_all(&powered.cluster.bootstrap(), "t", 1).len() >= before, "reads still work");
    powered.set_faults(1, &[]);
    load.wait_acked(300, DEADLINE);
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), "t", 1));
}

/// Returns the median latency of small produce requests with acks=1, sent one after the other.
fn median_produce(bootstrap: &str, topic: &str) -> Duration {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("acks", "1")
        .set("linger.ms", "0")
        .create()
        .expect("a producer");
    let mut times: Vec<Duration> = (0..300)
        .map(|_| {
            let begun = Instant::now();
            producer.send(BaseRecord::<(), _>::to(topic).payload("more").partition(0)).expect("queued");
            while producer.in_flight_count() > 0 {
                producer.poll(Duration::from_millis(1));
            }
            begun.elapsed()
        })
        .collect();
    times.sort();
    times[times.len() / 2]
}

/// Reads the topic from its beginning until `is_enough` returns true for the number of bytes read.
fn consume(bootstrap: &str, topic: &str, settings: &[(&str, &str)], is_enough: impl Fn(usize) -> bool) {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", bootstrap).set("group.id", "none").set("enable.auto.commit", "false");
    for (key, value) in settings {
        config.set(*key, *value);
    }
    let consumer: BaseConsumer = config.create().expect("a consumer");
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(topic, 0, Offset::Beginning).expect("a partition");
    consumer.assign(&assignment).expect("assigned");
    let (begun, mut bytes) = (Instant::now(), 0);
    while !is_enough(bytes) {
        assert!(begun.elapsed() < DEADLINE, "only {bytes} bytes of {topic} were read in time");
        if let Some(Ok(message)) = consumer.poll(Duration::from_millis(100)) {
            bytes += message.payload_len();
        }
    }
}

/// Consumers of records that are only on the disk wait for the disk. Nobody else may wait with them.
#[test]
fn consumers_of_a_slow_disk_hold_up_neither_producers_nor_each_other() {
    const OLD_BYTES: usize = 24 << 20;
    let mut powered = PowerCutCluster::new("slow-reads", 1);
    powered.start_all(Under::Shim);
    powered.create_topic("old", 1);
    powered.create_topic("new", 1);
    let bootstrap = powered.cluster.bootstrap();
    let producer: BaseProducer =
        ClientConfig::new().set("bootstrap.servers", &bootstrap).set("acks", "1").create().expect("a producer");
    let payload = vec![7; 100_000];
    for _ in 0..OLD_BYTES / payload.len() {
        producer.send(BaseRecord::<(), _>::to("old").payload(&payload).partition(0)).expect("queued");
    }
    producer.flush(DEADLINE).expect("flushed");
    // A consumer that is behind always has more than the minimum to read. If a fetch waits all the same, the test times
    // out.
    let patient = [("fetch.min.bytes", "1048576"), ("fetch.wait.max.ms", "200000"), ("socket.timeout.ms", "300000")];
    consume(&bootstrap, "old", &patient, |bytes| bytes >= OLD_BYTES - (4 << 20));

    let logs = std::fs::read_dir(powered.data(1).join("partitions")).expect("a folder");
    let mut names = logs.map(|entry| entry.expect("an entry").path());
    let below = names.find(|path| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("old-")));
    powered.set_faults(1, &[Fault::SlowRead { below: below.expect("its log"), bytes_per_second: 4 << 20 }]);
    let is_over = AtomicBool::new(false);
    let busy = std::thread::scope(|scope| {
        let begun = Arc::new(Barrier::new(5));
        for _ in 0..4 {
            let (begun, bootstrap, is_over) = (begun.clone(), &bootstrap, &is_over);
            scope.spawn(move || {
                consume(bootstrap, "old", &[], |bytes| bytes > 0);
                begun.wait();
                // Each consumer gets its share of the disk.
                consume(bootstrap, "old", &[], |bytes| bytes > 2 << 20 && is_over.load(Ordering::Relaxed));
            });
        }
        begun.wait();
        let busy = median_produce(&bootstrap, "new");
        is_over.store(true, Ordering::Relaxed);
        busy
    });
    // On this disk the reads of one fetch take seconds.
    assert!(busy < Duration::from_millis(300), "a produce takes {busy:?} while others read from a slow disk");
}

const SMALL_DISK_MIB: u32 = 128;
/// The metadata store reserves a sixteenth of the disk.
const RESERVE_BYTES: u64 = 8 << 20;

/// Fills the disk to the last byte.
fn fill(ballast: &Path) {
    let mut file = File::options().create(true).append(true).open(ballast).expect("a file");
    for piece in [1 << 20, 4 << 10, 1] {
        while file.write_all(&vec![0; piece]).is_ok() {}
    }
}

fn admin(bootstrap: &str) -> AdminClient<DefaultClientContext> {
    ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("reconnect.backoff.ms", "20")
        .create()
        .expect("a client")
}

/// Creates topics with these names, adds a partition to each, and deletes them.
async fn change_metadata(admin: &AdminClient<DefaultClientContext>, names: &[String], replicas: i32) {
    let options = AdminOptions::new().request_timeout(Some(DEADLINE)).operation_timeout(Some(DEADLINE));
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let topics: Vec<NewTopic<'_>> = names
        .iter()
        .map(|name| NewTopic::new(name, 1, TopicReplication::Fixed(replicas)).set("retention.ms", "86400000"))
        .collect();
    until_done(TopicAlreadyExists, async || admin.create_topics(&topics, &options).await).await;
    let grown: Vec<NewPartitions<'_>> = names.iter().map(|name| NewPartitions::new(name, 2)).collect();
    until_done(InvalidPartitions, async || admin.create_partitions(&grown, &options).await).await;
    until_done(UnknownTopicOrPartition, async || admin.delete_topics(&names, &options).await).await;
}

/// Repeats a change whose outcome an election has left unknown. Only a repetition may get the error `done_before`.
async fn until_done(done_before: RDKafkaErrorCode, change: impl AsyncFn() -> KafkaResult<Vec<TopicResult>>) {
    for attempt in 0..3 {
        let errors = change().await.expect("answered").into_iter().filter_map(Result::err);
        let errors = Vec::from_iter(errors.filter(|(_, code)| attempt == 0 || *code != done_before));
        if errors.is_empty() {
            return;
        }
        assert!(errors.iter().all(|(_, code)| *code == RequestTimedOut), "{errors:?}");
    }
    panic!("the change has timed out three times");
}

/// Sends one record to a partition. Returns the error that the client gets, if any.
fn produce(bootstrap: &str, topic: &str, partition: i32) -> Result<(), String> {
    let answer = std::sync::Arc::new(std::sync::Mutex::new(None));
    #[derive(Clone)]
    struct Context(std::sync::Arc<std::sync::Mutex<Option<Result<(), String>>>>);
    impl rdkafka::ClientContext for Context {}
    impl rdkafka::producer::ProducerContext for Context {
        type DeliveryOpaque = ();
        fn delivery(&self, result: &rdkafka::message::DeliveryResult<'_>, (): ()) {
            *self.0.lock().unwrap() = Some(result.as_ref().map(drop).map_err(|(error, _)| error.to_string()));
        }
    }
    let producer: BaseProducer<Context> = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("acks", "all")
        .set("message.timeout.ms", "5000")
        .create_with_context(Context(answer.clone()))
        .expect("a producer");
    producer.send(BaseRecord::<(), _>::to(topic).payload("more").partition(partition)).expect("queued");
    producer.flush(DEADLINE).expect("flushed");
    answer.lock().unwrap().take().expect("delivered or not")
}

/// Tests invariant 8 on a disk without any free space. The metadata store uses its reserve, so the node runs on, votes,
/// serves reads and deletes topics. With free space again it accepts produce and refills the reserve.
#[test]
fn a_node_outlives_a_disk_that_is_full_to_the_last_byte() {
    if !have("unshare", &["-rm", "true"]) {
        return;
    }
    let full = 2;
    let mut powered = PowerCutCluster::new("last-byte", 3);
    powered.keep_leaders();
    powered.start(1, Under::Nothing);
    powered.start(3, Under::Nothing);
    powered.start_on_small_disk(full, SMALL_DISK_MIB);
    powered.create_topic("t", 6);
    powered.create_topic("u", 3);
    let bootstrap = powered.cluster.bootstrap();
    let mut load = Load::start(&bootstrap, "t", 6);
    load.wait_acked(300, DEADLINE);
    load.finish();
    let led = powered.partitions("t").expect("metadata").iter().position(|(leader, _)| *leader == i32::from(full));
    let led = i32::try_from(led.expect("the node leads a partition")).unwrap();
    let disk = powered.own_disk(full);
    let reserve = disk.join("metadata/reserve");
    let reserved = || std::fs::metadata(&reserve).map_or(0, |found| found.len());
    wait_for("the reserve has its full size", DEADLINE, || (reserved() == RESERVE_BYTES).then_some(()));

    let ballast = disk.join("ballast");
    fill(&ballast);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let client = admin(&bootstrap);
    for round in 0..10 {
        let names: Vec<String> = (0..20).map(|i| format!("passing-{round}-{i}")).collect();
        runtime.block_on(change_metadata(&client, &names, 3));
    }
    assert!(powered.is_running(full), "the node runs on");
    assert!(reserved() < RESERVE_BYTES, "the metadata store uses its reserve");
    assert!(produce(&bootstrap, "t", led).is_err(), "produce is refused");
    assert_exactly_once(&load.acks, &read_all(&bootstrap, "t", 6));
    wait_for("the folders of deleted topics are removed from the full disk", DEADLINE, || {
        let mut folders = std::fs::read_dir(disk.join("partitions")).expect("a folder");
        (!folders.any(|found| found.unwrap().file_name().to_string_lossy().starts_with("passing"))).then_some(())
    });

    // With one other node down, nothing can be elected or committed without the full node's vote.
    let other = wait_for("a controller", DEADLINE, || {
        let answer = powered.cluster.cli(1, &["cluster", "status", "-o", "json"]).stdout();
        let status: serde_json::Value = serde_json::from_str(&answer).ok()?;
        u16::try_from(status.get("controller_id")?.as_i64()?).ok()
    });
    let victim = if other == full { 1 } else { other };
    powered.kill(victim);
    let create = ["topic", "create", "voted", "--partitions", "1", "--replication-factor", "1"];
    wait_for("two of three nodes commit", DEADLINE, || {
        let created = powered.cluster.cli(full, &create);
        (created.ok() || created.stderr().contains("exists")).then_some(())
    });
    let names: Vec<String> = (0..20).map(|i| format!("two-of-three-{i}")).collect();
    runtime.block_on(change_metadata(&client, &names, 1));
    assert!(powered.is_running(full), "the full node votes and runs on");

    powered.start(victim, Under::Nothing);
    std::fs::remove_file(&ballast).expect("removed");
    wait_for("the reserve has its full size again", DEADLINE, || (reserved() == RESERVE_BYTES).then_some(()));
    powered.wait_in_sync("t");
    powered.wait_in_sync("u");
    wait_for("produce is accepted again", DEADLINE, || produce(&bootstrap, "t", led).ok());
    let mut load = Load::start(&bootstrap, "u", 3);
    load.wait_acked(300, DEADLINE);
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&bootstrap, "u", 3));
    assert!(powered.is_running(full));
}
