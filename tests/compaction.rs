//! Compaction on real nodes: the configs that steer it, the offsets topic, repairs, and clients that read the result.

use crate::support::load::read_all;
use crate::support::metrics::sum;
use crate::support::{Cluster, HIGHWATER, programs, run, wait_for};
use rdkafka::admin::{AdminClient, AdminOptions, AlterConfig, ResourceSpecifier};
use rdkafka::client::DefaultClientContext;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::producer::{BaseProducer, BaseRecord, FutureProducer, FutureRecord, Producer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use std::ops::Range;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(90);
const OFTEN: &str = "log.cleaner.backoff.ms=50";
const RATE: &str = "log.cleaner.io.max.bytes.per.second";
const COMPACTED_SOON: [&str; 2] = ["cleanup.policy=compact", "max.compaction.lag.ms=200"];

fn client(cluster: &Cluster) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("reconnect.backoff.max.ms", "200");
    config
}

/// Writes each number to topic `t`, with its remainder by `keys` as the key.
fn produce(cluster: &Cluster, numbers: Range<u32>, keys: u32) {
    let producer: BaseProducer =
        client(cluster).set("enable.idempotence", "true").set("batch.num.messages", "10").create().expect("a producer");
    for number in numbers {
        let (key, value) = ((number % keys).to_string(), number.to_string());
        producer.send(BaseRecord::to("t").key(&key).payload(&value)).expect("queued");
    }
    producer.flush(DEADLINE).expect("delivered");
}

fn wait_for_values(cluster: &Cluster, what: &str, expected: Range<u32>) {
    wait_for(what, DEADLINE, || {
        let values = read_all(&cluster.bootstrap(), "t", 1).into_iter().map(|(.., value)| value);
        values.eq(expected.clone().map(|number| number.to_string().into_bytes())).then_some(())
    });
}

fn wait_for_metric(cluster: &Cluster, node: u16, name: &str, holds: impl Fn(f64) -> bool) {
    wait_for(name, DEADLINE, || sum(cluster, &[node], name).filter(|value| holds(*value)));
}

/// Replaces all configs of a topic or a broker.
async fn configure(cluster: &Cluster, resource: ResourceSpecifier<'_>, configs: &[&str]) {
    let admin: AdminClient<DefaultClientContext> = client(cluster).create().expect("an admin client");
    let entries = configs.iter().filter_map(|config| config.split_once('=')).collect();
    let answers = admin.alter_configs(&[AlterConfig { specifier: resource, entries }], &AdminOptions::new()).await;
    answers.expect("an answer").remove(0).expect("the configs are accepted");
}

/// Returns the folder of a topic's only partition.
fn folder_of(cluster: &Cluster, node: u16, topic: &str) -> PathBuf {
    let mut folders = std::fs::read_dir(cluster.node_dir(node).join("data/partitions")).expect("partitions").flatten();
    folders.find(|one| one.file_name().to_string_lossy().starts_with(&format!("{topic}-"))).expect("a folder").path()
}

/// Counts the records on a node's disk. `None` if its files changed meanwhile.
fn stored_records(cluster: &Cluster, node: u16, topic: &str) -> Option<u32> {
    let dump = run(HIGHWATER, &["log", "dump", folder_of(cluster, node, topic).to_str()?]);
    let text = dump.ok().then(|| dump.stdout())?;
    text.split(" count: ").skip(1).map(|rest| rest.split(' ').next()?.parse::<u32>().ok()).sum()
}

