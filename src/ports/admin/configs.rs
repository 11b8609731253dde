//! The `Configs` service. It describes and checks configs with the same functions as Kafka's requests.

use crate::context::audit_notes::NotedLosses;
use crate::context::errors::{self, Reply};
use crate::context::nodes::CallTerms;
use crate::context::parts::AdminParts;
use crate::losses::finder::Finder;
use crate::{hidden, routing};
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_admin_api::role::{CallerRole, Role};
use highwater_config::definition::{Change, Kind};
use highwater_config::dynamic::change_of;
use highwater_ids::BrokerId;
use highwater_metadata::command::{ConfigChange, ConfigResource};
use highwater_metadata::config_edit::{self, ConfigEdit, Operation};
use highwater_metadata::config_view::{self, DescribedConfig, Source};
use highwater_metadata::image::Image;
use highwater_metadata::intent::Intent;
use highwater_metadata::losses::{LOSSES_WAIT, LossyChange};
use highwater_proto::admin::configs_server::Configs;
use highwater_proto::admin::{
    AlterConfigsRequest, AlterConfigsResponse, ConfigEntry, ListConfigsRequest, ListConfigsResponse, LossKind,
};
use highwater_proto::rpc;
use highwater_text::words::named;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

const BROKER_CALL: CallTerms = CallTerms::wait(Duration::from_secs(3));

pub(crate) struct ConfigsService {
    pub parts: Arc<AdminParts>,
    pub losses: Arc<Finder>,
}

impl Configs for ConfigsService {
    async fn list(&self, request: Request<ListConfigsRequest>) -> Reply<ListConfigsResponse> {
        let (acls, role, request) = (CallerAcls::of(&request), CallerRole::of(&request), request.into_inner());
        if request.topic.is_none() && request.group.is_none() {
            role.require(Role::Operator, "listing the configs of brokers")?;
        }
        let image = self.parts.image();
        let resource = resource(&image, request.topic.clone(), request.group.clone(), request.broker)?;
        if let Some(described) = config_view::of_resource(&image, &self.parts.config, &resource) {
            let mut configs = entries(&described);
            for ConfigEntry { name, value, .. } in &mut configs {
                value.iter_mut().for_each(|value| hidden::conceal_config(&acls, name, value));
            }
            return Ok(Response::new(ListConfigsResponse { configs }));
        }
        // Only the broker itself knows its file.
        let Some(broker) = request.broker.map(BrokerId).filter(|_| !request.forwarded) else {
            return Err(self.parts.nodes.misdirected());
        };
        let request = ListConfigsRequest { forwarded: true, ..request };
        Ok(Response::new(self.parts.nodes.call(broker, rpc::configs::LIST, request, BROKER_CALL).await?))
    }

    async fn alter(&self, request: Request<AlterConfigsRequest>) -> Reply<AlterConfigsResponse> {
        let (noted, acls) = (NotedLosses::of(&request), CallerAcls::of(&request));
        let (role, request) = (CallerRole::of(&request), request.into_inner());
        let names = Vec::from_iter(request.set.keys().chain(&request.unset));
        check_role(role, &request)?;
        routing::check_dead_letters(&self.parts, &acls, &request).await?;
        let image = self.parts.proven_image().await?;
        let change = change(&self.parts, &image, &request)?;
        let defaults = if change.resource == ConfigResource::BrokerDefault { names } else { Vec::new() };
        let remarks = defaults.iter().filter_map(|name| overriding_brokers(&image, name)).collect();
        let intent = Intent::SetConfigs { changes: vec![change.clone()], validate_only: request.validate_only };
        let altering = async {
            self.parts
                .submit_one(intent)
                .await
                .map_err(|status| {
                    hidden::conceal_in(&acls, &image, request.topic.as_deref().unwrap_or_default(), status)
                })
                .map(|()| Response::new(AlterConfigsResponse { losses: Vec::new(), remarks }))
        };
        if !request.validate_only {
            return self.losses.noting(noted, LossyChange::Configs(change), altering).await;
        }
        let mut response = altering.await?;
        let losses = self.losses.find_one(LossyChange::Configs(change), LOSSES_WAIT, acls).await;
        // The command line of release 0.5 asks before each loss in this list.
        let losses = losses.into_iter().filter(|loss| loss.kind() != LossKind::RetentionElsewhere);
        response.get_mut().losses = losses.map(|loss| loss.description).collect();
        Ok(response)
    }
}

