//! The service `Records` on three nodes.

use super::client::{Client, newest, record, values};
use super::writers::{self, DEADLINE};
use crate::support::{Cluster, leaders, wait_for};
use highwater::proto::admin::*;
use rdkafka::producer::{BaseRecord, Producer};
use tonic::Code;

#[test]
fn any_node_lists_searches_and_sends_records_and_names_what_it_cannot_read() {
    let cluster = Cluster::start("records", 3, &[]);
    cluster.create_topic("t", 3, 1, &[]);
    let first_ms = highwater::platform::clock::wall_ms() - 60_000;
    writers::numbered(&cluster, "t", 30, first_ms);
    let client = Client::plain(&cluster.admin(1));

    pages_begin_at_either_end_an_offset_or_a_time(&client, first_ms);
    a_tail_gets_each_sent_record_once(&cluster, &client);
    a_topic_refuses_what_it_would_refuse_a_producer(&cluster, &client);
    only_committed_records_are_listed(&cluster, &client);

    let before = whole(&client, newest("t"));
    let lost = leaders::partitions(&cluster, "t").unwrap().iter().position(|(leader, _)| *leader == 3).unwrap();
    cluster.kill(3);
    let request = ListRecordsRequest { cursors: before.older.clone(), ..newest("t") };
    let page = client.list(request).unwrap();
    assert!(page.problems.iter().any(|problem| problem.starts_with(&format!("partition {lost}:"))), "{page:?}");
    assert!(!page.records.is_empty() && page.records.iter().all(|record| record.partition != lost as i32));
    assert_eq!(page.older[lost], before.older[lost], "the cursor waits for the partition");
}

/// Returns a page to which every leader has contributed.
fn whole(client: &Client, request: ListRecordsRequest) -> ListRecordsResponse {
    wait_for("all leaders respond", DEADLINE, || {
        Some(client.list(request.clone()).unwrap()).filter(|page| page.problems.is_empty())
    })
}

fn all_pages(client: &Client, mut request: ListRecordsRequest) -> Vec<String> {
    let mut listed = Vec::new();
    loop {
        let page = whole(client, request.clone());
        listed.extend(values(&page.records));
        request.cursors = if request.forward { page.newer } else { page.older };
        if !page.more {
            return listed;
        }
    }
}

fn numbered(numbers: impl IntoIterator<Item = i32>) -> Vec<String> {
    numbers.into_iter().map(|number| format!("record {number}")).collect()
}

fn pages_begin_at_either_end_an_offset_or_a_time(client: &Client, first_ms: i64) {
    let forward = ListRecordsRequest { forward: true, ..newest("t") };
    assert_eq!(all_pages(client, newest("t")), numbered((0..150).rev()));
    assert_eq!(all_pages(client, ListRecordsRequest { limit: 7, ..forward.clone() }), numbered(0..150));
    let time_ms = Some(first_ms + 100);
    assert_eq!(all_pages(client, ListRecordsRequest { time_ms, ..forward.clone() }), numbered(100..150));
    assert_eq!(all_pages(client, ListRecordsRequest { time_ms, ..newest("t") }), numbered((0..100).rev()));
    let from_offset = ListRecordsRequest { partition: Some(1), offset: Some(48), ..forward };
    assert_eq!(all_pages(client, from_offset), numbered([145, 148]));
    let search = ListRecordsRequest { search: "ReCord 14".into(), limit: 4, ..newest("t") };
    assert_eq!(all_pages(client, search), numbered((140..150).rev().chain([14])));
    let cut = whole(client, ListRecordsRequest { field_bytes_max: 3, ..newest("t") }).records.remove(0);
    assert_eq!((cut.value(), cut.value_bytes, cut.key_bytes), (&b"rec"[..], 10, 200));
    for (request, code) in [
        (newest("missing"), Code::NotFound),
        (ListRecordsRequest { partition: Some(3), ..newest("t") }, Code::NotFound),
        (ListRecordsRequest { time_ms: Some(-1), ..newest("t") }, Code::InvalidArgument),
    ] {
        assert_eq!(client.list(request).unwrap_err().code(), code);
    }
}

fn a_tail_gets_each_sent_record_once(cluster: &Cluster, client: &Client) {
    let java = writers::producer(cluster, "partitioner", "murmur2_random");
    let mut tail = ListRecordsRequest { forward: true, cursors: whole(client, newest("t")).newer, ..newest("t") };
    for key in ["a", "b", "c", "d", "e", "f"] {
        let headers = vec![RecordHeader { key: "h".into(), value: None }; 2];
        let sent =
            client.send(SendRecordRequest { headers: headers.clone(), ..record("t", Some(key), "ours") }).unwrap();
        java.send(BaseRecord::to("t").key(key).payload("theirs")).expect("queued");
        java.flush(DEADLINE).expect("written");
        let page = whole(client, tail.clone());
        assert_eq!(values(&page.records), ["ours", "theirs"]);
        assert!(page.records.iter().all(|record| record.partition == sent.partition), "{page:?}");
        assert_eq!((page.records[0].offset, &page.records[0].headers), (sent.offset, &headers));
        tail.cursors = page.newer;
    }
}

fn a_topic_refuses_what_it_would_refuse_a_producer(cluster: &Cluster, client: &Client) {
    cluster.create_topic("strict", 1, 3, &["cleanup.policy=compact", "max.message.bytes=200"]);
    for (request, words) in [
        (record("strict", None, "v"), "without a key"),
        (record("strict", Some("k"), &"v".repeat(200)), "max.message.bytes"),
        (record("__consumer_offsets", Some("k"), "v"), "internal topic"),
    ] {
        let refusal = client.send(request).unwrap_err();
        assert!(refusal.code() == Code::InvalidArgument && refusal.message().contains(words), "{refusal}");
    }
    client.send(SendRecordRequest { value: None, ..record("strict", Some("k"), "") }).expect("a tombstone");
    let stored = whole(client, newest("strict")).records;
    assert!(matches!(&stored[..], [Record { offset: 0, value: None, .. }]), "{stored:?}");
}

fn only_committed_records_are_listed(cluster: &Cluster, client: &Client) {
    cluster.create_topic("txn", 1, 3, &[]);
    let open = writers::transactions(cluster, "txn");
    assert_eq!(all_pages(client, ListRecordsRequest { limit: 1, ..newest("txn") }), ["second", "first"]);
    let tail = ListRecordsRequest { forward: true, cursors: whole(client, newest("txn")).newer, ..newest("txn") };
    open.commit_transaction(DEADLINE).expect("committed");
    wait_for("the tail shows the transaction", DEADLINE, || {
        (all_pages(client, tail.clone()) == ["open"]).then_some(())
    });
}