/// Retention's own check comes every five minutes here, so this test also fails if anything waits for that.
#[tokio::test]
async fn policies_and_the_throttle_change_while_the_node_runs() {
    let cluster = Cluster::start("policies", 1, &[OFTEN, &format!("{RATE}=1")]);
    let topic = ResourceSpecifier::Topic("t");
    cluster.create_topic("t", 1, 1, &[]);
    produce(&cluster, 0..100, 10);
    configure(&cluster, topic, &COMPACTED_SOON).await;
    wait_for_values(&cluster, "a quiet log is compacted", 90..100);

    let producer: FutureProducer = client(&cluster).create().expect("a producer");
    let keyless = producer.send(FutureRecord::<(), _>::to("t").payload("x"), DEADLINE).await;
    assert_eq!(keyless.expect_err("no key").0.rdkafka_error_code(), Some(RDKafkaErrorCode::InvalidRecord));

    produce(&cluster, 100..200, 10);
    assert_eq!(sum(&cluster, &[1], "highwater_compactions_total"), Some(0.0), "the first pass is still throttled");
    configure(&cluster, ResourceSpecifier::Broker(1), &[&format!("{RATE}=100000000")]).await;
    wait_for_values(&cluster, "the new rate applies to that pass", 190..200);
    wait_for_metric(&cluster, 1, "highwater_compactions_total", |passes| passes >= 2.0);
    wait_for_metric(&cluster, 1, "highwater_compaction_due_replicas", |due| due == 0.0);

    configure(&cluster, topic, &["cleanup.policy=compact,delete", "retention.ms=1"]).await;
    wait_for_values(&cluster, "retention applies at once", 0..0);
    configure(&cluster, topic, &["cleanup.policy=compact,delete", COMPACTED_SOON[1]]).await;
    produce(&cluster, 200..300, 10);
    wait_for_values(&cluster, "a topic with both policies is compacted", 290..300);

    configure(&cluster, topic, &COMPACTED_SOON).await;
    produce(&cluster, 300..400, 10);
    wait_for_values(&cluster, "the topic is only compacted again", 390..400);
    configure(&cluster, topic, &["cleanup.policy=delete", "retention.ms=1"]).await;
    wait_for_values(&cluster, "retention applies at once to a topic that is no longer compacted", 0..0);
}

#[test]
fn the_offsets_topic_is_compacted_and_loaded_again() {
    let sets = [OFTEN, "offsets.topic.num.partitions=1", "offsets.topic.segment.bytes=1024"];
    let cluster = Cluster::start("compacted-offsets", 1, &sets);
    cluster.create_topic("t", 1, 1, &[]);
    let consumer = || client(&cluster).set("group.id", "g").create::<BaseConsumer>().expect("a consumer");
    let at = |offset| {
        let mut list = TopicPartitionList::new();
        list.add_partition_offset("t", 0, Offset::Offset(offset)).expect("an offset");
        list
    };
    let member = consumer();
    for offset in 1..=200 {
        wait_for("a commit", DEADLINE, || member.commit(&at(offset), CommitMode::Sync).ok());
    }
    drop(member);
    wait_for("old commits go", DEADLINE, || {
        stored_records(&cluster, 1, "__consumer_offsets").filter(|n| (1..50).contains(n))
    });
    cluster.kill(1);
    cluster.start_node(1);
    let found = wait_for("the offsets are loaded", DEADLINE, || consumer().committed_offsets(at(0), DEADLINE).ok());
    assert_eq!(found.elements()[0].offset(), Offset::Offset(200));
}

#[tokio::test]
async fn replicas_repair_damage_before_they_compact_and_all_remove_a_quiet_logs_tombstone() {
    let cluster = Cluster::start("compacted-damage", 3, &[OFTEN]);
    configure(&cluster, ResourceSpecifier::Broker(3), &["log.cleaner.enable=false"]).await;
    cluster.create_topic(
        "t",
        1,
        3,
        &[COMPACTED_SOON[0], COMPACTED_SOON[1], "segment.bytes=1024", "delete.retention.ms=500"],
    );
    produce(&cluster, 0..400, 385);
    let wait_for_records = |node, count| {
        let what = format!("node {node} has {count} records");
        wait_for(&what, DEADLINE, || stored_records(&cluster, node, "t").filter(|stored| *stored == count));
    };
    for (node, count) in [(1, 385), (2, 385), (3, 400)] {
        wait_for_records(node, count);
    }
    // The first segment loses all batches but one. No CRC shows that.
    cluster.kill(3);
    let path = folder_of(&cluster, 3, "t").join("00000000000000000000.log");
    let bytes = std::fs::read(&path).expect("a segment");
    let first = 12 + u32::from_be_bytes(bytes[8..12].try_into().expect("four bytes")) as usize;
    std::fs::write(&path, &bytes[..if first < bytes.len() { first } else { 0 }]).expect("cut");
    cluster.start_node(3);
    configure(&cluster, ResourceSpecifier::Broker(3), &["log.cleaner.enable=true"]).await;
    wait_for_metric(&cluster, 3, "highwater_compaction_failures_total", |failures| failures >= 1.0);
    wait_for_records(3, 385);
    wait_for_values(&cluster, "no value is lost", 15..400);

    let producer: FutureProducer = client(&cluster).create().expect("a producer");
    producer.send(FutureRecord::<_, ()>::to("t").key("15"), DEADLINE).await.expect("a tombstone");
    (1..=3).for_each(|node| wait_for_records(node, 384));
}

