//! Sends single requests to the coordinator of a real node: very large members, and requests beyond each limit.

use crate::support::metrics::sum;
use crate::support::{Cluster, wait_for};
use bytes::Bytes;
use highwater::client::connection::call_once;
use highwater::wire::error_code::ErrorCode;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Request, StrBytes};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(90);

pub fn text<T: From<StrBytes>>(value: &str) -> T {
    StrBytes::from_string(value.to_string()).into()
}

pub fn send<T: Request>(cluster: &Cluster, version: i16, request: &T) -> T::Response {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(call_once(&cluster.bootstrap(), "test", version, request, DEADLINE)).expect("a response")
}

pub fn start(name: &str, sets: &[&str]) -> Cluster {
    let quick = ["offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0"];
    let cluster = Cluster::start(name, 1, &[&quick, sets].concat());
    wait_for_coordinator(&cluster);
    cluster
}

pub fn wait_for_coordinator(cluster: &Cluster) {
    wait_for("the coordinator has loaded its groups", DEADLINE, || {
        send(cluster, 3, &FindCoordinatorRequest::default().with_key(text("g")));
        (send(cluster, 3, &OffsetFetchRequest::default().with_group_id(text("g"))).error_code == 0).then_some(())
    });
}

pub fn join(group: &str, protocols: &[&str], metadata: &Bytes) -> JoinGroupRequest {
    let protocol =
        |name: &&str| JoinGroupRequestProtocol::default().with_name(text(name)).with_metadata(metadata.clone());
    JoinGroupRequest::default()
        .with_group_id(text(group))
        .with_session_timeout_ms(600_000)
        .with_rebalance_timeout_ms(60_000)
        .with_protocol_type(text("connect"))
        .with_protocols(protocols.iter().map(protocol).collect())
}

pub fn subscribe(group: &str, member: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text(group))
        .with_member_id(text(member))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(Vec::new()))
        .with_topic_partitions(Some(Vec::new()))
}

#[test]
fn members_of_megabytes_join_and_outlive_their_coordinator() {
    let cluster = start("large-members", &[]);
    let numbers = |from: u32| (from..from + 300_000).flat_map(u32::to_be_bytes).collect::<Bytes>();
    let (metadata, assignment) = (numbers(0), numbers(1 << 20));
    let joined = send(&cluster, 3, &join("classic", &["a", "b"], &metadata));
    assert_eq!(joined.error_code, 0);
    let given = SyncGroupRequestAssignment::default().with_member_id(joined.member_id.clone());
    let sync = SyncGroupRequest::default()
        .with_group_id(text("classic"))
        .with_member_id(joined.member_id)
        .with_generation_id(joined.generation_id);
    let assign = sync.clone().with_assignments(vec![given.with_assignment(assignment.clone())]);
    assert_eq!(send(&cluster, 3, &assign).error_code, 0);
    let topics: Vec<TopicName> = (0..10_000).map(|number| text(&format!("{number:050}"))).collect();
    let beat = send(&cluster, 1, &subscribe("new", "m").with_subscribed_topic_names(Some(topics.clone())));
    assert_eq!(beat.error_code, 0, "{:?}", beat.error_message);

    cluster.kill(1);
    cluster.start_node(1);
    wait_for_coordinator(&cluster);
    let synced = send(&cluster, 3, &sync);
    assert!(synced.error_code == 0 && synced.assignment == assignment, "error {}", synced.error_code);
    let classic = send(&cluster, 4, &DescribeGroupsRequest::default().with_groups(vec![text("classic")]));
    assert!(classic.groups[0].members[0].member_metadata == metadata);
    let new = send(&cluster, 0, &ConsumerGroupDescribeRequest::default().with_group_ids(vec![text("new")]));
    assert!(new.groups[0].members[0].subscribed_topic_names == topics);

    let too_large = send(&cluster, 3, &join("other", &["a", "b", "c", "d"], &metadata));
    assert_eq!(too_large.error_code, ErrorCode::MessageTooLarge.code());

    // With a proof of leadership for each refusal, this request would take longer than the deadline.
    let missing = (0..5_000).map(|number| text(&format!("missing-{number}"))).collect();
    let deleted = send(&cluster, 2, &DeleteGroupsRequest::default().with_groups_names(missing));
    let not_found = deleted.results.iter().filter(|result| result.error_code == ErrorCode::GroupIdNotFound.code());
    assert_eq!(not_found.count(), 5_000);
}

