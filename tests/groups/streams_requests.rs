//! Sends single requests of streams groups to a real node: wrong ones, and a topology that takes many Raft commands.

use super::limits::{send, start, text, wait_for_coordinator};
use crate::support::{Cluster, wait_for};
use highwater::wire::streams::common::{KeyValue, TaskIds, TopicInfo};
use highwater::wire::streams::describe::{DescribedGroup, StreamsGroupDescribeRequest};
use highwater::wire::streams::heartbeat::{
    CopartitionGroup, Status, StreamsGroupHeartbeatRequest as Heartbeat, StreamsGroupHeartbeatResponse, Subtopology,
    Topology,
};
use kafka_protocol::ResponseError as Code;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, DeleteGroupsRequest, JoinGroupRequest};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(90);

pub fn join(group: &str, member: &str) -> Heartbeat {
    let compact = KeyValue { key: "cleanup.policy".into(), value: "compact".into() };
    let changelog = TopicInfo { name: "app-changelog".into(), topic_configs: vec![compact], ..TopicInfo::default() };
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["input".into()],
        state_changelog_topics: vec![changelog],
        ..Subtopology::default()
    };
    Heartbeat {
        group_id: group.into(),
        member_id: member.into(),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some(member.into()),
        ..Heartbeat::default()
    }
}

fn first_subtopology(request: &mut Heartbeat) -> &mut Subtopology {
    &mut request.topology.as_mut().expect("a topology").subtopologies[0]
}

fn tasks(subtopology: &str, partitions: &[i32]) -> Option<Vec<TaskIds>> {
    Some(vec![TaskIds { subtopology_id: subtopology.into(), partitions: partitions.to_vec() }])
}

pub fn describe(cluster: &Cluster, group: &str) -> DescribedGroup {
    let request = StreamsGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() };
    send(cluster, 0, &request).groups.remove(0)
}

fn status(response: &StreamsGroupHeartbeatResponse) -> (i8, &str) {
    let status = response.status.iter().flatten().next().unwrap_or_else(|| panic!("no status: {response:?}"));
    (status.status_code, &status.status_detail)
}

#[test]
fn wrong_heartbeats_get_kafkas_codes_and_change_nothing() {
    let sets = ["group.streams.initial.rebalance.delay.ms=0", "group.streams.session.timeout.ms=600000"];
    let cluster = start("streams-requests", &sets);
    let early = send(&cluster, 0, &join("app", "m"));
    assert_eq!(status(&early), (Status::MISSING_SOURCE_TOPICS, "Source topics are missing: input."));
    assert!(cluster.cli(1, &["group", "describe", "app"]).assert_ok("describe").stdout().contains("missing: input"));
    cluster.create_topic("input", 2, 1, &[]);
    let mut beat = Heartbeat { member_epoch: early.member_epoch, topology: None, ..join("app", "m") };
    wait_for("the member has its tasks", DEADLINE, || {
        let response = send(&cluster, 0, &beat);
        beat.member_epoch = response.member_epoch;
        (response.active_tasks == tasks("0", &[0, 1])).then_some(())
    });
    let changelog = cluster.cli(1, &["topic", "describe", "app-changelog"]);
    assert!(changelog.assert_ok("describe").stdout().contains("compact"), "{}", changelog.stdout());
    let before = describe(&cluster, "app");

    let refused = |code: Code, base: &Heartbeat, change: &dyn Fn(&mut Heartbeat)| {
        let mut request = base.clone();
        change(&mut request);
        let response = send(&cluster, 0, &request);
        assert_eq!(response.error_code, code.code(), "{:?}", response.error_message);
    };
    let newcomer = join("app", "n");
    refused(Code::InvalidRequest, &newcomer, &|beat| beat.group_id.clear());
    refused(Code::InvalidRequest, &newcomer, &|beat| beat.member_id.clear());
    refused(Code::InvalidRequest, &newcomer, &|beat| beat.member_id = "n".repeat(2_000));
    refused(Code::InvalidRequest, &newcomer, &|beat| beat.member_epoch = -3);
    refused(Code::InvalidRequest, &newcomer, &|beat| beat.instance_id = Some(String::new()));
    refused(Code::InvalidRequest, &beat, &|beat| beat.member_epoch = -2);
    refused(Code::InvalidRequest, &newcomer, &|beat| beat.rebalance_timeout_ms = -1);
    refused(Code::InvalidRequest, &newcomer, &|beat| beat.topology = None);
    refused(Code::InvalidRequest, &newcomer, &|beat| beat.active_tasks = tasks("0", &[0]));
    refused(Code::InvalidRequest, &newcomer, &|beat| first_subtopology(beat).source_topic_regex.push(".*".into()));
    refused(Code::InvalidRequest, &newcomer, &|beat| first_subtopology(beat).source_topics.push("other".into()));
    refused(Code::StreamsTopologyFenced, &newcomer, &|beat| beat.topology.as_mut().expect("a topology").epoch = -1);
    let invalid = |change: &dyn Fn(&mut Subtopology)| {
        refused(Code::StreamsInvalidTopology, &newcomer, &|beat| change(first_subtopology(beat)));
    };
    invalid(&|one| one.source_topics.push("__consumer_offsets".into()));
    invalid(&|one| one.source_topics.push("a b".into()));
    invalid(&|one| one.state_changelog_topics[0].partitions = 2);
    invalid(&|one| one.copartition_groups.push(CopartitionGroup { source_topics: vec![1], ..Default::default() }));
    invalid(&|one| one.source_topics = (0..20_000).map(|number| format!("{number:0240}")).collect());
    refused(Code::UnknownMemberId, &beat, &|beat| beat.member_id = "n".into());
    refused(Code::FencedMemberEpoch, &beat, &|beat| beat.member_epoch += 1);
    refused(Code::InvalidRequest, &beat, &|beat| beat.topology = join("app", "m").topology);
    refused(Code::InvalidRequest, &beat, &|beat| beat.standby_tasks = None);
    refused(Code::InvalidRequest, &beat, &|beat| beat.warmup_tasks = tasks("0", &[0]));
    refused(Code::InvalidRequest, &beat, &|beat| beat.active_tasks = tasks("0", &[2]));
    refused(Code::InvalidRequest, &beat, &|beat| beat.active_tasks = tasks("1", &[0]));
    other_types_are_kept_apart(&cluster);
    assert_eq!(describe(&cluster, "app"), before);

    // The application hears why its topic cannot be created.
    let mut large = join("large", "m");
    let changelog = &mut first_subtopology(&mut large).state_changelog_topics[0];
    (changelog.name, changelog.replication_factor) = ("large-changelog".into(), 3);
    first_subtopology(&mut large).repartition_sink_topics = (0..5_000).map(|number| format!("{number:0240}")).collect();
    let response = send(&cluster, 0, &large);
    let (code, detail) = status(&response);
    assert!(code == Status::MISSING_INTERNAL_TOPICS && detail.contains("failed: large-changelog ("), "{detail}");
    let large_before = describe(&cluster, "large");
    assert_eq!(large_before.group_state, "NotReady");

    cluster.kill(1);
    cluster.start_node(1);
    wait_for_coordinator(&cluster);
    assert_eq!(describe(&cluster, "app"), before);
    assert!(describe(&cluster, "large") == large_before);
}

