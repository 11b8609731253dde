//! The parts of a source that are easily left behind: topics with two underscores, share groups, and older releases.

use super::batches::{purge, run_words};
use super::commands::{commit, group_state, wait_committed, wait_config};
use super::engine_proxy::{Mode, Proxy};
use super::support::*;
use crate::share::member::{Member, deliveries};
use crate::share::queue::Queue;
use crate::support::{Cluster, wait_for};
use crate::transactions::wire::exchange;
use highwater::wire::mirror_origin::MirrorOrigin;
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, TopicName};
use serde_json::json;

fn sites(name: &str) -> (Cluster, Cluster) {
    (Cluster::start(name, 1, &SMALL), Cluster::start(&format!("{name}-here"), 1, &SMALL))
}

#[test]
fn users_topics_with_two_underscores_are_copied_and_check_lists_the_rest() {
    let (source, here) = sites("link-underscores");
    for topic in ["__debezium-heartbeat.shop", "__remote_log_metadata", "private"] {
        source.create_topic(topic, 1, 1, &[]);
        write(&source, topic, 1..=3);
    }
    commit(&source, "stays", "private", 1);
    let from = source.bootstrap();
    let settings = ["old", "--source", &from, "--topics", "_.*", "--groups", "moves"];
    let report = mirror_json(&here, &[&["create"], &settings[..]].concat());
    assert_eq!(report["topics"], json!(["__debezium-heartbeat.shop"]));
    let findings = report["findings"].to_string();
    assert!(findings.contains("topic private") && findings.contains("group stays"), "{findings}");
    wait_status(&here, "old", "the records are copied", |status| copied(status, "__debezium-heartbeat.shop") == 3);

    let narrower = mirror(&here, &[&["create", "--replace", "--exclude-topics", "__deb.*"], &settings[..]].concat());
    assert!(narrower.assert_ok("replace").stdout().contains("the link goes on copying it"), "{}", narrower.stdout());
}

#[test]
fn a_share_group_goes_on_from_its_start_offset() {
    let (source, here) = sites("link-share");
    let there = Queue::create(&source, "jobs");
    there.send(0..10);
    there.reset(4).expect("a start offset");
    let from = source.bootstrap();
    let report = mirror_json(&here, &["create", "old", "--source", &from, "--topics", ".*", "--groups", ".*"]);
    let findings = report["findings"].to_string();
    assert!(findings.contains("share.auto.offset.reset=earliest is not copied"), "{findings}");
    wait_status(&here, "old", "the group is copied", |status| group_state(status, &there.group) == "copied");
    let queue = Queue::open(&here.bootstrap(), "jobs");
    assert_eq!(queue.starts(), [4]);

    there.reset(6).expect("a start offset");
    queue.wait_for_start(6);
    assert!(mirror(&here, &["verify", "old"]).assert_ok("verify").stdout().contains("1 group"));
    let mut worker = Member::join(&queue, "worker");
    assert_eq!(worker.take_all(4), deliveries(6..10, 1));
    there.reset(1).expect("a start offset");
    let warnings = mirror_json(&here, &["promote", "old", "--timeout", "90s"])["warnings"].to_string();
    assert!(warnings.contains("at 6 in jobs-0 here and at 1 there"), "{warnings}");
    assert_eq!(queue.starts(), [6], "a group that has run here keeps its start");
}

#[test]
fn the_groups_and_the_timestamp_limit_of_kafka_2_are_copied() {
    let (source, here) = sites("link-kafka-2");
    source.create_topic("orders", 1, 1, &["message.timestamp.before.max.ms=7200000"]);
    write(&source, "orders", 1..=10);
    let groups = [("a", 1), ("b", 2), ("c", 3)];
    groups.iter().for_each(|(group, offset)| commit(&source, group, "orders", *offset));
    let proxy = Proxy::start(source.spare_port(), source.kafka_port(1), 12);
    proxy.set(Mode::KafkaTwo { has_topic_ids: true });
    create_link(&here, &proxy.address, "old", ".*");
    groups.iter().for_each(|(group, offset)| wait_committed(&here, group, "orders", *offset));
    wait_config(&here, "orders", "message.timestamp.before.max.ms", "7200000");
    wait_config(&here, "orders", "message.timestamp.after.max.ms", "7200000");
}

