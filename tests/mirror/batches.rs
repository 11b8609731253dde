//! Writes single batches with chosen timestamps and tombstones, and deletes records.

use super::support::{DEADLINE, consumer};
use crate::support::{Cluster, wait_for};
use crate::transactions::wire::exchange;
use highwater::records::builder::BatchBuilder;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use rdkafka::consumer::{CommitMode, Consumer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

pub const HOUR_MS: i64 = 3_600_000;
/// Lets a cluster keep ACLs and show them, and allows the tests everything.
pub const WITH_ACLS: [&str; 2] =
    ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"];

/// Writes keys and values to partition 0, with timestamps that are `age_ms` old.
#[track_caller]
pub fn write_batch(cluster: &Cluster, topic: &str, age_ms: i64, records: &[(&str, Option<&str>)]) {
    let mut batch = BatchBuilder::new();
    for (key, value) in records {
        let at_ms = highwater::platform::clock::wall_ms() - age_ms;
        batch.append(at_ms, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
    }
    let data = PartitionProduceData::default().with_records(Some(batch.build().expect("a batch")));
    let name = TopicName(StrBytes::from_string(topic.into()));
    let topic = TopicProduceData::default().with_name(name).with_partition_data(vec![data]);
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic]);
    let response = exchange(&cluster.bootstrap(), 9, &request).expect("a response");
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

/// Runs a command whose arguments have no blanks, and returns its output.
#[track_caller]
pub fn run_words(cluster: &Cluster, words: &str) -> String {
    cluster.cli(1, &Vec::from_iter(words.split(' '))).assert_ok(words).stdout()
}

#[track_caller]
pub fn purge(cluster: &Cluster, topic: &str, before: i64) {
    run_words(cluster, &format!("topic purge {topic} --partition 0 --before-offset {before}"));
}

pub fn commit(cluster: &Cluster, group: &str, topic: &str, offset: i64) {
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset(topic, 0, Offset::Offset(offset)).expect("an offset");
    let consumer = consumer(&cluster.bootstrap(), group);
    wait_for("the offset is committed", DEADLINE, || consumer.commit(&offsets, CommitMode::Sync).ok());
}