fn other_types_are_kept_apart(cluster: &Cluster) {
    let consumer = |group: &str| {
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text(group))
            .with_member_id(text("c"))
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(Vec::new()))
            .with_topic_partitions(Some(Vec::new()));
        send(cluster, 1, &request).error_code
    };
    assert_eq!([consumer("app"), consumer("readers")], [Code::GroupIdNotFound.code(), 0]);
    assert_eq!(send(cluster, 0, &join("readers", "m")).error_code, Code::GroupIdNotFound.code());
    assert_eq!(describe(cluster, "readers").error_code, Code::GroupIdNotFound.code());
    let classic = JoinGroupRequest::default()
        .with_group_id(text("app"))
        .with_session_timeout_ms(60_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("stream"))]);
    assert_eq!(send(cluster, 3, &classic).error_code, Code::InconsistentGroupProtocol.code());
    let deleted = send(cluster, 2, &DeleteGroupsRequest::default().with_groups_names(vec![text("app")]));
    assert_eq!(deleted.results[0].error_code, Code::NonEmptyGroup.code());
}

#[test]
fn a_join_with_a_small_table_does_not_narrow_later_topics() {
    let cluster = start("streams-sizes", &[]);
    for (topic, partitions) in [("input", 6), ("table", 2), ("begun-joined", 2), ("old-regrouped", 2), ("state-log", 2)]
    {
        cluster.create_topic(topic, partitions, 1, &[]);
    }
    for (app, expected) in [("new", 6), ("begun", 6), ("old", 2), ("state", 2)] {
        let [joined, regrouped, log] = ["joined", "regrouped", "log"].map(|name| format!("{app}-{name}"));
        let internal = |name: &str| vec![TopicInfo { name: name.into(), ..TopicInfo::default() }];
        let numbered = |id: &str| Subtopology { subtopology_id: id.into(), ..Subtopology::default() };
        let both =
            CopartitionGroup { source_topics: vec![0], repartition_source_topics: vec![0], ..Default::default() };
        let subtopologies = vec![
            Subtopology {
                source_topics: vec!["input".into()],
                repartition_sink_topics: vec![joined.clone()],
                ..numbered("0")
            },
            Subtopology {
                source_topics: vec!["table".into()],
                repartition_source_topics: internal(&joined),
                copartition_groups: vec![both],
                repartition_sink_topics: vec![regrouped.clone()],
                ..numbered("1")
            },
            Subtopology {
                repartition_source_topics: internal(&regrouped),
                state_changelog_topics: internal(&log),
                ..numbered("2")
            },
        ];
        send(&cluster, 0, &Heartbeat { topology: Some(Topology { epoch: 0, subtopologies }), ..join(app, "m") });
        let ready = wait_for("the topics exist", DEADLINE, || {
            Some(describe(&cluster, app)).filter(|group| group.group_state != "NotReady")?.topology?.subtopologies
        });
        let topics =
            ready.iter().flat_map(|one| one.repartition_source_topics.iter().chain(&one.state_changelog_topics));
        assert_eq!(topics.map(|topic| topic.partitions).collect::<Vec<_>>(), [2, expected, expected], "{app}");
    }
}
