use super::*;
use crate::handlers::testing::{self, ORDERS};
use highwater_config::node::NodeConfig;
use highwater_metadata::image::configs::Configs;
use highwater_wire::apis::{CREATE_PARTITIONS, CREATE_TOPICS, DELETE_TOPICS};
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopicConfig};

fn outcome() -> TopicOutcome {
    TopicOutcome { id: ORDERS, partitions: 3, replication_factor: 2 }
}

fn failed() -> Result<Option<TopicOutcome>, ErrorReply> {
    Err(ErrorReply::new(Code::InvalidConfig, "no"))
}

fn node() -> NodeConfig {
    let given = [("node_id", "1"), ("data_dir", "/data")].map(|(key, value)| (key.to_string(), value.to_string()));
    NodeConfig::load(None, [], &given).unwrap()
}

#[test]
fn every_version_of_create_encodes() {
    let set = BTreeMap::from([("retention.ms".to_string(), "5".to_string())]);
    let node = node();
    let stored = Configs::default();
    let layers = ConfigLayers::new(&stored, &node.kafka, node.node_id);
    let shown = |replicas| config_view::of_new_topic(&set, &layers, replicas);
    for version in 2..=7 {
        let name = topic_name("orders");
        let rows = vec![
            created(version, &name, Ok(Some(outcome())), shown),
            created(version, &name, Ok(None), shown),
            created(version, &name, failed(), shown),
        ];
        if version >= 5 {
            assert_eq!((rows[0].num_partitions, rows[0].replication_factor), (3, 2));
            let configs = rows[0].configs.as_ref().unwrap();
            let retention = configs.iter().find(|config| &*config.name == "retention.ms").unwrap();
            assert_eq!((retention.value.as_deref(), retention.config_source), (Some("5"), 1));
        }
        testing::encodes(CREATE_TOPICS, version, &CreateTopicsResponse::default().with_topics(rows));
    }
}

#[test]
fn every_version_of_delete_encodes_and_names_what_it_can() {
    let image = testing::image();
    for version in 1..=6 {
        let by_name = NamedTopic { name: Some(topic_name("orders")), id: Uuid::nil() };
        let mut rows =
            vec![deleted(version, &image, by_name.clone(), Ok(None)), deleted(version, &image, by_name, failed())];
        if version >= 6 {
            rows.push(deleted(version, &image, NamedTopic { name: None, id: ORDERS.0 }, Ok(None)));
            assert_eq!(rows[2].name.as_deref().map(|name| name.as_str()), Some("orders"));
            assert_eq!(rows[0].topic_id, ORDERS.0);
            rows.push(deleted(version, &image, NamedTopic { name: None, id: Uuid::from_u128(9) }, failed()));
        }
        testing::encodes(DELETE_TOPICS, version, &DeleteTopicsResponse::default().with_responses(rows));
    }
}

#[test]
fn every_version_of_create_partitions_encodes() {
    for version in 0..=3 {
        let rows = vec![created_partitions(&topic_name("a"), Ok(None)), created_partitions(&topic_name("b"), failed())];
        testing::encodes(CREATE_PARTITIONS, version, &CreatePartitionsResponse::default().with_results(rows));
    }
}

fn topic(partitions: i32, rows: &[(i32, &[i32])]) -> CreatableTopic {
    let rows = rows.iter().map(|(index, ids)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(*index)
            .with_broker_ids(ids.iter().map(|id| (*id).into()).collect())
    });
    CreatableTopic::default()
        .with_name(topic_name("t"))
        .with_num_partitions(partitions)
        .with_replication_factor(-1)
        .with_assignments(rows.collect())
}

#[test]
fn given_replicas_must_cover_every_partition_once() {
    let good = creatable(&topic(-1, &[(1, &[2, 1]), (0, &[1, 2])])).unwrap();
    assert_eq!(good.assignments.unwrap(), [[BrokerId(1), BrokerId(2)], [BrokerId(2), BrokerId(1)]]);
    let code = |topic| creatable(&topic).unwrap_err().code;
    assert_eq!(code(topic(-1, &[(0, &[1]), (2, &[1])])), Code::InvalidReplicaAssignment);
    assert_eq!(code(topic(-1, &[(0, &[1]), (0, &[2])])), Code::InvalidReplicaAssignment);
    assert_eq!(code(topic(2, &[(0, &[1])])), Code::InvalidRequest);
    let without_value = CreatableTopicConfig::default().with_name(text("retention.ms")).with_value(None);
    assert_eq!(code(topic(1, &[]).with_configs(vec![without_value])), Code::InvalidConfig);
}

#[test]
fn a_topic_may_be_created_with_every_config_that_another_one_tells() {
    let configs = |pairs: &[(&str, &str)]| {
        let one = |(name, value): &(&str, &str)| {
            CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
        };
        creatable(&topic(1, &[]).with_configs(pairs.iter().map(one).collect()))
    };
    let node = node();
    let stored = Configs::default();
    let layers = ConfigLayers::new(&stored, &node.kafka, node.node_id);
    let told = config_view::of_new_topic(&BTreeMap::new(), &layers, 3);
    let pairs: Vec<(&str, &str)> = told.iter().map(|one| (one.name, one.value().expect(one.name))).collect();
    assert!(pairs.len() > 30 && pairs.contains(&("min.insync.replicas", "2")));
    assert_eq!(configs(&pairs).unwrap().configs.len(), pairs.len());
    assert_eq!(configs(&[("cleanup.policy", "compact, delete")]).unwrap().configs["cleanup.policy"], "compact,delete");
    for refused in [("segment.bytes", "1024"), ("min.insync.replicas", "0"), ("retention.mss", "1")] {
        assert_eq!(configs(&[refused]).unwrap_err().code, Code::InvalidConfig, "{refused:?}");
    }
}

#[test]
fn topics_to_delete_are_known_enabled_and_named_once() {
    let image = testing::image();
    let by_name = |name: &str| NamedTopic { name: Some(topic_name(name)), id: Uuid::nil() };
    let by_id = |id: Uuid| NamedTopic { name: None, id };
    let codes = |named: &[NamedTopic], enabled| -> Vec<Option<i16>> {
        deletable(&image, enabled, named).into_iter().map(|item| item.err().map(|failed| failed.code.code())).collect()
    };
    assert_eq!(codes(&[by_name("orders"), by_name("x"), by_id(Uuid::from_u128(9))], true), [None, Some(3), Some(100)]);
    assert_eq!(codes(&[by_name("orders"), by_id(ORDERS.0)], true), [Some(42), Some(42)], "the same by name and id");
    assert_eq!(codes(&[by_name("orders")], false), [Some(73)]);
    let both = NamedTopic { name: Some(topic_name("orders")), id: ORDERS.0 };
    assert_eq!(codes(&[both], true), [Some(42)]);
}