/// The configs of TLS and logins need the role admin, because they decide which clients are trusted.
pub(crate) fn check_role(role: CallerRole, request: &AlterConfigsRequest) -> Result<(), Status> {
    let decides_trust = |name: &&String| matches!(change_of(name), Change::PerBroker | Change::ByAdministrator);
    let name = request.set.keys().chain(&request.unset).find(decides_trust);
    name.map_or(Ok(()), |name| role.require(Role::Admin, &format!("changing {name}")))
}

pub(crate) fn change(parts: &AdminParts, image: &Image, request: &AlterConfigsRequest) -> Result<ConfigChange, Status> {
    let AlterConfigsRequest { topic, group, broker, set, unset, .. } = request;
    let sets = set.iter().map(|(name, value)| ConfigEdit { name, operation: Operation::Set, value: Some(value) });
    let unsets = unset.iter().map(|name| ConfigEdit { name, operation: Operation::Delete, value: None });
    let (edits, resource) =
        (Vec::from_iter(sets.chain(unsets)), resource(image, topic.clone(), group.clone(), *broker)?);
    config_edit::change(image, &parts.config.kafka, parts.me(), resource, &edits)
        .map_err(|error| errors::of_intent(&error))
}

/// Names the brokers on which the default of this config has no effect.
pub(crate) fn overriding_brokers(image: &Image, name: &str) -> Option<String> {
    let overrides = |id: &&BrokerId| image.configs.own(&ConfigResource::Broker(**id))(name).is_some();
    let ids = Vec::from_iter(image.brokers.keys().filter(overrides));
    (!ids.is_empty())
        .then(|| format!("{name} is set on {}, so the default does not apply there.", named("broker", &ids)))
}

fn resource(
    image: &Image,
    topic: Option<String>,
    group: Option<String>,
    broker: Option<i32>,
) -> Result<ConfigResource, Status> {
    match group {
        Some(_) if topic.is_some() || broker.is_some() => {
            return Err(Status::invalid_argument("name only one of a topic, a group and a broker"));
        }
        Some(group) if group.is_empty() => return Err(Status::invalid_argument("the name of the group is empty")),
        Some(group) => return Ok(ConfigResource::Group(group)),
        None => {}
    }
    match (topic, broker.map(BrokerId)) {
        (Some(_), Some(_)) => Err(Status::invalid_argument("name a topic or a broker, not both")),
        (Some(topic), None) if image.topic_by_name(&topic).is_none() => Err(errors::no_topic(&topic)),
        (Some(topic), None) => Ok(ConfigResource::Topic(topic)),
        (None, Some(broker)) if image.brokers.contains_key(&broker) => Ok(ConfigResource::Broker(broker)),
        (None, Some(broker)) => Err(Status::not_found(format!("broker {broker} is not registered"))),
        (None, None) => Ok(ConfigResource::BrokerDefault),
    }
}

/// Returns the configs sorted by name, without the values of secrets.
pub(crate) fn entries(configs: &[DescribedConfig]) -> Vec<ConfigEntry> {
    let entry = |config: &DescribedConfig| ConfigEntry {
        name: config.name.into(),
        value: config.value().map(String::from),
        // The config's own source hides that Highwater's configs are inherited, for the sake of Kafka's tools.
        source: source_name(config.synonyms.first().map_or(config.source, |(_, _, source)| *source)).into(),
        read_only: config.read_only,
        sensitive: config.kind == Kind::Secret,
        doc: config.doc.into(),
    };
    let mut entries: Vec<ConfigEntry> = configs.iter().map(entry).collect();
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    entries
}

fn source_name(source: Source) -> &'static str {
    match source {
        Source::Topic => "topic",
        Source::Broker | Source::BrokerLogger => "broker",
        Source::AllBrokers => "cluster",
        Source::Static => "file",
        Source::Default => "default",
        Source::Group => "group",
        Source::ClientMetrics => "subscription",
    }
}
