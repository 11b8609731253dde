//! Groups and their offsets reveal no hidden topic.

use super::requests::*;
use super::stage::*;
use crate::security::fixture::{Connection, DEADLINE, text};
use crate::support::wait_for;
use highwater::metadata::access::acl::Operation::*;
use highwater::metadata::access::acl::ResourceType::{Cluster, Group, Topic};
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::*;
use std::collections::BTreeSet;
use uuid::Uuid;

/// A member of the consumer protocol that subscribes by a pattern.
struct Member(ConsumerGroupHeartbeatRequest);

impl Member {
    fn new(id: &str) -> Member {
        Member(consumer_join(id).with_subscribed_topic_regex(Some(text("t-.*"))))
    }

    /// Sends a heartbeat, and returns the member's topics after it.
    fn beat(&mut self, connection: &mut Connection) -> BTreeSet<Uuid> {
        let answer = connection.call(1, &self.0);
        assert_eq!(answer.error_code, 0, "{answer:?}");
        (self.0.member_epoch, self.0.subscribed_topic_regex) = (answer.member_epoch, None);
        if let Some(assignment) = answer.assignment {
            let topics = assignment.topic_partitions.into_iter();
            let owned =
                topics.map(|one| message!(TopicPartitions { topic_id: one.topic_id, partitions: one.partitions }));
            self.0.topic_partitions = Some(owned.collect());
        }
        self.0.topic_partitions.iter().flatten().map(|topic| topic.topic_id).collect()
    }
}

/// KAFKA-19147.
#[test]
fn a_pattern_matches_only_visible_topics_even_under_a_new_coordinator() {
    let mut stage = Stage::start("acl-patterns");
    let [open, secret] = ["t-open", "t-secret"].map(|name| stage.create_topic(name));
    let rights = [(Read, Group, NAME), (Read, Topic, "t-open"), (Read, Topic, "t-late"), (Read, Topic, "t-secret")];
    stage.grant_only(&rights[..3]);
    let mut member = Member::new("alice");
    assert_eq!(member.beat(&mut stage.alice), [open].into());

    let epoch = member.0.member_epoch;
    let mut stage = stage.restart();
    let describe = message!(ConsumerGroupDescribeRequest { group_ids: vec![text(NAME)] });
    assert_eq!(errors(&stage.alice.call(1, &describe)), NO_ERRORS);
    assert_eq!((member.beat(&mut stage.alice), member.0.member_epoch), ([open].into(), epoch), "no rebalance");

    let [hidden, late] = ["t-hidden", "t-late"].map(|name| stage.create_topic(name));
    let grown = wait_for("a new topic", DEADLINE, || Some(member.beat(&mut stage.alice)).filter(|all| all.len() > 1));
    assert_eq!(grown, [open, late].into());
    stage.grant_only(&rights);
    assert_eq!(member.beat(&mut stage.alice), [open, late, secret].into());
    stage.grant_only(&rights[..3]);
    for _ in 0..2 {
        assert_eq!(member.beat(&mut stage.alice), [open, late].into());
    }

    assert_eq!(Member::new("admin").beat(&mut stage.admin), [secret, hidden].into(), "the same pattern, other rights");
    assert_eq!(member.beat(&mut stage.alice), [open, late].into());
    let described = stage.alice.call(1, &describe);
    assert_eq!((errors(&described), described.groups[0].members.len()), (vec![TOPIC_DENIED], 0));

    let subscription = [&[0, 0, 0, 0, 0, 1, 0, 8], &b"t-secret"[..], &[0xff; 4]].concat();
    let protocol =
        message!(join_group_request::JoinGroupRequestProtocol { name: text("range"), metadata: subscription.into() });
    let classic = message!(JoinGroupRequest {
        group_id: text(NAME),
        session_timeout_ms: 30_000,
        protocol_type: text("consumer"),
        protocols: vec![protocol]
    });
    assert_eq!(errors(&stage.alice.call(3, &classic)), [TOPIC_DENIED]);
}

#[test]
fn lists_of_groups_and_offsets_are_filtered() {
    let mut stage = Stage::start("acl-offsets");
    let [open, secret] = [NAME, "secret"].map(|name| stage.create_topic(name));
    for group in [NAME, "other"] {
        assert_eq!(errors(&stage.admin.call(8, &offset_commit(group, &["secret"]))), NO_ERRORS);
    }
    stage.grant_only(&[(Read, Group, NAME), (Read, Topic, NAME)]);
    let alice = &mut stage.alice;
    assert_eq!(errors(&alice.call(8, &offset_commit(NAME, &["secret", NAME]))), [TOPIC_DENIED]);
    let all = alice.call(7, &offset_fetch(7).with_topics(None));
    assert_eq!(all.topics.iter().map(|topic| topic.name.as_str()).collect::<Vec<_>>(), [NAME]);
    assert_eq!(by_id(alice, open), [NO_ERRORS, NO_ERRORS]);
    assert_eq!(by_id(alice, secret), [[TOPIC_DENIED], [TOPIC_DENIED]]);

    let describe = message!(DescribeGroupsRequest { groups: vec![text(NAME)], include_authorized_operations: true });
    assert_eq!(alice.call(5, &describe).groups[0].authorized_operations, 1 << Read as i32 | 1 << Describe as i32);
    assert_eq!(alice.call(5, &ListGroupsRequest::default()).groups.len(), 1);
    stage.grant_only(&[(Describe, Cluster, CLUSTER)]);
    assert_eq!(stage.alice.call(5, &ListGroupsRequest::default()).groups.len(), 2);
}

/// Returns the errors of OffsetCommit 10 and OffsetFetch 10 for partition 0.
fn by_id(connection: &mut Connection, topic: Uuid) -> [Vec<i16>; 2] {
    let header = |key: u8| [0, key, 0, 10, 0, 0, 0, 0, 0, 0, 0];
    let (group, no_epoch) = (&b"\x07orders"[..], &[0xff; 4][..]);
    let partition = [&[2], &topic.as_bytes()[..], &[2, 0, 0, 0, 0]].concat();
    connection
        .send_frame(&[&header(8), group, no_epoch, &[1, 0], &partition, &[0; 8], no_epoch, &[1, 0, 0, 0]].concat());
    let committed = connection.receive::<OffsetCommitRequest>(10).expect("an answer");
    connection.send_frame(&[&header(9)[..], &[2], group, &[0], no_epoch, &partition, &[0; 4]].concat());
    [errors(&committed), errors(&connection.receive::<OffsetFetchRequest>(10).expect("an answer"))]
}
