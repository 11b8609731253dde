//! Throttle times in answers, and muted connections.

use crate::security::fixture::*;
use crate::security::quota_requests::{PRODUCER_RATE, set_quota};
use crate::support::wait_for;
use highwater::wire::error_code::ErrorCode;
use kafka_protocol::messages::*;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// Starts a node with the topic `t`. Its clients may use the quota of one second at once.
fn start(name: &str) -> (Nodes, Connection) {
    let mut nodes = Nodes::new(name, 1);
    let mut admin = nodes.set("quota.window.num", "1").start().connect(1, "plain");
    admin.create_topic("t", 1);
    (nodes, admin)
}

fn client(nodes: &Nodes, id: &str) -> Connection {
    let mut connection = nodes.connect(1, "plain");
    connection.client_id = id.into();
    connection
}

fn throttles(nodes: &Nodes, node: u16, quota: &str) -> u64 {
    let (mut stream, mut page) = (TcpStream::connect(nodes.admin(node)).unwrap(), String::new());
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n").unwrap();
    stream.read_to_string(&mut page).unwrap();
    let name = format!("highwater_quota_throttles_total{{quota=\"{quota}\"}} ");
    page.lines().find_map(|line| line.strip_prefix(&name)).expect("the metric").parse().unwrap()
}

#[test]
fn a_producer_that_ignores_throttle_times_is_muted() {
    let (nodes, mut admin) = start("quota-produce");
    set_quota(&mut admin, "client-id", PRODUCER_RATE, Some(1_000.0));
    for acks in [0, -1] {
        let (mut producer, begun) = (client(&nodes, &format!("acks {acks}")), Instant::now());
        // The second request is in the broker's buffer before the first one is answered.
        producer.send(9, &produce_request("t", batch(&[0; 1_500])).with_acks(acks));
        producer.send(9, &produce_request("t", batch(b"next")));
        if acks != 0 {
            let told = producer.receive::<ProduceRequest>(9).unwrap().throttle_time_ms;
            assert!((500..700).contains(&told), "{told}");
        }
        assert_eq!(producer.receive::<ProduceRequest>(9).unwrap().responses[0].partition_responses[0].error_code, 0);
        assert!(begun.elapsed() >= Duration::from_millis(500), "acks={acks}");
    }
    assert!(throttles(&nodes, 1, PRODUCER_RATE) >= 2);
}

#[test]
fn a_throttled_fetch_is_empty_and_its_session_goes_on() {
    let (nodes, mut admin) = start("quota-fetch");
    admin.create_topic("added", 1);
    admin.call(9, &produce_request("added", batch(&vec![0; 200_000])));
    // Each fetch has a new connection, because a throttled one is muted for minutes.
    let fetch = |request: FetchRequest| client(&nodes, "reader").call(12, &request);
    let has_records =
        |answer: &FetchResponse| answer.responses[0].partitions[0].records.as_ref().unwrap().len() > 200_000;
    let session = fetch(fetch_request("t").with_session_epoch(0)).session_id;
    set_quota(&mut admin, "client-id=reader", "consumer_byte_rate", Some(1_000.0));

    let large = fetch(fetch_request("added"));
    assert!(has_records(&large), "a batch above the quota can still be read");
    assert_eq!(large.throttle_time_ms / 1_000, 199);
    for (id, epoch) in [(0, 0), (session, 1)] {
        let empty = fetch(fetch_request("added").with_session_id(id).with_session_epoch(epoch));
        assert_eq!((empty.error_code, empty.session_id, empty.responses.len()), (0, id, 0));
        assert!(empty.throttle_time_ms > 0);
    }
    set_quota(&mut admin, "client-id=reader", "consumer_byte_rate", None);
    let next = FetchRequest::default().with_session_id(session).with_session_epoch(2);
    let next = fetch(next.with_min_bytes(1).with_max_wait_ms(30_000));
    assert!(has_records(&next), "the session has the topic that the throttled fetch added");
}

