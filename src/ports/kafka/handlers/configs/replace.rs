//! AlterConfigs: replaces all configs of a resource with those given. Older clients have no finer request.
//!
//! The request becomes an incremental change. It sets the given configs and deletes every other config that the
//! resource can have, so the outcome does not depend on how new this broker's image is.

use super::alter::{results, target};
use super::resource::{BROKER_LOGGER, DELETE, SET};
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::{Code, ErrorReply};
use crate::names::text;
use highwater_config::definition::Change;
use highwater_config::dynamic::{change_of, is_dynamic};
use highwater_config::{balance, topic};
use highwater_metadata::command::ConfigResource;
use highwater_metadata::config_edit::definitions;
use highwater_metadata::image::Image;
use kafka_protocol::messages::alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource as Incremental, AlterableConfig,
};
use kafka_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};
use std::collections::BTreeSet;

pub(crate) async fn handle(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<AlterConfigsRequest>,
) -> AlterConfigsResponse {
    let image = context.services.quorum.image();
    let changes: Vec<Result<Incremental, ErrorReply>> =
        request.resources.iter().map(|resource| incremental(&image, resource)).collect();
    let wanted: Vec<Incremental> = changes.iter().filter_map(|change| change.as_ref().ok().cloned()).collect();
    let mut answered = results(context, &wanted, request.validate_only).await.into_iter();
    let results =
        changes.into_iter().map(|change| change.and_then(|_| answered.next().expect("a result for each resource")));
    response(&request.resources, results)
}

fn response(
    resources: &[AlterConfigsResource],
    results: impl Iterator<Item = Result<(), ErrorReply>>,
) -> AlterConfigsResponse {
    let rows = resources.iter().zip(results).map(|(resource, result)| {
        let row = AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            .with_error_message(None);
        match result {
            Ok(()) => row,
            Err(ErrorReply { code, message }) => {
                row.with_error_code(code.code()).with_error_message(Some(text(&message)))
            }
        }
    });
    AlterConfigsResponse::default().with_responses(rows.collect())
}

fn incremental(image: &Image, resource: &AlterConfigsResource) -> Result<Incremental, ErrorReply> {
    let (kind, name) = (resource.resource_type, &resource.resource_name);
    if kind == BROKER_LOGGER {
        return Err(ErrorReply::new(Code::InvalidRequest, "log levels change with IncrementalAlterConfigs only"));
    }
    let incremental = Incremental::default().with_resource_type(kind).with_resource_name(name.clone());
    let target = target(image, &incremental)?;
    let own = image.configs.of(&target);
    let given: BTreeSet<&str> = resource.configs.iter().map(|config| config.name.as_str()).collect();
    let is_broker = matches!(target, ConfigResource::Broker(_) | ConfigResource::BrokerDefault);
    let changing = definitions(&target).iter().map(|definition| definition.name);
    let changing = changing.filter(|name| !is_broker || is_dynamic(name));
    let known = changing.chain(own.keys().map(String::as_str));
    // A tool that knows only Kafka's configs must not turn the balancer on or off by accident, or lift a protection.
    let kept = [balance::ENABLE.name(), topic::PROTECTED.name()];
    // Nor must it end the denials of groups, which needs a further permission.
    let is_kept = |name: &&str| kept.contains(name) || change_of(name) == Change::ByAdministrator;
    let gone: BTreeSet<&str> = known.filter(|name| !given.contains(name) && !is_kept(name)).collect();
    let one = |name, operation, value| {
        AlterableConfig::default().with_name(name).with_config_operation(operation).with_value(value)
    };
    let set = resource.configs.iter().map(|config| one(config.name.clone(), SET, config.value.clone()));
    let deleted = gone.into_iter().map(|name| one(text(name), DELETE, None));
    Ok(incremental.with_configs(set.chain(deleted).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::configs::resource::{BROKER, TOPIC};
    use crate::handlers::testing;
    use highwater_wire::apis::ALTER_CONFIGS;
    use imbl::OrdMap;
    use kafka_protocol::messages::alter_configs_request::AlterableConfig as Given;

    #[test]
    fn the_switch_of_the_balancer_and_the_claim_for_groups_stay_unless_they_are_named() {
        let resource = AlterConfigsResource::default().with_resource_type(BROKER).with_resource_name(text(""));
        let change = incremental(&testing::image(), &resource).unwrap();
        let gone: Vec<&str> = change.configs.iter().map(|config| &*config.name).collect();
        assert!(gone.contains(&balance::MOVES_MAX.name()) && !gone.contains(&balance::ENABLE.name()));
        assert!(!gone.contains(&highwater_config::sign_on::GROUPS_CLAIM.name()));
    }

    #[test]
    fn configs_missing_from_the_request_are_deleted() {
        let mut image = testing::image();
        let own = OrdMap::unit("left.by.another.version".to_string(), "1".to_string());
        image.configs.overrides.insert(ConfigResource::Topic("orders".into()), own);
        let given = Given::default().with_name(text("retention.ms")).with_value(Some(text("9")));
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text("orders"))
            .with_configs(vec![given]);
        let change = incremental(&image, &resource).unwrap();
        let (set, gone): (Vec<_>, Vec<_>) = change.configs.iter().partition(|config| config.config_operation == SET);
        assert_eq!(set.iter().map(|config| &*config.name).collect::<Vec<_>>(), ["retention.ms"]);
        let gone: Vec<&str> = gone.iter().map(|config| &*config.name).collect();
        assert!(gone.contains(&"segment.ms") && gone.contains(&"left.by.another.version"));
        assert!(!gone.contains(&"retention.ms"));

        let loggers = resource.clone().with_resource_type(BROKER_LOGGER);
        let missing = resource.clone().with_resource_type(BROKER).with_resource_name(text("77"));
        for version in 0..=2 {
            let resources = [resource.clone(), loggers.clone(), missing.clone()];
            let results = resources.iter().map(|resource| incremental(&image, resource).map(|_| ()));
            let response = response(&resources, results);
            testing::encodes(ALTER_CONFIGS, version, &response);
            let codes: Vec<i16> = response.responses.iter().map(|row| row.error_code).collect();
            assert_eq!(codes, [0, 42, 42]);
        }
    }
}
