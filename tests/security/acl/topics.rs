//! Lists of topics, their creation, and requests that are denied in part.

use super::requests::*;
use super::stage::*;
use crate::security::fixture::{batch, produce_request, text};
use highwater::metadata::access::acl::Operation::*;
use highwater::metadata::access::acl::ResourceType::{Cluster, Topic};
use kafka_protocol::messages::*;

#[test]
fn answers_hold_only_the_clients_topics_and_operations() {
    let mut stage = Stage::start("acl-lists");
    for name in [NAME, "secret", "zoo"] {
        stage.create_topic(name);
    }
    stage.grant_only(&[(Write, Topic, NAME), (Describe, Topic, "zoo"), (Create, Cluster, CLUSTER)]);
    let alice = &mut stage.alice;
    let operations = 1 << Write as i32 | 1 << Describe as i32;

    let all = message!(MetadataRequest {
        topics: None,
        include_topic_authorized_operations: true,
        include_cluster_authorized_operations: true
    });
    let mut listed = alice.call(10, &all);
    listed.topics.sort_by_key(|topic| topic.name.clone());
    assert_eq!((listed.topics.len(), listed.topics[0].topic_authorized_operations), (2, operations));
    assert_eq!(listed.cluster_authorized_operations, 0);
    assert_eq!(alice.call(0, &metadata(&[])).topics.len(), 2);
    assert_eq!(alice.call(0, &metadata(&["secret"])).topics.len(), 1);

    let page = alice.call(0, &message!(DescribeTopicPartitionsRequest { response_partition_limit: 1 }));
    assert_eq!((page.topics.len(), page.topics[0].topic_authorized_operations), (1, operations));
    assert_eq!(page.next_cursor.unwrap().topic_name.as_str(), "zoo");

    let mut page_from = |cursor: &str, partition_index, names: &[&str]| {
        use describe_topic_partitions_request::{Cursor, TopicRequest};
        let request = message!(DescribeTopicPartitionsRequest {
            topics: names.iter().map(|name| message!(TopicRequest { name: text(name) })).collect(),
            cursor: Some(message!(Cursor { topic_name: text(cursor), partition_index: partition_index }))
        });
        let rows = alice.call(0, &request).topics.into_iter();
        let rows = rows.map(|row| format!("{}:{}:{}", row.name.unwrap().0, row.error_code, row.partitions.len()));
        rows.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(page_from("secret", 5, &["zoo", "secret", NAME, "secret"]), "zoo:0:1 secret:29:0");
    assert_eq!(page_from("secret", 0, &["secret", NAME]), "secret:29:0");
    assert_eq!(page_from("other", 0, &["secret", "zoo"]), "secret:42:0 zoo:42:0");

    let mut produce = produce_request("secret", batch(b"x"));
    produce
        .topic_data
        .extend([NAME, "missing"].into_iter().flat_map(|name| produce_request(name, batch(b"x")).topic_data));
    let codes: Vec<_> = alice.call(9, &produce).responses.iter().map(errors).collect();
    assert_eq!(codes, [vec![TOPIC_DENIED], vec![], vec![TOPIC_DENIED]], "KAFKA-19234");
    assert!(!errors(&alice.call(4, &init_producer(None))).contains(&CLUSTER_DENIED), "one writable topic is enough");

    let created = &alice.call(7, &create_topic("new")).topics[0];
    assert_eq!((created.error_code, created.topic_config_error_code), (0, TOPIC_DENIED));
    assert_eq!(created.configs, Some(Vec::new()));

    alice.send(9, &produce.with_acks(0));
    assert!(alice.is_closed(), "only a closed connection tells this producer");
}

#[test]
fn automatic_creation_needs_the_right_to_create() {
    let mut stage = Stage::start("acl-automatic");
    for (name, rights, is_created) in [
        ("a", [(Write, Topic, "a"), (Create, Topic, "other")], false),
        ("b", [(Create, Topic, "b"), (Create, Cluster, CLUSTER)], false),
        ("c", [(Write, Topic, "c"), (Create, Topic, "c")], true),
        ("d", [(Write, Topic, "d"), (Create, Cluster, CLUSTER)], true),
    ] {
        stage.grant_only(&rights);
        assert_eq!(errors(&stage.alice.call(12, &metadata(&[name]))) == [TOPIC_DENIED], !is_created, "{name}");
        assert_eq!(errors(&stage.admin.call(7, &create_topic(name))) == [36], is_created, "{name} exists");
    }
    stage.grant_only(&[(Delete, Topic, "b")]);
    let delete = message!(DeleteTopicsRequest { topic_names: vec![text("a"), text("b")], timeout_ms: 60_000 });
    assert_eq!(errors(&stage.alice.call(5, &delete)), [TOPIC_DENIED]);
    let left: Vec<_> = stage.admin.call(5, &delete).responses.iter().map(|topic| topic.error_code).collect();
    assert_eq!(left, [0, 3], "alice has deleted only her topic");
}

#[test]
fn describe_is_enough_to_learn_that_a_topic_to_delete_is_missing() {
    let mut stage = Stage::start("acl-delete-missing");
    let id = stage.create_topic(NAME);
    stage.grant_only(&[(Describe, Topic, NAME), (Describe, Topic, "missing")]);
    for (name, code) in [("missing", 3), (NAME, TOPIC_DENIED), ("hidden", TOPIC_DENIED)] {
        let old = message!(DeleteTopicsRequest { topic_names: vec![text(name)] });
        let topic = message!(delete_topics_request::DeleteTopicState { name: Some(text(name)) });
        let new = message!(DeleteTopicsRequest { topics: vec![topic] });
        assert_eq!(errors(&[stage.alice.call(5, &old), stage.alice.call(6, &new)]), [code], "{name}");
    }
    let by_id = message!(delete_topics_request::DeleteTopicState { name: None, topic_id: id });
    let row = stage.alice.call(6, &message!(DeleteTopicsRequest { topics: vec![by_id] })).responses.remove(0);
    assert_eq!((row.error_code, row.name), (TOPIC_DENIED, Some(text(NAME))));
}
