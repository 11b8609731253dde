//! Crowds of groups and transactional ids: they are refused in time, and leave nothing behind.

use crate::groups::limits::{join, send, start, text};
use crate::support::{Cluster, metrics, wait_for};
use bytes::Bytes;
use highwater::wire::error_code::ErrorCode;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::*;
use std::path::Path;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(180);

/// Commits 40 KB of offsets.
fn commit(cluster: &Cluster, group: &str) -> i16 {
    let row = OffsetCommitRequestPartition::default().with_committed_metadata(Some(text(&"m".repeat(4_000))));
    let rows = (0..10).map(|partition| row.clone().with_partition_index(partition)).collect();
    let topic = OffsetCommitRequestTopic::default().with_name(text("t")).with_partitions(rows);
    let request = OffsetCommitRequest::default().with_group_id(text(group)).with_topics(vec![topic]);
    send(cluster, 5, &request).topics[0].partitions[0].error_code
}

fn init(cluster: &Cluster, id: &str) -> InitProducerIdResponse {
    let request = InitProducerIdRequest::default().with_transactional_id(Some(text(id)));
    send(cluster, 1, &request.with_transaction_timeout_ms(60_000))
}

fn start_with_transactions(name: &str, sets: &[&str]) -> Cluster {
    let cluster = start(name, &[&["transaction.state.log.num.partitions=1"], sets].concat());
    cluster.create_topic("t", 10, 1, &[]);
    wait_for("the transaction coordinator has loaded", DEADLINE, || {
        send(&cluster, 3, &FindCoordinatorRequest::default().with_key(text("first")).with_key_type(1));
        (init(&cluster, "first").error_code == 0).then_some(())
    });
    cluster
}

/// Returns the size of the segments of both internal topics below a path.
fn internal_bytes(path: &Path) -> u64 {
    if let Ok(entries) = std::fs::read_dir(path) {
        return entries.flatten().map(|entry| internal_bytes(&entry.path())).sum();
    }
    let name = path.to_string_lossy();
    let counts =
        name.ends_with(".log") && (name.contains("__consumer_offsets") || name.contains("__transaction_state"));
    path.metadata().ok().filter(|_| counts).map_or(0, |file| file.len())
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn the_markers_of_transactions_without_records_keep_within_the_memory_for_producers() {
    let cluster = start_with_transactions("empty-transactions", &["highwater.memory.max.bytes=134217728"]);
    cluster.create_topic("wide", 100, 1, &[]);
    let abort = |id: &str, producer: ProducerId, topic: &str, count: i32| {
        let topic = add_partitions_to_txn_request::AddPartitionsToTxnTopic::default().with_name(text(topic));
        let add = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text(id))
            .with_v3_and_below_producer_id(producer)
            .with_v3_and_below_topics(vec![topic.with_partitions((0..count).collect())]);
        let end = EndTxnRequest::default().with_transactional_id(text(id)).with_producer_id(producer);
        send(&cluster, 3, &add).results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code == 0
            && send(&cluster, 3, &end).error_code == 0
    };
    let running = init(&cluster, "running").producer_id;
    assert!(abort("running", running, "t", 10));
    let jobs = Vec::from_iter((0..700).map(|n| n.to_string()).map(|id| (init(&cluster, &id).producer_id, id)));
    let aborted = jobs.iter().take_while(|(producer, id)| abort(id, *producer, "wide", 100)).count();
    let of_producers = |name| metrics::sum(&cluster, &[1], &format!(r#"highwater_memory_{name}{{share="producers"}}"#));
    assert!(of_producers("used_bytes").unwrap() <= of_producers("limit_bytes").unwrap(), "after {aborted} jobs");
    wait_for("the application goes on", DEADLINE, || abort("running", running, "wide", 100).then_some(()));
}

#[test]
fn a_small_node_refuses_new_state_and_keeps_the_old() {
    let cluster = start_with_transactions("crowded-coordinators", &["highwater.memory.max.bytes=134217728"]);
    let assert_refused = |request: &dyn Fn(&str) -> i16| {
        let refusal = (0..500).map(|number| (number, request(&number.to_string()))).find(|(_, code)| *code != 0);
        assert!(
            matches!(refusal, Some((10.., code)) if code == ErrorCode::CoordinatorLoadInProgress.code()),
            "{refusal:?}"
        );
    };
    let first = init(&cluster, "first");
    let subscription = Bytes::from(vec![0; 100_000]);
    assert_refused(&|group| commit(&cluster, group));
    assert_refused(&|group| send(&cluster, 3, &join(group, &["a"], &subscription)).error_code);
    assert_refused(&|id| init(&cluster, &format!("{id:30000}")).error_code);
    assert_eq!(init(&cluster, "first").producer_id, first.producer_id);
    let listed = send(&cluster, 4, &ListGroupsRequest::default().with_states_filter(vec![text("Empty")]));
    assert_eq!(commit(&cluster, &listed.groups[0].group_id), 0);
}

#[test]
fn the_log_of_a_coordinator_follows_its_offsets() {
    let cluster = start_with_transactions("repeated-commits", &["log.cleaner.backoff.ms=100"]);
    (0..150).for_each(|_| assert_eq!(commit(&cluster, "g"), 0));
    wait_for("compaction removes most of the 6 MB", DEADLINE, || {
        (1..2 << 20).contains(&internal_bytes(&cluster.node_dir(1))).then_some(())
    });
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn expired_groups_and_transactions_leave_the_disk() {
    let cluster = start_with_transactions(
        "expired-state",
        &[
            "log.cleaner.backoff.ms=200",
            "log.cleaner.delete.retention.ms=1000",
            "log.retention.check.interval.ms=1000",
            "offsets.retention.check.interval.ms=1000",
            "offsets.retention.minutes=1",
            "producer.id.expiration.ms=90000",
            "transaction.remove.expired.transaction.cleanup.interval.ms=1000",
            "transactional.id.expiration.ms=20000",
        ],
    );
    for id in (0..300).map(|number| number.to_string()) {
        let producer = init(&cluster, &id);
        let rows = vec![TxnOffsetCommitRequestPartition::default()];
        let offsets = TxnOffsetCommitRequest::default()
            .with_transactional_id(text(&id))
            .with_group_id(text(&id))
            .with_producer_id(producer.producer_id)
            .with_topics(vec![TxnOffsetCommitRequestTopic::default().with_name(text("t")).with_partitions(rows)]);
        assert_eq!(send(&cluster, 5, &offsets).topics[0].partitions[0].error_code, 0);
        let end = EndTxnRequest::default().with_transactional_id(text(&id)).with_producer_id(producer.producer_id);
        assert_eq!(send(&cluster, 5, &end.with_committed(true)).error_code, 0);
    }
    assert!(internal_bytes(&cluster.node_dir(1)) > 40_000);
    wait_for("the internal topics are nearly empty", DEADLINE, || {
        (internal_bytes(&cluster.node_dir(1)) < 15_000).then_some(())
    });
    assert!(send(&cluster, 4, &ListGroupsRequest::default()).groups.is_empty());
}
