//! IncrementalAlterConfigs: set, delete, append to and subtract from configs of topics and brokers.

use super::broker_loggers;
use super::resource::{APPEND, BROKER, BROKER_LOGGER, CLIENT_METRICS, DELETE, GROUP, SET, SUBTRACT, TOPIC};
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::{Code, ErrorReply};
use crate::handlers::intents::{outcomes, require_level};
use crate::names::{is_valid_topic, text};
use highwater_config::broker::BrokerConfigs;
use highwater_ids::*;
use highwater_metadata::command::{ConfigChange, ConfigResource};
use highwater_metadata::config_edit::{self, ConfigEdit, Operation};
use highwater_metadata::image::Image;
use highwater_metadata::intent::Intent;
use highwater_metadata::needed_features;
use highwater_telemetry::log_levels;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use std::collections::HashMap;
use std::time::Duration;

/// The longest name of a group that has configs. Such a group need not exist yet, but the metadata keeps its name.
const GROUP_NAME_BYTES_MAX: usize = 255;

/// The request carries no timeout of its own.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) async fn handle(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<IncrementalAlterConfigsRequest>,
) -> IncrementalAlterConfigsResponse {
    let results = results(context, &request.resources, request.validate_only).await;
    response(&request.resources, &results)
}

/// Changes each resource independently of the others.
pub(super) async fn results(
    context: &RequestContext,
    resources: &[AlterConfigsResource],
    validate_only: bool,
) -> Vec<Result<(), ErrorReply>> {
    let services = &context.services;
    let me = services.config.node_id;
    let image = services.quorum.image();
    let changes = changes(&image, &services.config.kafka, me, resources);
    let mut stored = Vec::new();
    // `None` stands for a result that the controller will give.
    let decided: Vec<Option<Result<(), ErrorReply>>> = resources
        .iter()
        .zip(changes)
        .map(|(resource, change)| match change {
            Err(failed) => Some(Err(failed)),
            Ok(Some(change)) => {
                if let Err(refusal) = require_level(&image, needed_features::of_config_change(&change)) {
                    return Some(Err(refusal));
                }
                stored.push(change);
                None
            }
            Ok(None) => {
                let (levels, name) = (log_levels::of_this_process(), &resource.resource_name);
                Some(broker_loggers::alter(levels, me, name, &resource.configs, validate_only))
            }
        })
        .collect();
    let count = stored.len();
    let answered = match count {
        0 => Vec::new(),
        _ => {
            let intent = Intent::SetConfigs { changes: stored, validate_only };
            outcomes(context.controller().submit(intent, TIMEOUT).await, count)
        }
    };
    let mut answered = answered.into_iter();
    let answer = |decided: Option<_>| {
        decided.unwrap_or_else(|| answered.next().expect("the controller answers for each change").map(|_| ()))
    };
    decided.into_iter().map(answer).collect()
}

fn response(resources: &[AlterConfigsResource], results: &[Result<(), ErrorReply>]) -> IncrementalAlterConfigsResponse {
    let rows = resources.iter().zip(results).map(|(resource, result)| {
        let row = AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            .with_error_message(None);
        match result {
            Ok(()) => row,
            Err(ErrorReply { code, message }) => {
                row.with_error_code(code.code()).with_error_message(Some(text(message)))
            }
        }
    });
    IncrementalAlterConfigsResponse::default().with_responses(rows.collect())
}

/// Returns the change of each resource that the controller is to commit, or `None` for a broker's loggers, which the
/// broker changes itself.
fn changes(
    image: &Image,
    fixed: &BrokerConfigs,
    me: BrokerId,
    resources: &[AlterConfigsResource],
) -> Vec<Result<Option<ConfigChange>, ErrorReply>> {
    let mut counts = HashMap::new();
    resources.iter().for_each(|r| *counts.entry((r.resource_type, &r.resource_name)).or_insert(0) += 1);
    let one = |resource: &AlterConfigsResource| {
        if counts[&(resource.resource_type, &resource.resource_name)] > 1 {
            return Err(ErrorReply::new(Code::InvalidRequest, "the request names this resource more than once"));
        }
        if resource.resource_type == BROKER_LOGGER {
            return Ok(None);
        }
        change(image, fixed, me, resource).map(Some)
    };
    resources.iter().map(one).collect()
}

