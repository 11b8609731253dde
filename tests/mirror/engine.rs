//! The copying of records between clusters of one node: bad responses, deleted records, gaps, epochs and producers.

use super::engine_proxy::{Mode, Proxy};
use super::support::*;
use crate::support::{Cluster, HIGHWATER, shell, wait_for};
use crate::transactions::wire::exchange;
use highwater::ids::{ProducerEpoch, ProducerId};
use highwater::records::builder::BatchBuilder;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use rdkafka::config::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

const POLICY_VIOLATION: i16 = 44;

fn name(topic: &'static str) -> TopicName {
    TopicName(StrBytes::from_static_str(topic))
}

pub fn wait_end(here: &Cluster, topic: &str, end: i64) {
    wait_status(here, "l", &format!("{topic} is copied up to {end}"), |status| copied(status, topic) == end);
}

/// Waits until the status says `words`, and returns how far the topic is copied.
pub fn wait_problem(here: &Cluster, topic: &str, words: &str) -> i64 {
    copied(&wait_status(here, "l", words, |status| status.to_string().contains(words)), topic)
}

/// Waits until the metadata has a stop. The leader shows its problem a moment earlier, when `resume` finds no stop yet.
pub fn wait_stop(here: &Cluster, topic: &str, words: &str) -> i64 {
    let has_stopped =
        |status: &serde_json::Value| named(&status["topics"], topic)["reason"].to_string().contains(words);
    copied(&wait_status(here, "l", words, has_stopped), topic)
}

fn wait_start(here: &Cluster, start: i64) {
    wait_for(&format!("the log start of t follows to {start}"), DEADLINE, || {
        let described = here.cli(1, &["topic", "describe", "t", "-o", "json"]).stdout();
        let described: serde_json::Value = serde_json::from_str(&described).ok()?;
        (described["partitions"][0]["offsets"]["log_start"] == start).then_some(())
    });
}

fn change_records(response: &mut FetchResponse, change: fn(&mut Vec<u8>)) {
    for data in response.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
        if let Some(mut records) = data.records.as_ref().filter(|it| !it.is_empty()).map(|it| it.to_vec()) {
            change(&mut records);
            data.records = Some(records.into());
        }
    }
}

/// Writes one record as an idempotent producer. Returns the error code and the offset.
fn produce(cluster: &Cluster, topic: &'static str, producer: i64, sequence: i32) -> (i16, i64) {
    let mut batch = BatchBuilder::new().producer(ProducerId(producer), ProducerEpoch(0), sequence);
    batch.append(highwater::platform::clock::wall_ms(), None, Some(b"idempotent"), &[]);
    let data = produce_request::PartitionProduceData::default().with_records(Some(batch.build().expect("a batch")));
    let topic = produce_request::TopicProduceData::default().with_name(name(topic)).with_partition_data(vec![data]);
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic]);
    let response = exchange(&cluster.bootstrap(), 9, &request).expect("a response");
    let result = &response.responses[0].partition_responses[0];
    (result.error_code, result.base_offset)
}

fn new_producer(cluster: &Cluster) -> i64 {
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    wait_for("a producer id", DEADLINE, || {
        exchange(&cluster.bootstrap(), 4, &request).filter(|it| it.error_code == 0).map(|it| it.producer_id.0)
    })
}

fn send_to_missing_replica(response: &mut FetchResponse) {
    let data = &mut response.responses[0].partitions[0];
    (data.preferred_read_replica.0, data.records) = (99, None);
}

fn end_of_epoch(cluster: &Cluster, topic: &'static str, epoch: i32) -> i64 {
    let asked = offset_for_leader_epoch_request::OffsetForLeaderPartition::default().with_leader_epoch(epoch);
    let topic = offset_for_leader_epoch_request::OffsetForLeaderTopic::default().with_topic(name(topic));
    let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic.with_partitions(vec![asked])]);
    exchange(&cluster.bootstrap(), 4, &request).expect("a response").topics[0].partitions[0].end_offset
}

