//! Every reader reads a batch that a leader has accepted, however far it expands, and also on a node with less memory.

use super::*;
use crate::records::client::{Client, newest};
use crate::security::fixture::{Connection, produce_request};
use bytes::Bytes;
use highwater::platform::clock::wall_ms;
use highwater::proto::admin::ListRecordsRequest;
use highwater::records::builder::BatchBuilder;
use highwater::records::compression::Compression;
use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

const RECORDS: i64 = 160;
const VALUE_BYTES: usize = 500_000;
pub const LARGE_MESSAGES: &str = "max.message.bytes=2000000";
const LARGE_NODE: &str = "highwater.memory.max.bytes=2147483648";
const SMALL_NODE: &str = "highwater.memory.max.bytes=268435456";

fn value(number: i64) -> String {
    format!("record {number:03} {}", "x".repeat(VALUE_BYTES - 11))
}

/// Returns a batch that expands to 80 MB. Its 80 keys name the schema with the id 1.
pub fn large_batch(first_ms: i64) -> Bytes {
    let mut batch = BatchBuilder::new().compression(Compression::Zstd);
    for number in 0..RECORDS {
        let key = format!("\0\0\0\0\x01{}", number % 80);
        batch.append(first_ms + number, Some(key.as_bytes()), Some(value(number).as_bytes()), &[]);
    }
    batch.build().unwrap()
}

fn produce(cluster: &Cluster, topic: &str, batch: &Bytes) {
    let first_node = format!("127.0.0.1:{}", cluster.kafka_port(1));
    let response = Connection::open(&first_node).call(9, &produce_request(topic, batch.clone()));
    let row = &response.responses[0].partition_responses[0];
    assert_eq!(row.error_code, 0, "{topic}: {:?}", row.error_message);
}

fn restart_with(cluster: &Cluster, memory: &str) {
    cluster.dev(&["stop"]).assert_ok("dev stop");
    cluster.dev(&["--detach", "--set", memory]).assert_ok("dev --detach");
}

/// Returns the numbers of the records that `consume` prints.
fn consumed(cluster: &Cluster, arguments: &str) -> Vec<i64> {
    let printed = run(cluster, &format!("timeout 90 highwater consume {arguments}"));
    let number = |line: &str| line.get(7..10)?.parse().ok().filter(|number| line == value(*number));
    printed.lines().map(|line| number(line).unwrap_or_else(|| panic!("{arguments}: {line:.40}"))).collect()
}

/// Follows the cursors until it has three records. Returns the offsets, and the words about skipped records.
fn listed(cluster: &Cluster, mut request: ListRecordsRequest) -> (Vec<i64>, Vec<String>) {
    let (client, mut offsets, mut skipped) = (Client::plain(&cluster.admin(1)), Vec::new(), Vec::new());
    wait_for("the last page", DEADLINE, || {
        let page = client.list(request.clone()).ok()?;
        // A busy leader may not respond in time.
        page.problems.iter().all(|problem| problem.contains("skipped")).then_some(())?;
        offsets.extend(page.records.iter().map(|record| record.offset));
        skipped.extend(page.problems);
        request.cursors = if request.forward { page.newer } else { page.older };
        (!page.more || offsets.len() >= 3).then_some(())
    });
    (offsets, skipped)
}

fn offset_at(cluster: &Cluster, timestamp: i64) -> i64 {
    let partitions = vec![ListOffsetsPartition::default().with_timestamp(timestamp)];
    let topic = ListOffsetsTopic::default()
        .with_name(kafka_protocol::protocol::StrBytes::from_static_str("jobs").into())
        .with_partitions(partitions);
    let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
    Connection::open(&cluster.bootstrap()).call(7, &request).topics[0].partitions[0].offset
}