fn change(
    image: &Image,
    fixed: &BrokerConfigs,
    me: BrokerId,
    resource: &AlterConfigsResource,
) -> Result<ConfigChange, ErrorReply> {
    let target = target(image, resource)?;
    let edits = resource.configs.iter().map(edit).collect::<Result<Vec<_>, _>>()?;
    config_edit::change(image, fixed, me, target, &edits).map_err(|error| ErrorReply::from(&error))
}

fn edit(config: &AlterableConfig) -> Result<ConfigEdit<'_>, ErrorReply> {
    let operation = match config.config_operation {
        SET => Operation::Set,
        DELETE => Operation::Delete,
        APPEND => Operation::Append,
        SUBTRACT => Operation::Subtract,
        other => return Err(ErrorReply::new(Code::InvalidRequest, format!("operation {other} is unknown"))),
    };
    Ok(ConfigEdit { name: config.name.as_str(), operation, value: config.value.as_deref() })
}

pub(super) fn target(image: &Image, resource: &AlterConfigsResource) -> Result<ConfigResource, ErrorReply> {
    let name = resource.resource_name.as_str();
    match resource.resource_type {
        TOPIC if name.is_empty() => Err(ErrorReply::new(Code::InvalidRequest, "the name of the topic is missing")),
        TOPIC if !is_valid_topic(name) => {
            Err(ErrorReply::new(Code::InvalidTopicException, "no topic can have this name"))
        }
        TOPIC if image.topic_by_name(name).is_none() => {
            Err(ErrorReply::new(Code::UnknownTopicOrPartition, "no topic has this name"))
        }
        TOPIC => Ok(ConfigResource::Topic(name.to_string())),
        BROKER if name.is_empty() => Ok(ConfigResource::BrokerDefault),
        BROKER => match name.parse().map(BrokerId) {
            Ok(id) if image.brokers.contains_key(&id) => Ok(ConfigResource::Broker(id)),
            Ok(id) => Err(ErrorReply::new(Code::InvalidRequest, format!("broker {id} is not registered"))),
            Err(_) => {
                Err(ErrorReply::new(Code::InvalidRequest, "the name of a broker resource must be the broker's id"))
            }
        },
        GROUP if name.is_empty() => Err(ErrorReply::new(Code::InvalidRequest, "the name of the group is missing")),
        GROUP if name.len() > GROUP_NAME_BYTES_MAX => {
            Err(ErrorReply::new(Code::InvalidRequest, "the group's name is too long"))
        }
        GROUP => Ok(ConfigResource::Group(name.to_string())),
        CLIENT_METRICS => Ok(ConfigResource::ClientMetrics(name.to_string())),
        other => Err(ErrorReply::new(Code::InvalidRequest, format!("configs of resource type {other} are not served"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing;
    use highwater_metadata::levels::{LEVEL_FEATURE, Level};
    use highwater_wire::apis::INCREMENTAL_ALTER_CONFIGS;
    use std::collections::BTreeMap;

    fn resource(kind: i8, name: &str, configs: &[(&str, i8, Option<&str>)]) -> AlterConfigsResource {
        let configs = configs.iter().map(|(name, operation, value)| {
            AlterableConfig::default()
                .with_name(text(name))
                .with_config_operation(*operation)
                .with_value(value.map(text))
        });
        AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configs(configs.collect())
    }

    fn ask(resources: &[AlterConfigsResource]) -> Vec<Result<ConfigChange, i16>> {
        let mut image = testing::image();
        image.features.insert(LEVEL_FEATURE.to_string(), Level::newest().0);
        let results = changes(&image, &BrokerConfigs::default(), BrokerId(1), resources);
        let answers: Vec<_> =
            results.iter().map(|result| result.as_ref().map(|_| ()).map_err(ErrorReply::clone)).collect();
        for version in 0..=1 {
            testing::encodes(INCREMENTAL_ALTER_CONFIGS, version, &response(resources, &answers));
        }
        let change = |change: Option<ConfigChange>| change.expect("stored configs");
        results.into_iter().map(|result| result.map(change).map_err(|failed| failed.code.code())).collect()
    }

    fn one(kind: i8, name: &str, config: (&str, i8, Option<&str>)) -> Result<Option<String>, i16> {
        ask(&[resource(kind, name, &[config])])
            .remove(0)
            .map(|change| change.set.into_values().next().expect("one config"))
    }

    #[test]
    fn set_delete_append_and_subtract() {
        assert_eq!(one(TOPIC, "orders", ("retention.ms", SET, Some("9"))), Ok(Some("9".into())));
        assert_eq!(one(TOPIC, "orders", ("retention.ms", DELETE, None)), Ok(None));
        let policy = |operation, value| one(TOPIC, "orders", ("cleanup.policy", operation, Some(value)));
        assert_eq!(policy(APPEND, "compact"), Ok(Some("delete,compact".into())), "onto what stands behind it");
        assert_eq!(policy(APPEND, "delete"), Ok(Some("delete".into())));
        assert_eq!(policy(SUBTRACT, "delete"), Ok(Some(String::new())));
        assert_eq!(one(BROKER, "", ("log.retention.ms", SET, Some("9"))), Ok(Some("9".into())));
    }

    #[test]
    fn values_take_their_one_form_and_kafkas_bounds_count() {
        let set = |name, value| one(TOPIC, "orders", (name, SET, Some(value)));
        assert_eq!(set("unclean.leader.election.enable", "TRUE"), Ok(Some("true".into())));
        assert_eq!(set("cleanup.policy", "compact, delete"), Ok(Some("compact,delete".into())));
        assert_eq!(set("retention.ms", " 5000 "), Ok(Some("5000".into())));
        let refused = [("min.insync.replicas", "0"), ("min.cleanable.dirty.ratio", "hello"), ("segment.bytes", "1024")];
        for (name, value) in refused {
            assert_eq!(set(name, value), Err(40), "{name}");
        }
        assert_eq!(set("internal.segment.bytes", "1024"), Ok(Some("1024".into())));
    }

    #[test]
    fn a_stored_value_below_kafkas_bounds_may_be_sent_back() {
        let mut image = testing::image();
        for (target, name, value) in [
            (ConfigResource::Topic("orders".into()), "segment.bytes", "1024"),
            (ConfigResource::BrokerDefault, "min.insync.replicas", "0"),
        ] {
            image.configs.overrides.insert(target, imbl::OrdMap::unit(name.to_string(), value.to_string()));
        }
        let taken = |name, value| {
            let resource = resource(TOPIC, "orders", &[(name, SET, Some(value))]);
            changes(&image, &BrokerConfigs::default(), BrokerId(1), &[resource])[0].is_ok()
        };
        assert!(taken("segment.bytes", "1024") && !taken("segment.bytes", "1025"));
        assert!(taken("min.insync.replicas", "0") && !taken("min.insync.replicas", "-1"), "the brokers' value");
    }

    /// MirrorMaker 2 deletes each config on its target that is a default at its source, in one request with those it
    /// sets.
    #[test]
    fn deleting_an_unknown_name_changes_nothing_and_refuses_nothing() {
        let configs = [
            ("retention.ms", SET, Some("9")),
            ("some.later.kafkas.config", DELETE, None),
            ("remote.storage.enable", DELETE, Some("false")),
        ];
        let change = ask(&[resource(TOPIC, "orders", &configs)]).remove(0).unwrap();
        let expected =
            [("remote.storage.enable".to_string(), None), ("retention.ms".to_string(), Some("9".to_string()))];
        assert_eq!(change.set, BTreeMap::from(expected));
        let read_only = ask(&[resource(BROKER, "1", &[("num.partitions", DELETE, None)])]).remove(0);
        assert!(read_only.is_ok());
    }

    const SESSION: &str = "consumer.session.timeout.ms";

    #[test]
    fn invalid_changes_are_refused_with_the_right_code() {
        assert_eq!(one(TOPIC, "orders", ("retention.ms", SET, Some("soon"))), Err(40));
        assert_eq!(one(TOPIC, "orders", ("retention.ms", SET, None)), Err(40));
        assert_eq!(one(TOPIC, "orders", ("retention.mss", SET, Some("1"))), Err(40));
        assert_eq!(one(TOPIC, "orders", ("retention.ms", APPEND, Some("1"))), Err(40));
        assert_eq!(one(TOPIC, "orders", ("retention.ms", 9, Some("1"))), Err(42));
        assert_eq!(one(TOPIC, "missing", ("retention.ms", SET, Some("1"))), Err(3));
        assert_eq!(one(BROKER, "1", ("num.partitions", SET, Some("1"))), Err(42));
        assert_eq!(one(BROKER, "77", ("log.retention.ms", SET, Some("1"))), Err(42));
        assert_eq!(one(BROKER, "x", ("log.retention.ms", SET, Some("1"))), Err(42));
        assert_eq!(one(16, "metrics", ("x", SET, Some("1"))), Err(42));
        assert_eq!(one(GROUP, "g", ("x", SET, Some("1"))), Err(40));
        assert_eq!(one(GROUP, "", (SESSION, SET, Some("9000"))), Err(42));
        assert_eq!(one(GROUP, "g", (SESSION, SET, Some("soon"))), Err(40));
        assert_eq!(one(GROUP, "g", (SESSION, SET, Some("9000"))), Ok(Some("9000".into())));
    }

    #[test]
    fn every_group_config_can_be_set_with_or_without_a_broker_default() {
        for definition in highwater_config::group::definitions() {
            let set = one(GROUP, "g", (definition.name, SET, Some(definition.default)));
            assert_eq!(set, Ok(Some(definition.default.to_string())), "{}", definition.name);
        }
    }

    #[test]
    fn only_a_changed_value_needs_the_level_of_its_config() {
        let mut image = testing::image();
        image.features.insert(LEVEL_FEATURE.to_string(), 5);
        let is_allowed = |kind, name, config: &str, value: &str| {
            let resource = resource(kind, name, &[(config, SET, Some(value))]);
            let change = change(&image, &BrokerConfigs::default(), BrokerId(1), &resource).unwrap();
            let intent = Intent::SetConfigs { changes: vec![change], validate_only: false };
            intent.feature().is_none_or(|feature| image.allows(feature))
        };
        let (of_topics, of_groups) = (highwater_config::topic::definitions(), highwater_config::group::definitions());
        assert!(of_topics.iter().all(|config| is_allowed(TOPIC, "orders", config.name, config.default)));
        assert!(of_groups.iter().all(|config| is_allowed(GROUP, "g", config.name, config.default)));
        assert!(!is_allowed(TOPIC, "orders", "highwater.protected", "true"));
    }

    #[test]
    fn a_resource_and_a_config_are_named_once() {
        let twice = resource(TOPIC, "orders", &[("retention.ms", SET, Some("1")), ("retention.ms", DELETE, None)]);
        assert_eq!(ask(std::slice::from_ref(&twice))[0], Err(42));
        let single = resource(TOPIC, "orders", &[("retention.ms", SET, Some("1"))]);
        assert_eq!(ask(&[single.clone(), single]), [Err(42), Err(42)]);
    }
}
