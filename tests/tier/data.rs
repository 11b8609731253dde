//! Tiered topics on real nodes with a directory as their bucket, and unchanged clients that read them.

use super::support::{self, DEADLINE};
use crate::support::load::read_all;
use crate::support::metrics::sum;
use crate::support::{Cluster, Finished, leaders, programs, wait_for};
use crate::transactions::wire::{connect, exchange, receive};
use bytes::BytesMut;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{FetchRequest, ListOffsetsRequest, TopicName};
use kafka_protocol::protocol::Encodable;
use rdkafka::config::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use std::io::Write;
use std::ops::Range;
use std::path::Path;

const TIERED: [&str; 4] =
    ["remote.storage.enable=true", "internal.segment.bytes=2048", "local.retention.bytes=1", "retention.ms=-1"];
const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

fn start(name: &str, nodes: u16, bucket: &Path) -> Cluster {
    support::start(name, nodes, &[format!("highwater.tier.url={}", bucket.display())], &["log.cleaner.backoff.ms=50"])
}

fn producer(cluster: &Cluster, config: (&str, &str)) -> BaseProducer {
    let mut client = ClientConfig::new();
    client.set("bootstrap.servers", cluster.bootstrap()).set("batch.num.messages", "10").set(config.0, config.1);
    client.create().expect("a producer")
}

fn time_of(number: i64) -> i64 {
    1_700_000_000_000 + number * 1_000
}

/// Writes each number as a value, with its remainder by 20 as the key.
fn send(producer: &BaseProducer, topic: &str, numbers: Range<i64>) {
    for number in numbers {
        let (key, value) = ((number % 20).to_string(), number.to_string());
        producer.send(BaseRecord::to(topic).key(&key).payload(&value).timestamp(time_of(number))).expect("queued");
    }
    producer.flush(DEADLINE).expect("delivered");
}

/// Reads the numbers that a read_committed consumer gets.
fn numbers(cluster: &Cluster, topic: &str) -> Vec<i64> {
    let values = read_all(&cluster.bootstrap(), topic, 1).into_iter().map(|(.., value)| value);
    values.map(|value| String::from_utf8(value).unwrap().parse().unwrap()).collect()
}

fn name(topic: &str) -> TopicName {
    TopicName(topic.to_string().into())
}

/// Asks for an offset of partition 0 with version 11, which has the fields of version 10. `None` after an error.
fn list_offset(cluster: &Cluster, node: u16, topic: &str, timestamp: i64) -> Option<i64> {
    let partition = ListOffsetsPartition::default().with_timestamp(timestamp).with_current_leader_epoch(-1);
    let topics = vec![ListOffsetsTopic::default().with_name(name(topic)).with_partitions(vec![partition])];
    let mut socket = connect(&format!("127.0.0.1:{}", cluster.kafka_port(node)));
    let mut frame = BytesMut::from(&[0, 0, 0, 0, 0, 2, 0, 11, 0, 0, 0, 0, 0, 0, 0][..]);
    ListOffsetsRequest::default().with_topics(topics).encode(&mut frame, 10).unwrap();
    frame[3] = u8::try_from(frame.len() - 4).unwrap();
    socket.write_all(&frame).ok()?;
    let row = receive::<ListOffsetsRequest>(&mut socket, 10)?.topics.remove(0).partitions.remove(0);
    (row.error_code == 0).then_some(row.offset)
}

fn wait_for_offset(cluster: &Cluster, node: u16, topic: &str, query: i64, at_least: i64) -> i64 {
    wait_for(&format!("offset {query} of {topic} reaches {at_least}"), DEADLINE, || {
        list_offset(cluster, node, topic, query).filter(|offset| *offset >= at_least)
    })
}

/// Returns the error and the bytes of a fetch outside of a session.
fn fetch(cluster: &Cluster, offset: i64) -> (Option<ResponseError>, usize) {
    let partition = FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(1 << 20);
    let topics = vec![FetchTopic::default().with_topic(name("t")).with_partitions(vec![partition])];
    let request = FetchRequest::default().with_max_wait_ms(30_000).with_min_bytes(1).with_topics(topics);
    let response = exchange(&cluster.bootstrap(), 12, &request).expect("a response");
    let data = &response.responses[0].partitions[0];
    (ResponseError::try_from_code(data.error_code), data.records.as_ref().map_or(0, |records| records.len()))
}

/// Reads the topic `t` with Kafka's Java client. Its numbers from 300 to 599 are aborted, and all are uploaded.
fn read_with_java(cluster: &Cluster) {
    let Some(mut java) = programs::java("TieredReader") else { return };
    let local_start = wait_for_offset(cluster, 1, "t", EARLIEST_LOCAL, 1_000);
    wait_for_offset(cluster, 1, "t", EARLIEST_PENDING_UPLOAD, 1_203);
    let output = java.args([&cluster.bootstrap(), "t", &time_of(250).to_string()]).output().expect("java starts");
    let said = Finished { command: "TieredReader".to_string(), output }.assert_ok("Java's reads").stdout();
    let expected = [
        format!("read_uncommitted all {:?}", Vec::from_iter(0..1_200)),
        format!("read_uncommitted since {:?}", Vec::from_iter(250..1_200)),
        format!("read_committed all {:?}", Vec::from_iter((0..300).chain(600..1_200))),
        format!("read_committed since {:?}", Vec::from_iter((250..300).chain(600..1_200))),
        "earliest 0".into(),
        "latest-tiered 1202".into(),
        "earliest-pending-upload 1203".into(),
        // The last marker has the time of today.
        "max-timestamp 902".into(),
    ];
    for line in expected {
        assert!(said.lines().any(|said| said == line), "{line} is not in {said}");
    }
    let of_java = said.lines().find_map(|line| line.strip_prefix("earliest-local ")?.parse::<i64>().ok());
    assert!(of_java.is_some_and(|offset| (local_start..=1_203).contains(&offset)), "{said}");
}