#[test]
fn request_time_counts_work_and_not_waiting() {
    let (nodes, mut admin) = start("quota-time");
    set_quota(&mut admin, "client-id=busy", "request_percentage", Some(0.000_001));
    let (mut busy, begun) = (client(&nodes, "busy"), Instant::now());
    busy.send(12, &MetadataRequest::default());
    busy.send(2, &ApiVersionsRequest::default());
    assert_eq!(busy.receive::<MetadataRequest>(12).unwrap().throttle_time_ms, 1_000);
    assert_eq!(busy.receive::<ApiVersionsRequest>(2).unwrap().throttle_time_ms, 1_000);
    assert!(begun.elapsed() >= Duration::from_secs(1));

    set_quota(&mut admin, "client-id=parked", "request_percentage", Some(20.0));
    let (mut parked, request) = (client(&nodes, "parked"), fetch_request("t").with_min_bytes(1).with_max_wait_ms(400));
    wait_for("a parked fetch is not throttled", DEADLINE, || {
        (parked.call(12, &request).throttle_time_ms == 0).then_some(())
    });
}

#[test]
fn mutations_above_the_quota_are_refused_unless_the_client_is_old() {
    let (nodes, mut admin) = start("quota-mutations");
    set_quota(&mut admin, "client-id=tool", "controller_mutation_rate", Some(0.01));
    let (tool, exceeded) = (|| client(&nodes, "tool"), ErrorCode::ThrottlingQuotaExceeded.code());
    let create = |version, names: [&str; 2], validate_only| {
        let topic = create_topics_request::CreatableTopic::default().with_num_partitions(3).with_replication_factor(1);
        let request =
            CreateTopicsRequest::default().with_topics(names.map(|name| topic.clone().with_name(text(name))).into());
        let answer = tool().call(version, &request.with_validate_only(validate_only));
        (answer.topics[0].error_code, answer.topics[1].error_code, answer.throttle_time_ms > 0)
    };
    assert_eq!(create(7, ["a", "b"], true), (0, 0, false));
    let invalid = ErrorCode::InvalidTopicException.code();
    assert_eq!(create(5, ["a?", "b?"], false), (invalid, invalid, false), "refused topics cost nothing");
    assert_eq!(create(7, ["a", "b"], false), (0, exceeded, true));
    let deletion = DeleteTopicsRequest::default().with_topic_names(vec![text("t")]);
    assert_eq!(tool().call(5, &deletion).responses[0].error_code, exceeded);
    let more = create_partitions_request::CreatePartitionsTopic::default().with_name(text("t")).with_count(2);
    assert_eq!(
        tool().call(3, &CreatePartitionsRequest::default().with_topics(vec![more])).results[0].error_code,
        exceeded
    );
    let missing = metadata_request::MetadataRequestTopic::default().with_name(Some(text("c")));
    let automatic = tool().call(12, &MetadataRequest::default().with_topics(Some(vec![missing])));
    assert_eq!(automatic.topics[0].error_code, ErrorCode::LeaderNotAvailable.code());
    assert_eq!(create(5, ["b", "c"], false), (0, 0, true), "neither topic was created before");
}

#[test]
fn followers_have_no_quotas_and_no_limit_by_address() {
    let mut nodes = Nodes::new("quota-followers", 3);
    nodes.set("min.insync.replicas", "3").set("max.connections.per.ip", "1").start();
    let mut admins: Vec<_> = nodes.ids().map(|node| nodes.connect(node, "plain")).collect();
    admins[0].create_topic("t", 1);
    admins.iter_mut().for_each(|admin| set_quota(admin, "user", "consumer_byte_rate", Some(1.0)));
    let request = produce_request("t", batch(&[0; 10_000]));
    wait_for("all replicas have the record", DEADLINE, || {
        admins.iter_mut().position(|admin| admin.call(9, &request).responses[0].partition_responses[0].error_code == 0)
    });
    nodes.ids().for_each(|node| assert_eq!(throttles(&nodes, node, "consumer_byte_rate"), 0));
}