#[test]
fn a_link_goes_on_when_its_source_gains_topic_ids() {
    let (source, here) = sites("link-ids");
    source.create_topic("orders", 1, 1, &[]);
    write(&source, "orders", 1..=10);
    let proxy = Proxy::start(source.spare_port(), source.kafka_port(1), 12);
    proxy.set(Mode::KafkaTwo { has_topic_ids: false });
    mirror(&here, &["create", "old", "--source", &proxy.address, "--topics", ".*"]).assert_ok("create");
    wait_status(&here, "old", "the records are copied", |status| copied(status, "orders") == 10);

    proxy.set(Mode::KafkaTwo { has_topic_ids: true });
    source.cli(1, &["topic", "grow", "orders", "--partitions", "2"]).assert_ok("more partitions");
    write(&source, "orders", 11..=30);
    mirror(&here, &["promote", "old"]).assert_ok("promote");
    mirror(&here, &["verify", "old"]).assert_ok("verify");
    assert_eq!(read(&here, "orders"), read(&source, "orders"));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_topic_that_is_recreated_at_the_end_of_its_copy_does_not_pass_for_retention() {
    let (source, here) = sites("link-recreated");
    let fill = |topic| {
        source.create_topic(topic, 1, 1, &[]);
        write(&source, topic, 1..=10);
    };
    ["early", "late"].into_iter().for_each(fill);
    let proxy = Proxy::start(source.spare_port(), source.kafka_port(1), 12);
    proxy.set(Mode::KafkaTwo { has_topic_ids: false });
    mirror(&here, &["create", "old", "--source", &proxy.address, "--topics", ".*"]).assert_ok("create");
    let recreate = |topic, reason: &str| {
        wait_status(&here, "old", "the records are copied", |status| copied(status, topic) == 10);
        here.stop(1);
        run_words(&source, &format!("topic delete {topic} --yes"));
        fill(topic);
        purge(&source, topic, 10);
        write(&source, topic, 11..=12);
        here.start_node(1);
        let status = wait_status(&here, "old", reason, |status| {
            copied(status, topic) > 10 || named(&status["topics"], topic)["reason"].to_string().contains(reason)
        });
        assert!(copied(&status, topic) <= 10, "the link has gone on with the new topic");
        assert_eq!(read(&here, topic).len(), 10);
    };
    recreate("early", "as if its topic had been recreated");
    mirror(&here, &["resume", "old"]).assert_ok("resume");
    wait_status(&here, "old", "the link goes on", |status| copied(status, "early") == 12);

    proxy.set(Mode::KafkaTwo { has_topic_ids: true });
    let mut partition = OffsetForLeaderPartition::default();
    MirrorOrigin::ask(&mut partition);
    let topic = OffsetForLeaderTopic::default().with_topic(TopicName("late".into())).with_partitions(vec![partition]);
    let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
    wait_for("the link has stored the id", DEADLINE, || {
        let response = exchange(&here.bootstrap(), 4, &request).expect("a response");
        MirrorOrigin::of(&response.topics[0].partitions[0]).filter(|origin| !origin.source_topic_id.0.is_nil())
    });
    recreate("late", "deleted and created again");
}

#[test]
fn a_copy_is_deleted_only_if_the_source_has_its_records_or_the_loss_is_accepted() {
    let (source, here) = sites("link-last-copy");
    for topic in ["gone", "kept", "trimmed"] {
        source.create_topic(topic, 1, 1, &[]);
        write(&source, topic, 1..=10);
    }
    create_link(&here, &source.bootstrap(), "old", ".*");
    wait_status(&here, "old", "the records are copied", |status| {
        ["gone", "kept", "trimmed"].iter().all(|topic| copied(status, topic) == 10)
    });
    mirror(&here, &["pause", "old", "trimmed"]).assert_ok("pause");
    source.cli(1, &["topic", "delete", "gone"]).assert_ok("delete");
    source.cli(1, &["topic", "purge", "trimmed"]).assert_ok("purge");

    let refused = mirror(&here, &["delete", "old", "--delete-copies"]);
    assert_refused(&refused, "the source has deleted topic gone");
    assert_refused(&refused, "the source lacks offsets 0 to 9 of trimmed-0");
    assert_refused(&mirror(&here, &["delete", "old", "--accept-loss"]), "--delete-copies");
    mirror(&here, &["delete", "old", "kept", "--delete-copies"]).assert_ok("the source has it");
    assert_eq!(read(&here, "gone").len(), 10);
    let deleted = mirror(&here, &["delete", "old", "--delete-copies", "--accept-loss"]);
    assert!(deleted.assert_ok("delete").stdout().contains("topics gone and trimmed"), "{}", deleted.stdout());
}
