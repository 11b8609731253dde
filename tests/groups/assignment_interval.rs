//! The assignment interval of consumer, share and streams groups, on a real node.

use super::limits::{send, start, text, wait_for_coordinator};
use super::streams_requests;
use crate::support::{Cluster, wait_for};
use highwater::wire::streams::describe::StreamsGroupDescribeRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::*;
use std::time::{Duration, Instant};

const DEADLINE: Duration = Duration::from_secs(30);
/// Each group has the name of its protocol.
const GROUPS: [&str; 3] = ["consumer", "share", "streams"];

/// Sets a config of a group, or without a group one of all brokers.
fn configure(cluster: &Cluster, group: &str, name: &str, value: &str) {
    let config = AlterableConfig::default().with_name(text(name)).with_value(Some(text(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(if group.is_empty() { 4 } else { 32 })
        .with_resource_name(text(group))
        .with_configs(vec![config]);
    let response = send(cluster, 1, &IncrementalAlterConfigsRequest::default().with_resources(vec![resource]));
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
}

/// Lets a member join all groups with the epoch 0, or leave them with -1. Returns its new epochs.
fn heartbeats(cluster: &Cluster, member: &str, epoch: i32) -> [i32; 3] {
    let consumer = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text("consumer"))
        .with_member_id(text(member))
        .with_member_epoch(epoch)
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![text("input")]))
        .with_topic_partitions(Some(Vec::new()));
    let share = ShareGroupHeartbeatRequest::default()
        .with_group_id(text("share"))
        .with_member_id(text(member))
        .with_member_epoch(epoch)
        .with_subscribed_topic_names(Some(vec![text("input")]));
    let mut streams = streams_requests::join("streams", member);
    streams.member_epoch = epoch;
    streams.topology.take_if(|_| epoch != 0);
    [
        send(cluster, 1, &consumer).member_epoch,
        send(cluster, 1, &share).member_epoch,
        send(cluster, 0, &streams).member_epoch,
    ]
}

fn group_epochs(cluster: &Cluster) -> [i32; 3] {
    let consumer = ConsumerGroupDescribeRequest::default().with_group_ids(vec![text("consumer")]);
    let share = ShareGroupDescribeRequest::default().with_group_ids(vec![text("share")]);
    let streams = StreamsGroupDescribeRequest { group_ids: vec!["streams".into()], ..Default::default() };
    [
        send(cluster, 0, &consumer).groups[0].assignment_epoch,
        send(cluster, 1, &share).groups[0].assignment_epoch,
        send(cluster, 0, &streams).groups[0].assignment_epoch,
    ]
}

#[test]
fn an_assignment_waits_for_the_interval_or_for_a_new_coordinator() {
    let cluster = start("assignment-interval", &["group.streams.initial.rebalance.delay.ms=0"]);
    cluster.create_topic("input", 2, 1, &[]);
    cluster.create_topic("app-changelog", 2, 1, &[]);
    let set_intervals = |ms: &str| {
        for group in GROUPS {
            configure(&cluster, "", &format!("group.{group}.max.assignment.interval.ms"), ms);
            configure(&cluster, group, &format!("{group}.assignment.interval.ms"), ms);
        }
    };
    set_intervals("600000");
    let first = heartbeats(&cluster, "a", 0);
    assert!(first.iter().all(|epoch| *epoch > 0), "the first member does not wait: {first:?}");
    assert_eq!([heartbeats(&cluster, "b", 0), heartbeats(&cluster, "c", 0)], [first; 2]);
    assert_eq!(heartbeats(&cluster, "c", -1), [-1; 3]);
    assert_eq!(group_epochs(&cluster), first);

    let wait_for_epochs = |what: &str, rise: i32| {
        wait_for(what, DEADLINE, || (group_epochs(&cluster) == first.map(|epoch| epoch + rise)).then_some(()));
    };
    cluster.kill(1);
    let killed = Instant::now();
    cluster.start_node(1);
    wait_for_coordinator(&cluster);
    wait_for_epochs("the new coordinator assigns", 1);

    set_intervals("3000");
    heartbeats(&cluster, "d", 0);
    wait_for_epochs("the groups assign without another heartbeat", 2);
    assert!(killed.elapsed() >= Duration::from_secs(3));
}