/// Writes one batch to topic `t`.
fn write_batch(producer: &BaseProducer, records: &[(&str, Option<&[u8]>)]) {
    for (key, value) in records {
        let record = BaseRecord { payload: *value, ..BaseRecord::<str, [u8]>::to("t").key(*key) };
        producer.send(record).map_err(|(error, _)| error).expect("queued");
    }
    producer.flush(DEADLINE).expect("delivered");
}

/// Lets a client read a log with empty batches at its start, in its middle and at its end.
fn read_past_empty_batches(name: &str, program: Option<Command>) {
    let Some(mut program) = program else { return };
    let sets = [OFTEN, "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0"];
    let cluster = Cluster::start(name, 1, &sets);
    let configs = [COMPACTED_SOON[0], COMPACTED_SOON[1], "segment.bytes=2048", "delete.retention.ms=0"];
    cluster.create_topic("t", 1, 1, &configs);
    let producer: BaseProducer = client(&cluster).create().expect("a producer");
    for key in ["old", "old", "a", "old", "old", "b", "old"] {
        // Each value fills a segment, which therefore never grows together with an emptied one.
        write_batch(&producer, &[(key, Some(&[7; 1_950]))]);
    }
    write_batch(&producer, &[("old", None)]);
    wait_for("only two records are left", DEADLINE, || stored_records(&cluster, 1, "t").filter(|count| *count == 2));
    let offsets: Vec<i64> = read_all(&cluster.bootstrap(), "t", 1).into_iter().map(|(_, offset, ..)| offset).collect();
    assert_eq!(offsets, [2, 5], "librdkafka reaches the end");

    let output = program.args([&cluster.bootstrap(), "t"]).output().expect("the client starts");
    let complaints = String::from_utf8_lossy(&output.stderr);
    assert_eq!(String::from_utf8_lossy(&output.stdout), "2 a\n5 b\n8 last\n", "{complaints}");
    assert!(output.status.success(), "{complaints}");
}

#[test]
fn kafkajs_reads_a_compacted_topic() {
    read_past_empty_batches("compacted-kafkajs", programs::node("reader.js"));
}

#[test]
fn kafka_go_reads_a_compacted_topic() {
    read_past_empty_batches("compacted-kafka-go", programs::go("segmentio"));
}

#[test]
fn a_batch_that_expands_to_70_megabytes_is_compacted() {
    let cluster = Cluster::start("compacted-large", 1, &[OFTEN]);
    let configs = [COMPACTED_SOON[0], COMPACTED_SOON[1], "max.message.bytes=2000000", "delete.retention.ms=0"];
    cluster.create_topic("t", 1, 1, &configs);
    let mut config = client(&cluster);
    config.set("compression.codec", "zstd").set("message.max.bytes", "100000000");
    let producer: BaseProducer = config.create().expect("a producer");
    write_batch(&producer, &[("large", Some(&vec![0; 70_000_000]))]);
    write_batch(&producer, &[("kept", Some(b"1"))]);
    write_batch(&producer, &[("large", None)]);
    wait_for_values(&cluster, "the large value and its tombstone are gone", 1..2);
}