#[test]
fn a_batch_of_80_mb_passes_through_every_reader_of_a_small_node() {
    let sets = [LARGE_NODE, "log.cleaner.backoff.ms=100"];
    let cluster = Cluster::start("large-batch", 1, &[&SETTINGS[..], &sets].concat());
    let (first_ms, directory) = (wall_ms() - 60_000, cluster.node_dir(1));
    let batch = large_batch(first_ms);
    let schema = cluster.dir.join("key.avsc");
    std::fs::write(&schema, r#""bytes""#).unwrap();
    run(&cluster, &format!("highwater schema register checked-key {}", schema.display()));
    cluster.create_topic("dlq.jobs", 1, 1, &[ACCEPTS_LETTERS]);
    cluster.create_topic("due", 1, 1, &[]);
    for (topic, configs) in [
        ("jobs", &[][..]),
        ("keyed", &[]),
        ("recoded", &["compression.type=lz4"]),
        ("checked", &["highwater.key.schema.validation=id"]),
        ("later", &["highwater.schedule.target=due", "highwater.schedule.paused=true"]),
    ] {
        cluster.create_topic(topic, 1, 1, &[&[LARGE_MESSAGES], configs].concat());
        produce(&cluster, topic, &batch);
    }
    run(&cluster, "highwater topic config set jobs max.message.bytes=1000");
    restart_with(&cluster, SMALL_NODE);
    cluster.wait_served("jobs");

    let all = Vec::from_iter(0..RECORDS);
    assert_eq!(consumed(&cluster, "jobs --from-beginning --until-end"), all);
    assert_eq!(consumed(&cluster, "recoded --partition 0 --offset 159 --max 1"), [159]);
    assert_eq!([first_ms + 150, -3].map(|time| offset_at(&cluster, time)), [150, 159]);

    let three = ListRecordsRequest { limit: 3, ..newest("jobs") };
    for (request, expected) in [
        (three.clone(), vec![159, 158, 157]),
        (ListRecordsRequest { forward: true, time_ms: Some(first_ms + 150), ..three.clone() }, vec![150, 151, 152]),
        (ListRecordsRequest { search: "record 15".into(), ..three.clone() }, vec![159, 158, 157]),
        (ListRecordsRequest { search: "record 00".into(), forward: true, ..three }, vec![0, 1, 2]),
    ] {
        assert_eq!(listed(&cluster, request), (expected, Vec::new()));
    }
    let dump = format!(
        "highwater log dump {}/data/partitions/jobs-* --records | grep -c 'record 1[0-9][0-9]'",
        directory.display()
    );
    assert_eq!(run(&cluster, &dump).trim(), "60");

    configure(&cluster, "ordered", "highwater.share.order=key");
    assert_eq!(consumed(&cluster, "jobs --share ordered --max 2"), [0, 1]);
    configure(&cluster, "workers", &format!("errors.deadletterqueue.topic.name=dlq.jobs {COPY}"));
    assert_eq!(consumed(&cluster, "jobs --share workers --max 158"), all[..158]);
    assert_eq!(consumed(&cluster, "jobs --share workers --max 2 --ack reject"), [158, 159]);
    assert_eq!(consumed(&cluster, "dlq.jobs --from-beginning --max 2"), [158, 159]);
    run(&cluster, "highwater group redrive workers --revive --execute");
    assert_eq!(consumed(&cluster, "jobs --share workers --max 2"), [158, 159]);

    run(&cluster, "highwater topic config set later highwater.schedule.paused=false");
    assert_eq!(consumed(&cluster, "due --from-beginning --max 160"), all);

    run(&cluster, "highwater topic config set keyed cleanup.policy=compact max.compaction.lag.ms=200");
    wait_for("the older half is compacted away", DEADLINE, || {
        (consumed(&cluster, "keyed --from-beginning --max 1") == [80]).then_some(())
    });
}

#[test]
fn a_record_that_a_small_node_cannot_hold_is_named_and_hides_no_other() {
    let cluster = Cluster::start("large-record", 1, &[&SETTINGS[..], &[LARGE_NODE]].concat());
    cluster.create_topic("jobs", 1, 1, &[]);
    cluster.create_topic("dlq.jobs", 1, 1, &[ACCEPTS_LETTERS]);
    let mut batch = BatchBuilder::new().compression(Compression::Zstd);
    for value in [value(0), "x".repeat(40 << 20), value(2)] {
        batch.append(wall_ms(), None, Some(value.as_bytes()), &[]);
    }
    produce(&cluster, "jobs", &batch.build().unwrap());
    restart_with(&cluster, SMALL_NODE);
    cluster.wait_served("jobs");

    let (offsets, problems) = listed(&cluster, newest("jobs"));
    assert_eq!(offsets, [2, 0]);
    assert!(matches!(&problems[..], [one] if one.contains("offset 1") && one.contains("memory")), "{problems:?}");

    configure(&cluster, "workers", &format!("errors.deadletterqueue.topic.name=dlq.jobs {COPY}"));
    run(&cluster, "highwater consume jobs --share workers --max 3 --ack reject >/dev/null");
    wait_for_letters(&cluster, "workers", 3);
    let letters = records(&cluster, "dlq.jobs --from-beginning --until-end");
    let sizes = Vec::from_iter(letters.iter().map(|letter| letter["value"].as_str().map(str::len)));
    assert_eq!(sizes, [Some(VALUE_BYTES), None, Some(VALUE_BYTES)]);
    let log = cluster.log(1);
    let line = log.lines().find(|line| line.contains("dead letters get no copies")).expect("a warning");
    assert!(line.contains("max.message.bytes") && line.contains("first_offset=1"), "{line}");
}

#[test]
fn a_record_of_17_mb_is_delivered_and_gets_its_letter_on_another_node() {
    let cluster = Cluster::start("large-transfer", 2, &[&SETTINGS[..], &[LARGE_NODE]].concat());
    for (topic, node, config) in [
        ("jobs", 2, "retention.ms=-1"),
        ("later", 1, "highwater.schedule.target=jobs"),
        ("dlq.jobs", 1, ACCEPTS_LETTERS),
    ] {
        cluster.create_topic(topic, 1, 1, &["max.message.bytes=20000000", config]);
        run(&cluster, &format!("highwater topic reassign {topic} --replicas {node}"));
    }
    let bytes_in =
        |topic| run(&cluster, &format!("timeout 90 highwater consume {topic} --from-beginning --max 1 | wc -c"));
    let mut batch = BatchBuilder::new();
    batch.append(wall_ms(), None, Some(&vec![b'x'; 17_000_000]), &[]);
    cluster.wait_served("later");
    produce(&cluster, "later", &batch.build().unwrap());
    assert_eq!(bytes_in("jobs").trim(), "17000001");
    configure(&cluster, "workers", &format!("errors.deadletterqueue.topic.name=dlq.jobs {COPY}"));
    run(&cluster, "timeout 90 highwater consume jobs --share workers --max 1 --ack reject >/dev/null");
    assert_eq!(bytes_in("dlq.jobs").trim(), "17000001");
}
