//! A feature level is closed once a release has shipped it, because a cluster at that level may return to that release.

use super::cluster::FixedNodes;
use super::format_three::{cli, json};
use super::{released, surface, write_lines};
use crate::config_round_trip::{assert_round_trip, listed};
use crate::security::fixture::Connection;
use highwater::config::{broker, dynamic, group, topic};
use highwater::metadata::levels::{Feature, Level};
use highwater::metadata::needed_features::of_config;
use kafka_protocol::ResponseError::InvalidConfig;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{CreateTopicsRequest, IncrementalAlterConfigsRequest, TopicName};
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

fn last_release() -> PathBuf {
    released().pop().expect("a release")
}

fn shipped_level() -> Level {
    Level::of_release(&last_release().file_name().expect("a name").to_string_lossy())
}

fn shipped_lines(file: &str) -> BTreeSet<String> {
    fs::read_to_string(last_release().join(file)).expect("lines").lines().map(String::from).collect()
}

#[test]
fn the_features_of_shipped_levels_are_kept() {
    let features = Feature::ALL.iter().filter(|feature| shipped_level().has(**feature));
    let present: BTreeSet<String> = features.map(|feature| format!("{feature:?} = {}", feature.level())).collect();
    if std::env::var_os("RELEASED").is_some() {
        write_lines(&last_release().join("levels.txt"), &present);
    }
    let mut shipped = shipped_lines("levels.txt");
    shipped.retain(|line| {
        line.split_once(" = ").and_then(|(_, level)| level.parse().ok()).map(Level) > Some(Level::OLDEST)
    });
    assert_eq!(present, shipped, "a new feature needs a level above {}", shipped_level());
}

/// The metadata stores these configs, and the last release would not know them after a rollback.
#[test]
fn each_new_dynamic_config_has_a_new_level() {
    let known = fs::read_to_string(last_release().join("configs.txt")).expect("lines");
    let all = [("broker", broker::definitions()), ("topic", topic::definitions()), ("group", group::definitions())];
    let names = all.iter().flat_map(|(resource, definitions)| definitions.iter().map(move |one| (resource, one.name)));
    let stored = names.filter(|(resource, name)| **resource != "broker" || dynamic::is_dynamic(name));
    let new = stored.filter(|(resource, name)| !known.contains(&format!("\n{resource} {name} = ")));
    let ungated = new.filter(|(_, name)| of_config(name).is_none_or(|feature| shipped_level().has(feature)));
    assert_eq!(Vec::from_iter(ungated), [], "needed_features::of_config must name a level above {}", shipped_level());
}

#[test]
fn new_stored_types_come_with_a_new_level() {
    let mut new = surface::grpc();
    new.retain(|line| line.starts_with("highwater.metadata."));
    assert!(!new.is_empty(), "the descriptors include the stored messages");
    new.extend(surface::layout());
    let new = &(&new - &shipped_lines("grpc.txt")) - &shipped_lines("layout.txt");
    assert!(new.is_empty() || Level::newest() > shipped_level(), "{new:#?} need a level above {}", shipped_level());
}

/// Checks on the data of 0.4.0 that programs can set the described configs again, and that neither they nor a link
/// store a config of the newest level.
pub fn check_configs_before_finalizing(nodes: &FixedNodes) {
    for command in
        ["cluster upgrade finalize", "topic create from-plain --partitions 1 --config highwater.protected=false"]
    {
        nodes.source_cli(&Vec::from_iter(command.split(' '))).assert_ok(command);
    }
    let run = |arguments: &[&str]| nodes.cli(arguments);
    assert_round_trip(&nodes.bootstrap(), &run, "topic:archive group:workers broker:2");
    json(nodes, "topic describe from-plain");
    let topics = ["archive", "copy-archive", "from-plain"].map(|name| ("topic", name));
    for (kind, name) in topics.into_iter().chain([("group", "workers"), ("broker", "2")]) {
        for (key, _) in listed(&run, kind, name).iter().filter(|(_, config)| config["source"] == kind) {
            assert_eq!(of_config(key), None, "{kind} {name} stores {key}");
        }
    }
    cli(nodes, "group config set workers highwater.share.order=key share.record.lock.duration.ms=3600000");
    cli(nodes, "broker config set 2 socket.receive.buffer.bytes=65536");
    let change = ["topic", "config", "set", "archive", "highwater.protected=true"];
    assert!(run(&change).stderr().contains("cluster upgrade finalize"));
    check_that_only_gated_items_fail(nodes);
    cli(nodes, "cluster upgrade finalize");
    run(&change).assert_ok("a config of the newest level");
}

fn check_that_only_gated_items_fail(nodes: &FixedNodes) {
    let mut connection = Connection::open(nodes.bootstrap().split(',').next().expect("an address"));
    let topics = [("gated", "highwater.protected"), ("ungated", "preallocate")].map(|(name, config)| {
        let config = CreatableTopicConfig::default().with_name(config.into()).with_value(Some("true".into()));
        let topic = CreatableTopic::default().with_name(TopicName(name.into())).with_configs(vec![config]);
        topic.with_num_partitions(1).with_replication_factor(1)
    });
    let created =
        connection.call(5, &CreateTopicsRequest::default().with_topics(topics.into()).with_validate_only(true));
    assert_eq!(Vec::from_iter(created.topics.iter().map(|row| row.error_code)), [InvalidConfig.code(), 0]);
    let topics =
        [("archive", "highwater.protected"), ("copy-archive", "highwater.balance.pinned")].map(|(name, config)| {
            let config = AlterableConfig::default().with_name(config.into()).with_value(Some("true".into()));
            AlterConfigsResource::default()
                .with_resource_type(2)
                .with_resource_name(name.into())
                .with_configs(vec![config])
        });
    let altered = connection.call(1, &IncrementalAlterConfigsRequest::default().with_resources(topics.into()));
    assert_eq!(Vec::from_iter(altered.responses.iter().map(|row| row.error_code)), [InvalidConfig.code(), 0]);
}