#[test]
fn clients_read_seek_and_delete_across_the_border_while_the_store_comes_and_goes() {
    let directory = tempfile::tempdir().unwrap();
    let (bucket, away) = (directory.path().join("bucket"), directory.path().join("away"));
    let cluster = start("tier-border", 1, &bucket);
    cluster.create_topic("t", 1, 1, &TIERED);
    let transactional = producer(&cluster, ("transactional.id", "border"));
    transactional.init_transactions(DEADLINE).expect("a producer id");
    for (numbers, commits) in [(0..300, true), (300..600, false), (600..900, true)] {
        transactional.begin_transaction().expect("begun");
        send(&transactional, "t", numbers);
        let ended = if commits {
            transactional.commit_transaction(DEADLINE)
        } else {
            transactional.abort_transaction(DEADLINE)
        };
        ended.expect("ended");
    }
    assert_eq!(wait_for_offset(&cluster, 1, "t", EARLIEST_PENDING_UPLOAD, 903), 903, "a quiet partition is uploaded");
    assert_eq!(list_offset(&cluster, 1, "t", LATEST_TIERED), Some(902));
    wait_for_offset(&cluster, 1, "t", EARLIEST_LOCAL, 700);

    // After a restart the cache is empty.
    cluster.kill_and_start_all();
    cluster.wait_served("t");
    std::fs::rename(&bucket, &away).unwrap();
    assert_eq!(fetch(&cluster, 0).0, Some(ResponseError::KafkaStorageError));
    send(&producer(&cluster, ("acks", "all")), "t", 900..1_200);
    assert!(matches!(fetch(&cluster, 903), (None, 1..)), "the disk keeps what the bucket lacks");
    assert_eq!(list_offset(&cluster, 1, "t", EARLIEST), Some(0));
    support::remount(&away, &bucket);

    wait_for_offset(&cluster, 1, "t", EARLIEST_LOCAL, 1_000);
    assert_eq!(numbers(&cluster, "t"), (0..300).chain(600..1_200).collect::<Vec<_>>());
    assert_eq!(list_offset(&cluster, 1, "t", time_of(250) - 1), Some(250));
    read_with_java(&cluster);
    assert!(sum(&cluster, &[1], "highwater_tier_read_bytes_total") > Some(0.0));
    assert!(sum(&cluster, &[1], "highwater_tier_read_errors_total") > Some(0.0));

    cluster.cli(1, &["topic", "purge", "t", "--partition", "0", "--before-offset", "655"]).assert_ok("topic purge");
    assert_eq!(fetch(&cluster, 654).0, Some(ResponseError::OffsetOutOfRange));
    assert_eq!(numbers(&cluster, "t"), (653..1_200).collect::<Vec<_>>());

    let set = |configs: &[&str]| cluster.cli(1, &[&["topic", "config", "set", "t"], configs].concat());
    assert!(set(&["remote.storage.enable=false"]).stderr().contains("remote.log.delete.on.disable=true"));
    assert!(set(&["retention.bytes=0"]).stderr().contains("must not exceed retention.bytes"));
    set(&["remote.storage.enable=false", "remote.log.delete.on.disable=true"]).assert_ok("turning tiering off");
    wait_for_offset(&cluster, 1, "t", EARLIEST, 1_000);

    cluster.create_topic(
        "keys",
        1,
        1,
        &[&TIERED[..], &["cleanup.policy=compact", "min.cleanable.dirty.ratio=0"]].concat(),
    );
    send(&producer(&cluster, ("enable.idempotence", "true")), "keys", 0..600);
    wait_for("the bucket is compacted", DEADLINE, || numbers(&cluster, "keys").into_iter().eq(580..600).then_some(()));
}

#[test]
fn an_emptied_replica_copies_only_the_tail_and_no_record_is_lost_in_failovers() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = start("tier-tail", 3, directory.path());
    cluster.create_topic("t", 1, 3, &TIERED);
    leaders::wait_in_sync(&cluster, "t");
    let leader = |cluster: &Cluster| {
        wait_for("a leader", DEADLINE, || u16::try_from(leaders::partitions(cluster, "t")?[0].0).ok())
    };
    let first = leader(&cluster);
    let (emptied, third) = (first % 3 + 1, (first + 1) % 3 + 1);
    let writer = producer(&cluster, ("enable.idempotence", "true"));
    send(&writer, "t", 0..400);
    wait_for_offset(&cluster, first, "t", EARLIEST_LOCAL, 200);

    cluster.kill(emptied);
    std::fs::remove_dir_all(cluster.node_dir(emptied).join("data")).unwrap();
    cluster.start_node(emptied);
    wait_for("the replica begins at the tiered end", DEADLINE, || {
        sum(&cluster, &[emptied], "highwater_tier_restarts_total").filter(|restarts| *restarts >= 1.0)
    });
    leaders::wait_in_sync(&cluster, "t");
    // Without that vote the quorum would not outlive another node.
    wait_for("the emptied node votes", DEADLINE, || cluster.log(emptied).contains("votes now").then_some(()));
    for (node, numbers) in [(first, 400..500), (third, 500..600)] {
        cluster.kill(node);
        send(&writer, "t", numbers);
        cluster.start_node(node);
        leaders::wait_in_sync(&cluster, "t");
    }
    assert_eq!(numbers(&cluster, "t"), (0..600).collect::<Vec<_>>());
}
