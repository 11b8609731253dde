//! A start after a crash reads little, and brings back no producer that has expired.

use crate::support::powered::{PowerCutCluster, Under};
use crate::support::{Cluster, leaders, run, wait_for};
use highwater::client::connection::Connection;
use highwater::ids::{ProducerEpoch, ProducerId};
use highwater::records::builder::BatchBuilder;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{DescribeProducersRequest, ProduceRequest, TopicName};
use kafka_protocol::protocol::{Request, StrBytes};
use powercut::Policy;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;
use tokio::runtime::Builder;

const DEADLINE: Duration = Duration::from_secs(90);
const LARGE_BYTES: usize = 512 << 10;
/// A node stores no recovery point for fewer bytes.
const UNCHECKED_BYTES: u64 = 16 << 20;

fn call<T: Request>(cluster: &Cluster, node: u16, version: i16, request: &T) -> Option<T::Response> {
    let address = format!("127.0.0.1:{}", cluster.kafka_port(node));
    Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(async {
        Connection::open(&address, "test", DEADLINE).await.ok()?.call(version, request, DEADLINE).await.ok()
    })
}

fn topic() -> TopicName {
    StrBytes::from_static_str("t").into()
}

/// Sends the first batch of a producer until a node takes it, and returns its offset.
fn produce(cluster: &Cluster, producer: i64, bytes: usize) -> i64 {
    let mut batch = BatchBuilder::new().producer(ProducerId(producer), ProducerEpoch(0), 0);
    batch.append(highwater::platform::clock::wall_ms(), None, Some(&vec![7; bytes]), &[]);
    let partition = PartitionProduceData::default().with_records(batch.build().ok());
    let data = TopicProduceData::default().with_name(topic()).with_partition_data(vec![partition]);
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![data]);
    wait_for("the batch is acknowledged", DEADLINE, || {
        let outcome = |node| call(cluster, node, 9, &request)?.responses.pop()?.partition_responses.pop();
        (1..=cluster.nodes).filter_map(outcome).find(|it| it.error_code == 0).map(|it| it.base_offset)
    })
}

/// Returns how many producers a node's replica remembers.
fn count_producers(cluster: &Cluster, node: u16) -> usize {
    let asked = TopicRequest::default().with_name(topic()).with_partition_indexes(vec![0]);
    let request = DescribeProducersRequest::default().with_topics(vec![asked]);
    wait_for("the node describes its producers", DEADLINE, || {
        let partition = call(cluster, node, 0, &request)?.topics.pop()?.partitions.pop()?;
        (partition.error_code == 0).then_some(partition.active_producers.len())
    })
}

fn log_directory(cluster: &Cluster, node: u16) -> PathBuf {
    let mut entries = fs::read_dir(cluster.node_dir(node).join("data/partitions")).expect("the logs").flatten();
    entries.find(|entry| entry.file_name().to_string_lossy().starts_with("t-0.")).expect("the log").path()
}

/// Waits until the recovery point of node 1 has reached `least`, and returns its offset.
fn wait_for_point(cluster: &Cluster, least: i64) -> i64 {
    wait_for("a recovery point is stored", DEADLINE, || {
        let bytes = fs::read(log_directory(cluster, 1).join("recovery-point")).ok()?;
        Some(i64::from_be_bytes(bytes[13..21].try_into().ok()?)).filter(|offset| *offset >= least)
    })
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_start_after_a_kill_reads_neither_old_records_nor_reserved_blocks() {
    let cluster = Cluster::start("point", 1, &["highwater.scrub.bytes.per.second=0"]);
    cluster.create_topic("t", 1, 1, &["preallocate=true", "segment.bytes=268435456"]);
    (0..160).for_each(|producer| assert_eq!(produce(&cluster, producer, LARGE_BYTES), producer));
    wait_for_point(&cluster, 128);
    cluster.kill_and_start_all();
    assert_eq!([0, 159, 160].map(|producer| produce(&cluster, producer, LARGE_BYTES)), [0, 159, 160]);
    let io = fs::read_to_string(format!("/proc/{}/io", cluster.pid(1).expect("it runs"))).expect("its counts");
    let read_bytes: u64 = io.split_whitespace().nth(1).and_then(|count| count.parse().ok()).expect("rchar");
    assert!(read_bytes < 2 * UNCHECKED_BYTES, "{read_bytes}");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn records_and_producers_below_a_recovery_point_survive_power_cuts() {
    for (name, config) in [("point-sync", "retention.ms=-1"), ("point-cache", "highwater.durability=page-cache")] {
        let mut powered = PowerCutCluster::new(name, 1);
        powered.start(1, Under::Shim);
        powered.create_topic("before", 1);
        powered.cluster.create_topic("t", 1, 1, &[config]);
        let mut end = 0;
        for policy in [Policy::DropAll, Policy::Random { seed: 1 }] {
            // Each producer writes at the offset of its id. Small batches go through the journal.
            let bytes = |producer| if producer % 2 == 0 { LARGE_BYTES } else { 5_000 };
            (end..end + 70).for_each(|producer| _ = produce(&powered.cluster, producer, bytes(producer)));
            let point = wait_for_point(&powered.cluster, end + 1);
            (end + 70..end + 75).for_each(|producer| _ = produce(&powered.cluster, producer, 5_000));
            let durable_end = if name == "point-sync" { end + 75 } else { point };
            powered.kill(1);
            powered.cut(1, policy);
            powered.start(1, Under::Shim);
            end = count_producers(&powered.cluster, 1) as i64;
            assert!(end >= durable_end, "{name}, {policy:?}: {end} of {durable_end}");
            assert_eq!([end, 0, point - 1].map(|id| produce(&powered.cluster, id, 1)), [end, 0, point - 1]);
        }
        powered.stop(1);
        let directory = log_directory(&powered.cluster, 1);
        run(crate::support::HIGHWATER, &["log", "verify", &directory.to_string_lossy()]).assert_ok("log verify");
    }
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn neither_a_kill_nor_a_replica_that_catches_up_revives_expired_producers() {
    let cluster = Cluster::start("revive", 3, &["producer.id.expiration.ms=8000"]);
    cluster.create_topic("t", 1, 3, &[]);
    cluster.stop(3);
    (0..50).for_each(|producer| _ = produce(&cluster, producer, 1));
    let have_expired = || [1, 2].iter().all(|node| count_producers(&cluster, *node) == 0).then_some(());
    wait_for("the producers expire", DEADLINE, have_expired);
    cluster.start_node(3);
    leaders::wait_in_sync(&cluster, "t");
    assert_eq!(count_producers(&cluster, 3), 0);
    wait_for_point(&cluster, 50);
    cluster.kill(1);
    cluster.start_node(1);
    assert_eq!(count_producers(&cluster, 1), 0);
}