#[test]
fn a_cut_link_and_bad_responses_skip_and_double_no_record() {
    let (source, here) = (Cluster::start("engine-cut", 1, &SMALL), Cluster::start("engine-cut-here", 1, &SMALL));
    // Kafka 3.0 serves Fetch up to version 12, without topic ids.
    let proxy = Proxy::start(source.spare_port(), source.kafka_port(1), 12);
    source.create_topic("t", 1, 1, &[]);
    write(&source, "t", 1..=10);
    create_link(&here, &proxy.address, "l", "t");
    wait_end(&here, "t", 10);

    let faults: [(Mode, &str); 7] = [
        (Mode::Cut, "cannot reach the source"),
        (Mode::Change(|it| change_records(it, |records| records[30] ^= 1)), "the CRC is"),
        (Mode::Replace(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x07]), "Fetch v12"),
        (Mode::Change(|it| change_records(it, |records| records[2] = 1)), "malformed response"),
        (Mode::Change(|it| it.responses[0].partitions[0].high_watermark = i64::MAX), "its log spans"),
        (Mode::Change(send_to_missing_replica), "its broker 99 is not alive"),
        (Mode::Change(|it| change_records(it, |records| records[16] = 1)), "a format before Kafka 0.11"),
    ];
    let mut end = 10;
    for (mode, words) in faults {
        proxy.set(mode);
        write(&source, "t", 1..=10);
        assert_eq!(wait_problem(&here, "t", words), end, "{words}");
        if words.contains("0.11") {
            wait_stop(&here, "t", words);
        }
        proxy.set(Mode::Pass);
        mirror(&here, &["resume", "l"]).assert_ok("resume");
        end += 10;
        wait_end(&here, "t", end);
    }
    // Kafka's high watermark may be older than the records in the same response.
    proxy.set(Mode::Cut);
    (0..2).for_each(|_| write(&source, "t", 1..=10));
    proxy.set(Mode::Change(|it| it.responses[0].partitions[0].high_watermark = 90));
    wait_end(&here, "t", 90);
    proxy.set(Mode::Change(|response| response.throttle_time_ms = 300));
    wait_end(&here, "t", end + 20);
    assert_eq!(read(&here, "t"), read(&source, "t"));

    let purge = |cluster: &Cluster, before: i64| {
        cluster.cli(1, &["topic", "purge", "t", "--partition", "0", "--before-offset", &before.to_string()])
    };
    assert_refused(&purge(&here, 5), "is a mirror");
    assert_refused(&here.cli(1, &["topic", "grow", "t", "--partitions", "2"]), "from its source");
    purge(&source, 15).assert_ok("purge");
    wait_start(&here, 15);
    assert_eq!(read(&here, "t"), read(&source, "t"));

    proxy.set(Mode::Cut);
    write(&source, "t", 1..=10);
    write(&source, "t", 1..=10);
    purge(&source, end + 35).assert_ok("purge");
    proxy.set(Mode::Pass);
    assert_eq!(wait_stop(&here, "t", "before they were copied"), end + 20);
    assert_refused(&mirror(&here, &["promote", "l"]), "before they were copied");
    mirror(&here, &["resume", "l"]).assert_ok("resume");
    wait_end(&here, "t", end + 40);
    wait_start(&here, end + 35);
    assert_eq!(read(&here, "t"), read(&source, "t"));
}

#[test]
fn gaps_epochs_producers_and_transactions_carry_over() {
    let settings = [&SMALL[..], &["log.cleaner.backoff.ms=50"]].concat();
    let (source, here) = (Cluster::start("engine-kinds", 1, &settings), Cluster::start("engine-kinds-here", 1, &SMALL));
    let compacted = ["cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0"];
    source.create_topic("keys", 1, 1, &compacted);
    ["ids", "open"].iter().for_each(|topic| source.create_topic(topic, 1, 1, &[]));
    let mut written = 0;
    wait_for("compaction leaves a gap", DEADLINE, || {
        write(&source, "keys", 1..=20);
        written += 20;
        (written >= 60 && read(&source, "keys").len() <= 40).then_some(())
    });
    let of_source = new_producer(&source);
    assert_eq!([0, 1].map(|sequence| produce(&source, "ids", of_source, sequence)), [(0, 0), (0, 1)]);
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", source.bootstrap())
        .set("transactional.id", "t")
        .set("transaction.timeout.ms", "600000");
    let transactor: BaseProducer = config.create().expect("a producer");
    transactor.init_transactions(DEADLINE).expect("initialised");
    for value in ["committed", "aborted", "open"] {
        transactor.begin_transaction().expect("begun");
        transactor.send(BaseRecord::<str, str>::to("open").payload(value)).expect("sent");
        transactor.flush(DEADLINE).expect("flushed");
        match value {
            "committed" => transactor.commit_transaction(DEADLINE).expect("committed"),
            "aborted" => transactor.abort_transaction(DEADLINE).expect("aborted"),
            _ => {}
        }
    }

    create_link(&here, &source.bootstrap(), "l", ".*");
    [("keys", written), ("ids", 2), ("open", 5)].iter().for_each(|(topic, end)| wait_end(&here, topic, *end));
    here.kill(1);
    write(&source, "keys", 21..=30);
    here.start_node(1);
    wait_end(&here, "keys", written + 10);
    mirror(&here, &["verify", "l"]).assert_ok("verify");
    assert_eq!(read(&here, "open").len(), 1, "consumers wait for the open transaction");
    assert_eq!(produce(&here, "ids", of_source, 2).0, POLICY_VIOLATION);
    assert_refused(&mirror(&here, &["promote", "l", "--timeout", "1s"]), "a transaction is open at the source");

    mirror(&here, &["promote", "l", "ids", "keys"]).assert_ok("promote");
    assert_eq!(produce(&here, "ids", of_source, 1), (0, 1), "a retry across the cut-over is recognised");
    let own = new_producer(&here);
    assert!(own >= 1 << 40 && own != of_source, "{own} and {of_source}");
    assert_eq!(
        [0, 1].map(|sequence| produce(&here, "ids", own, sequence)),
        [(0, 2), (0, 3)],
        "no write looks like a retry"
    );
    assert_eq!(end_of_epoch(&here, "ids", 0), 2, "a stored epoch of the source ends with the mirrored records");
    assert_eq!(produce(&source, "ids", of_source, 2), (0, 2));
    wait_problem(&here, "ids", "after the promotion");

    mirror(&here, &["failover", "l", "--yes"]).assert_ok("failover");
    shell(r#"echo later | "$1" produce open --bootstrap "$2""#, &[HIGHWATER, &here.bootstrap()]).assert_ok("produce");
    wait_for("the open transaction is aborted", DEADLINE, || (read(&here, "open").len() == 2).then_some(()));
}