#[test]
fn each_limit_is_measured_counted_and_logged() {
    let cluster = start(
        "group-limits",
        &[
            "group.max.size=1",
            "group.consumer.max.size=2",
            "highwater.group.id.max.bytes=300",
            "highwater.group.max.bytes=8000",
            "highwater.group.member.max.bytes=50000",
            "highwater.group.member.protocols.max=2",
            "highwater.group.memory.max.bytes=20000",
            "highwater.group.name.max.bytes=512",
            "highwater.group.pattern.max.bytes=256",
            "highwater.group.patterns.max=1",
            "highwater.groups.per.partition.max=2",
        ],
    );
    let metric = |name: &str, limit: &str| sum(&cluster, &[1], &format!("highwater_limit_{name}{{limit=\"{limit}\"}}"));
    let joins = |group: &str, protocols: &[&str], bytes: usize| {
        send(&cluster, 3, &join(group, protocols, &Bytes::from(vec![0; bytes]))).error_code
    };
    let subscribes = |member: &str, pattern: &str| {
        send(&cluster, 1, &subscribe("new", member).with_subscribed_topic_regex(Some(text(pattern)))).error_code
    };
    let refused = |limit: &str, code: i16, expected: ErrorCode| {
        assert_eq!(code, expected.code(), "{limit}");
        assert_eq!([metric("refusals_total", limit), metric("usage_ratio", limit)], [Some(1.0); 2], "{limit}");
        wait_for(&format!("the log names {limit}"), DEADLINE, || {
            cluster.log(1).contains(&format!("raise {limit} ")).then_some(())
        });
    };
    assert_eq!(joins("g", &["a"], 10), 0);
    assert_eq!(metric("usage_ratio", "highwater.groups.per.partition.max"), Some(0.5));
    assert_eq!(metric("usage_ratio", "highwater.group.member.protocols.max"), Some(0.5));
    refused("group.max.size", joins("g", &["a"], 10), ErrorCode::GroupMaxSizeReached);
    refused("highwater.group.id.max.bytes", joins(&"g".repeat(301), &["a"], 10), ErrorCode::InvalidGroupId);
    refused("highwater.group.max.bytes", joins("g", &["a"], 8_000), ErrorCode::GroupMaxSizeReached);
    refused("highwater.group.memory.max.bytes", joins("g", &["a"], 20_000), ErrorCode::GroupMaxSizeReached);
    refused("highwater.group.member.max.bytes", joins("g", &["a"], 50_000), ErrorCode::MessageTooLarge);
    refused("highwater.group.member.protocols.max", joins("g", &["a", "b", "c"], 10), ErrorCode::MessageTooLarge);
    refused("highwater.group.name.max.bytes", joins("g", &[&"a".repeat(513)], 10), ErrorCode::MessageTooLarge);
    refused(
        "highwater.group.pattern.max.bytes",
        subscribes("m1", &"a".repeat(257)),
        ErrorCode::InvalidRegularExpression,
    );
    assert_eq!(subscribes("m1", "a"), 0);
    refused("highwater.group.patterns.max", subscribes("m2", "b"), ErrorCode::InvalidRegularExpression);
    assert_eq!(subscribes("m2", "a"), 0);
    refused("group.consumer.max.size", subscribes("m3", "a"), ErrorCode::GroupMaxSizeReached);
    refused("highwater.groups.per.partition.max", joins("third", &["a"], 10), ErrorCode::CoordinatorNotAvailable);
}
