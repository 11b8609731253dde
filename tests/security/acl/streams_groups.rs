//! A streams group creates internal topics only as far as its member may, and reveals no hidden topic.

use super::stage::*;
use crate::security::fixture::DEADLINE;
use crate::support::wait_for;
use highwater::metadata::access::acl::Operation::*;
use highwater::metadata::access::acl::ResourceType::{Group, Topic};
use highwater::wire::streams::common::TopicInfo;
use highwater::wire::streams::describe::StreamsGroupDescribeRequest;
use highwater::wire::streams::heartbeat::{StreamsGroupHeartbeatRequest, Subtopology, Topology};
use kafka_protocol::messages::MetadataRequest;

#[test]
fn internal_topics_are_created_with_the_members_permissions() {
    let mut stage = Stage::start("acl-streams");
    stage.create_topic("input");
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["input".into()],
        state_changelog_topics: vec![TopicInfo { name: "changelog".into(), ..TopicInfo::default() }],
        ..Subtopology::default()
    };
    let join = StreamsGroupHeartbeatRequest {
        group_id: "app".into(),
        member_id: "m".into(),
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..StreamsGroupHeartbeatRequest::default()
    };
    let describe = StreamsGroupDescribeRequest { group_ids: vec!["app".into()], ..Default::default() };
    let rights =
        [(Read, Group, "app"), (Read, Topic, "input"), (Read, Topic, "changelog"), (Create, Topic, "changelog")];
    let has_changelog = |stage: &mut Stage| {
        let topics = stage.admin.call(12, &MetadataRequest::default().with_topics(None)).topics;
        topics.iter().any(|topic| topic.name.as_ref().is_some_and(|name| name.as_str() == "changelog"))
    };

    stage.grant_only(&rights[..3]);
    let status = format!("{:?}", stage.alice.call(0, &join).status);
    assert!(status.contains("lacks the permission Create on changelog"), "{status}");
    assert!(!has_changelog(&mut stage));
    assert_eq!(errors(&stage.alice.call(0, &describe)), NO_ERRORS);

    stage.grant_only(&rights[..2]);
    assert_eq!(errors(&stage.alice.call(0, &join)), [TOPIC_DENIED]);
    let described = stage.alice.call(0, &describe);
    assert_eq!(errors(&described), [TOPIC_DENIED]);
    assert!(!format!("{described:?}").contains("changelog"), "{described:?}");

    stage.grant_only(&rights);
    assert_eq!(errors(&stage.alice.call(0, &join)), NO_ERRORS);
    wait_for("the changelog exists", DEADLINE, || has_changelog(&mut stage).then_some(()));
}
