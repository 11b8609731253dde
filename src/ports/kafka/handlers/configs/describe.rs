//! DescribeConfigs, for topics, brokers, brokers' loggers, groups and subscriptions to client metrics.

use super::broker_loggers;
use super::resource::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC, check_is_me};
use super::row::config_row;
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::{Code, ErrorReply};
use crate::names::{is_valid_topic, text};
use crate::repeated::first_of_each;
use highwater_config::node::NodeConfig;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::config_view::{self, DescribedConfig};
use highwater_metadata::image::Image;
use highwater_telemetry::log_levels::{self, LogLevels};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};

pub(crate) async fn handle(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<DescribeConfigsRequest>,
) -> DescribeConfigsResponse {
    let services = &context.services;
    let levels = log_levels::of_this_process();
    answer(&services.quorum.image(), &services.config, levels, context.version, request)
}

fn answer(
    image: &Image,
    node: &NodeConfig,
    levels: Option<&LogLevels>,
    version: i16,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let resources =
        first_of_each(request.resources, |resource| (resource.resource_type, resource.resource_name.clone()));
    let results = resources.iter().map(|resource| {
        let row = DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            .with_error_message(None);
        let of_shown = |one| config_row(one, version, request.include_synonyms, request.include_documentation);
        let rows: Result<Vec<DescribeConfigsResourceResult>, ErrorReply> = match resource.resource_type {
            BROKER_LOGGER => broker_loggers::describe(levels, node.node_id, &resource.resource_name),
            _ => shown(image, node, resource).map(|shown| shown.into_iter().map(of_shown).collect()),
        };
        match rows {
            Ok(mut rows) => {
                // A missing list of names asks for all configs, and so does an empty one.
                let keys = resource.configuration_keys.as_ref().filter(|keys| !keys.is_empty());
                rows.retain(|row| keys.is_none_or(|keys| keys.contains(&row.name)));
                row.with_configs(rows)
            }
            Err(ErrorReply { code, message }) => {
                row.with_error_code(code.code()).with_error_message(Some(text(&message)))
            }
        }
    });
    DescribeConfigsResponse::default().with_results(results.collect())
}

