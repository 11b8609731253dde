//! Sends the requests of Kafka 4.4's streams groups to a real node: static members, and topology descriptions.

use super::limits::{send, start, wait_for_coordinator};
use super::streams_requests::{describe, join};
use crate::support::{Cluster, wait_for};
use highwater::wire::streams::describe::StreamsGroupDescribeRequest;
use highwater::wire::streams::heartbeat::StreamsGroupHeartbeatRequest as Heartbeat;
use highwater::wire::streams::topology_description::{
    GlobalStore, Node, StreamsGroupTopologyDescriptionUpdateRequest as Update, SubtopologyNodes, TopologyDescription,
};
use kafka_protocol::ResponseError as Code;
use std::time::Duration;

fn start_with_topics(name: &str) -> Cluster {
    let cluster = start(
        name,
        &[
            "group.streams.initial.rebalance.delay.ms=0",
            "group.streams.max.size=1",
            "group.streams.min.session.timeout.ms=100",
            "group.streams.min.heartbeat.interval.ms=100",
            "group.streams.heartbeat.interval.ms=100",
        ],
    );
    for topic in ["input", "app-changelog"] {
        cluster.create_topic(topic, 2, 1, &[]);
    }
    cluster
}

fn beat(member: &str, member_epoch: i32) -> Heartbeat {
    let join = join("app", member);
    let topology = join.topology.clone().filter(|_| member_epoch == 0);
    Heartbeat { member_epoch, topology, instance_id: Some("pod".into()), process_id: Some("disk".into()), ..join }
}

pub fn description(cluster: &Cluster, group: &str) -> Option<TopologyDescription> {
    let request = StreamsGroupDescribeRequest {
        group_ids: vec![group.into()],
        include_topology_description: true,
        ..Default::default()
    };
    let found = send(cluster, 1, &request).groups.remove(0);
    assert_eq!(found.topology_description_status, if found.topology_description.is_some() { 3 } else { 1 });
    found.topology_description
}

#[test]
fn a_static_member_returns_to_its_tasks_without_a_rebalance() {
    let cluster = start_with_topics("streams-static");
    let call = |member, epoch| send(&cluster, 0, &beat(member, epoch));
    let first = call("first", 0);
    assert_eq!(first.error_code, 0, "{first:?}");
    assert_eq!(call("second", 0).error_code, Code::UnreleasedInstanceId.code());
    assert_eq!(call("second", -2).error_code, Code::FencedInstanceId.code());
    assert_eq!(call("first", -2).member_epoch, -2);
    assert_eq!(call("first", first.member_epoch).error_code, Code::FencedMemberEpoch.code());
    cluster.kill_and_start_all();
    wait_for_coordinator(&cluster);
    // The second join stands for a retry after a lost response.
    for second in [call("second", 0), call("second", 0)] {
        assert_eq!((second.member_epoch, &second.active_tasks), (first.member_epoch, &first.active_tasks));
    }
    assert_eq!(call("first", first.member_epoch).error_code, Code::FencedInstanceId.code());
    let members = describe(&cluster, "app").members;
    assert_eq!((members.len(), members[0].instance_id.as_deref(), members[0].client_tags.len()), (1, Some("pod"), 0));

    send(&cluster, 0, &Heartbeat { shutdown_application: true, ..beat("second", -2) });
    assert_eq!(call("third", 0).status, Some(Vec::new()), "the shutdown has ended with the last member");
    cluster.cli(1, &["group", "config", "set", "app", "streams.session.timeout.ms=1000"]).assert_ok("config set");
    assert_eq!(call("third", -2).error_code, 0);
    wait_for("a member that stays away is removed", Duration::from_secs(40), || {
        describe(&cluster, "app").members.is_empty().then_some(())
    });
}

#[test]
fn each_coordinator_asks_for_the_description_and_refuses_wrong_ones() {
    let cluster = start_with_topics("streams-description");
    let joined = send(&cluster, 1, &beat("m", 0));
    assert!(joined.topology_description_required);
    let is_asked = || send(&cluster, 1, &beat("m", joined.member_epoch)).topology_description_required;
    let node =
        Node { name: "in".into(), node_type: Node::SOURCE, source_topics: vec!["input".into()], ..Node::default() };
    let subtopologies = vec![SubtopologyNodes { subtopology_id: "0".into(), nodes: vec![node.clone()] }];
    let topology_description = TopologyDescription { subtopologies, global_stores: Vec::new() };
    let update = Update { group_id: "app".into(), member_id: "m".into(), topology_epoch: 0, topology_description };
    let refused = |code: Code, change: &dyn Fn(&mut Update)| {
        let mut request = update.clone();
        change(&mut request);
        assert_eq!(send(&cluster, 0, &request).error_code, code.code());
    };
    refused(Code::GroupIdNotFound, &|it| it.group_id = "other".into());
    refused(Code::UnknownMemberId, &|it| it.member_id = "other".into());
    assert!(is_asked());
    refused(Code::InvalidRequest, &|it| it.topology_epoch = 1);
    let store = GlobalStore { source: node.clone(), processor: node.clone() };
    refused(Code::InvalidRequest, &|it| it.topology_description.global_stores.push(store.clone()));
    for wrong in [Node::default(), Node { stores: vec!["s".repeat(30_000); 150], ..node }] {
        refused(Code::InvalidRequest, &|it| it.topology_description.subtopologies[0].nodes.push(wrong.clone()));
    }
    assert_eq!((is_asked(), description(&cluster, "app")), (false, None));

    cluster.kill_and_start_all();
    wait_for_coordinator(&cluster);
    assert!(is_asked());
    assert_eq!(send(&cluster, 0, &update).error_code, 0);
    assert_eq!((is_asked(), description(&cluster, "app")), (false, Some(update.topology_description)));
}
