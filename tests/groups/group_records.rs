//! Reads the records of groups in `__consumer_offsets`, as Burrow does, and with Kafka's own formatter.

use super::lag::commit;
use super::limits::{join, send, start, subscribe, text, wait_for_coordinator};
use crate::support::process::Process;
use crate::support::{Cluster, programs, wait_for};
use bytes::Bytes;
use highwater::wire::embedded::{assignment, plain_subscription};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{DeleteGroupsRequest, FetchRequest, SyncGroupRequest};
use kafka_protocol::records::{Record, RecordBatchDecoder};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(40);

fn read_log(cluster: &Cluster) -> Vec<Record> {
    let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(text("__consumer_offsets")).with_partitions(vec![partition]);
    let response = send(cluster, 11, &FetchRequest::default().with_topics(vec![topic]));
    let mut bytes = response.responses[0].partitions[0].records.clone().unwrap_or_default();
    RecordBatchDecoder::decode_all(&mut bytes).expect("batches").into_iter().flat_map(|batch| batch.records).collect()
}

fn values(cluster: &Cluster, group: &str) -> Vec<Option<Bytes>> {
    let is_own = |key: &Bytes| key.starts_with(&[0, 2]) && &key[4..] == group.as_bytes();
    read_log(cluster)
        .into_iter()
        .filter(|record| record.key.as_ref().is_some_and(is_own))
        .map(|record| record.value)
        .collect()
}

/// Waits until the group's last record ends with these bytes, or is a tombstone.
fn wait_last(cluster: &Cluster, group: &str, end: Option<&[u8]>) {
    wait_for(&format!("the last record of {group} ends with {end:?}"), DEADLINE, || {
        let last = values(cluster, group).pop()?;
        end.map_or(last.is_none(), |end| last.is_some_and(|last| last.ends_with(end))).then_some(())
    });
}

#[test]
fn the_offsets_topic_shows_owners_and_removed_groups() {
    let cluster = start("group-records", &["offsets.retention.check.interval.ms=500", "message.max.bytes=20000"]);
    cluster.create_topic("t", 2, 1, &[]);
    let owned = assignment(0, &[("t".to_string(), vec![0, 1])].into());
    for (group, user_bytes) in [("classic", 0), ("large", 30_000)] {
        let metadata = Bytes::from([plain_subscription(&["t"]).to_vec(), vec![0; user_bytes]].concat());
        let joined = send(&cluster, 3, &join(group, &["range"], &metadata).with_protocol_type(text("consumer")));
        let given = SyncGroupRequestAssignment::default().with_member_id(joined.member_id.clone());
        let sync = SyncGroupRequest::default()
            .with_group_id(text(group))
            .with_member_id(joined.member_id)
            .with_generation_id(joined.generation_id)
            .with_assignments(vec![given.with_assignment(owned.clone())]);
        assert_eq!(send(&cluster, 3, &sync).error_code, 0);
    }
    for group in ["new", "standalone"] {
        assert_eq!(send(&cluster, 9, &commit(group, "t", 0, 0)).topics[0].partitions[0].error_code, 0);
    }
    let beat = |group: &str, epoch| {
        let request = subscribe(group, "m").with_subscribed_topic_names(Some(vec![text("t")]));
        assert_eq!(send(&cluster, 1, &request.with_member_epoch(epoch)).error_code, 0);
    };
    beat("new", 0);
    beat("unused", 0);
    // The node most likely dies before it has written the last records.
    wait_last(&cluster, "classic", Some(&owned));
    cluster.kill_and_start_all();
    wait_for_coordinator(&cluster);
    for group in ["large", "new", "unused"] {
        wait_last(&cluster, group, Some(&owned));
    }
    assert_eq!(values(&cluster, "classic").len(), 1, "a new coordinator repeats no record");

    beat("new", -1);
    beat("unused", -1);
    wait_last(&cluster, "new", Some(&[0; 4]));
    send(&cluster, 2, &DeleteGroupsRequest::default().with_groups_names(vec![text("new"), text("standalone")]));
    for group in ["new", "standalone", "unused"] {
        wait_last(&cluster, group, None);
    }

    let Some(java) = programs::java("Tools") else { return };
    let said = Process::start("tools", java, cluster.dir.join("tools.log")).ask(&format!(
        "org.apache.kafka.tools.consumer.ConsoleConsumer --bootstrap-server {} --topic __consumer_offsets \
         --partition 0 --offset earliest --max-messages {} \
         --formatter org.apache.kafka.tools.consumer.GroupMetadataMessageFormatter",
        cluster.bootstrap(),
        read_log(&cluster).len()
    ));
    let member = r#""memberId":"m","groupInstanceId":null,"clientId":"test","clientHost":"/127.0.0.1""#;
    for part in [r#""protocol":"range""#, member, r#""members":[]"#, r#"{"group":"new"}},"value":null"#] {
        assert!(said.contains(part), "no {part} in {said}");
    }
}