fn shown(
    image: &Image,
    node: &NodeConfig,
    resource: &DescribeConfigsResource,
) -> Result<Vec<DescribedConfig>, ErrorReply> {
    let name = resource.resource_name.as_str();
    let target = match resource.resource_type {
        TOPIC if !is_valid_topic(name) => {
            return Err(ErrorReply::new(Code::InvalidTopicException, "no topic can have this name"));
        }
        TOPIC => ConfigResource::Topic(name.to_string()),
        BROKER if name.is_empty() => ConfigResource::BrokerDefault,
        BROKER => check_is_me(node.node_id, name).map(|()| ConfigResource::Broker(node.node_id))?,
        GROUP if name.is_empty() => {
            return Err(ErrorReply::new(Code::InvalidRequest, "the name of the group is missing"));
        }
        GROUP => ConfigResource::Group(name.to_string()),
        CLIENT_METRICS if name.is_empty() => {
            return Err(ErrorReply::new(Code::InvalidRequest, "the name of the subscription is missing"));
        }
        CLIENT_METRICS => ConfigResource::ClientMetrics(name.to_string()),
        other => {
            return Err(ErrorReply::new(
                Code::InvalidRequest,
                format!("configs of resource type {other} are not served"),
            ));
        }
    };
    config_view::of_resource(image, node, &target)
        .ok_or_else(|| ErrorReply::new(Code::UnknownTopicOrPartition, "no topic has this name"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing;
    use highwater_config::topic::Durability;
    use highwater_ids::BrokerId;
    use highwater_metadata::image::config_layers::ConfigLayers;
    use highwater_wire::apis::DESCRIBE_CONFIGS;
    use imbl::OrdMap;

    fn image() -> Image {
        let mut image = testing::image();
        let sets = [
            (ConfigResource::Topic("orders".into()), "retention.ms", "5"),
            (ConfigResource::BrokerDefault, "log.retention.ms", "6"),
            (ConfigResource::Broker(BrokerId(1)), "log.retention.ms", "7"),
            (ConfigResource::Group("g".into()), "consumer.session.timeout.ms", "9000"),
        ];
        for (resource, name, value) in sets {
            image.configs.overrides.insert(resource, OrdMap::unit(name.to_string(), value.to_string()));
        }
        image
    }

    fn node() -> NodeConfig {
        let given = [("node_id", "1"), ("data_dir", "/data"), ("log.retention.ms", "8"), ("ssl.key.password", "")];
        let given = given.map(|(key, value)| (key.to_string(), value.to_string()));
        NodeConfig::load(None, [], &given).unwrap()
    }

    fn log_levels() -> LogLevels {
        LogLevels::new("info", Box::new(|_| Ok(())))
    }

    fn ask(version: i16, kind: i8, name: &str) -> DescribeConfigsResult {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default()
            .with_resources(vec![resource.clone(), resource])
            .with_include_synonyms(true)
            .with_include_documentation(true);
        let mut response = answer(&image(), &node(), Some(&log_levels()), version, request);
        testing::encodes(DESCRIBE_CONFIGS, version, &response);
        assert_eq!(response.results.len(), 1, "asked twice, answered once");
        response.results.remove(0)
    }

    fn find<'a>(result: &'a DescribeConfigsResult, name: &str) -> &'a DescribeConfigsResourceResult {
        result.configs.iter().find(|config| &*config.name == name).unwrap()
    }

    #[test]
    fn every_version_encodes_topics_brokers_and_errors() {
        for version in 1..=4 {
            for (kind, name, code) in [
                (TOPIC, "orders", 0),
                (TOPIC, "x", 3),
                (TOPIC, "a b", 17),
                (BROKER, "1", 0),
                (BROKER, "", 0),
                (BROKER, "2", 42),
                (BROKER, "01", 42),
                (BROKER_LOGGER, "1", 0),
                (BROKER_LOGGER, "2", 42),
                (CLIENT_METRICS, "1", 0),
                (CLIENT_METRICS, "", 42),
                (GROUP, "g", 0),
                (GROUP, "", 42),
            ] {
                assert_eq!(ask(version, kind, name).error_code, code, "{kind} {name}");
            }
        }
    }

    #[test]
    fn a_topics_own_value_comes_before_the_brokers() {
        let result = ask(4, TOPIC, "orders");
        let retention = find(&result, "retention.ms");
        assert_eq!((retention.value.as_deref(), retention.config_source, retention.config_type), (Some("5"), 1, 5));
        let synonyms: Vec<_> =
            retention.synonyms.iter().map(|s| (&*s.name, s.value.as_deref().unwrap(), s.source)).collect();
        let behind = "log.retention.ms";
        assert_eq!(
            synonyms,
            [("retention.ms", "5", 1), (behind, "7", 2), (behind, "6", 3), (behind, "8", 4), (behind, "604800000", 5)]
        );
        assert_eq!(find(&result, "cleanup.policy").config_type, 7);
        assert!(find(&result, "cleanup.policy").documentation.is_some());
    }

    /// An earlier release may have taken a value that is refused today.
    #[test]
    fn a_stored_value_that_is_not_in_force_is_not_described() {
        let mut image = image();
        let topic = ConfigResource::Topic("orders".into());
        for (resource, name, value) in [
            (topic.clone(), "retention.ms", "never"),
            (topic, "highwater.durability", "once"),
            (ConfigResource::BrokerDefault, "highwater.durability", "page-cache"),
            (ConfigResource::Broker(BrokerId(1)), "log.segment.bytes", "many"),
            (ConfigResource::Broker(BrokerId(1)), "highwater.durability", "page-cache"),
        ] {
            let values = image.configs.of(&resource).update(name.to_string(), value.to_string());
            image.configs.overrides.insert(resource, values);
        }
        let described = |kind, name| {
            let resource = DescribeConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
            let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
            answer(&image, &node(), None, 4, request).results.remove(0)
        };
        let (topic, broker) = (described(TOPIC, "orders"), described(BROKER, "1"));
        let told = |result: &DescribeConfigsResult, name: &str| {
            let row = find(result, name);
            (row.value.as_deref().unwrap().to_string(), row.config_source)
        };
        let node = node();
        let layers = ConfigLayers::new(&image.configs, &node.kafka, node.node_id);
        let in_force = layers.topic_config("orders");
        assert_eq!(told(&topic, "retention.ms"), (in_force.retention_ms.to_string(), 2));
        assert_eq!(told(&topic, "segment.bytes"), (in_force.segment_bytes.to_string(), 5));
        assert_eq!(in_force.durability, Durability::Sync, "a topic's own value hides the brokers', as in `apply`");
        assert_eq!(told(&topic, "highwater.durability"), ("sync".to_string(), 1));
        assert_eq!(told(&broker, "log.segment.bytes"), ("1073741824".to_string(), 5));
        assert_eq!(told(&broker, "highwater.durability"), ("page-cache".to_string(), 3));
    }

    #[test]
    fn a_groups_value_is_its_own_or_the_brokers() {
        let result = ask(4, GROUP, "g");
        let session = find(&result, "consumer.session.timeout.ms");
        assert_eq!((session.value.as_deref(), session.config_source, session.config_type), (Some("9000"), 8, 3));
        assert_eq!(session.synonyms[1].name.as_str(), "group.consumer.session.timeout.ms");
        let interval = find(&result, "consumer.heartbeat.interval.ms");
        assert_eq!((interval.value.as_deref(), interval.config_source), (Some("3000"), 5));
    }

    #[test]
    fn brokers_show_what_is_in_force_and_the_default_what_was_set() {
        let own = ask(4, BROKER, "1");
        assert_eq!(find(&own, "log.retention.ms").value.as_deref(), Some("7"));
        assert!(!find(&own, "log.retention.ms").read_only && find(&own, "num.partitions").read_only);
        let default = ask(4, BROKER, "");
        assert_eq!(default.configs.len(), 1);
        assert_eq!(default.configs[0].value.as_deref(), Some("6"));
    }

    #[test]
    fn min_isr_is_described_as_the_number_in_force() {
        let in_force = |result: &DescribeConfigsResult| {
            let row = find(result, "min.insync.replicas");
            row.value.as_deref().unwrap().parse::<i32>().unwrap()
        };
        let replicas = image().topic_by_name("orders").unwrap().partitions[0].replicas.len();
        let expected = image().effective_min_isr("orders", replicas);
        assert_eq!(in_force(&ask(4, TOPIC, "orders")), i32::try_from(expected).unwrap());
        assert!(in_force(&ask(4, BROKER, "1")) >= 1);
    }

    #[test]
    fn a_durability_of_the_whole_cluster_is_a_topics_default() {
        let mut image = image();
        let sets = OrdMap::unit("highwater.durability".to_string(), "page-cache".to_string());
        image.configs.overrides.insert(ConfigResource::BrokerDefault, sets);
        let resource = DescribeConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text("orders"))
            .with_configuration_keys(Some(Vec::new()));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let response = answer(&image, &node(), None, 4, request);
        let row = find(&response.results[0], "highwater.durability");
        assert_eq!((row.value.as_deref(), row.config_source), (Some("page-cache"), 5), "an empty list asks for all");
    }

    #[test]
    fn a_broker_tells_its_addresses_and_no_secrets() {
        let own = ask(4, BROKER, "1");
        assert_eq!(find(&own, "listeners").value.as_deref(), Some("PLAINTEXT://127.0.0.1:9092"));
        assert_eq!(find(&own, "advertised.listeners").value.as_deref(), Some("PLAINTEXT://127.0.0.1:9092"));
        assert_eq!(find(&own, "broker.id").value.as_deref(), Some("1"));
        let secret = find(&own, "ssl.key.password");
        assert!(secret.is_sensitive && secret.value.is_none() && secret.synonyms.is_empty());
    }

    #[test]
    fn every_value_that_is_told_can_be_set_again() {
        for row in ask(4, TOPIC, "orders").configs {
            let value = row.value.expect("no request can set null");
            let normal = highwater_config::topic::normalise_for_client(&row.name, &value);
            assert_eq!(normal.as_deref(), Ok(value.as_str()), "{}", &*row.name);
        }
    }
}
