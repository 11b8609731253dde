//! CreateTopics, DeleteTopics, CreatePartitions: each request goes to the controller as one intent.
//!
//! ```text
//! request ─→ one item a topic: an intent, or why it cannot be one ─→ submit ─→ outcomes by item ─→ response
//! ```

use super::mutation_quota;
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::{Code, ErrorReply};
use crate::handlers::intents::{require_level, submit_valid, timeout};
use crate::names::{QUORUM_TOPIC, text, topic_name};
use highwater_budget::Piece;
use highwater_config::general::DELETE_TOPIC_ENABLE;
use highwater_config::topic;
use highwater_ids::*;
use highwater_metadata::command::MetadataError;
use highwater_metadata::config_edit;
use highwater_metadata::config_view::{self, DescribedConfig};
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::intent::{Intent, IntentError, PartitionsIntent, TopicIntent, TopicOutcome};
use highwater_metadata::needed_features;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest,
    DeleteTopicsResponse, TopicName,
};
use std::collections::{BTreeMap, HashMap};
use uuid::Uuid;

/// The memory of the configs of one created topic in a response, decoded and encoded.
const CONFIGS_BYTES: usize = 12 << 10;

fn count_names<'a>(names: impl Iterator<Item = &'a str>) -> HashMap<&'a str, usize> {
    let mut counts = HashMap::new();
    names.for_each(|name| *counts.entry(name).or_insert(0) += 1);
    counts
}

fn named_twice() -> ErrorReply {
    ErrorReply::new(Code::InvalidRequest, "the request names this topic more than once")
}

pub(crate) async fn create(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<CreateTopicsRequest>,
) -> CreateTopicsResponse {
    let services = &context.services;
    let counts = count_names(request.topics.iter().map(|topic| topic.name.as_str()));
    let image = services.quorum.image();
    let within_level = |mut intent: TopicIntent| {
        config_edit::drop_defaults_above_level(&image, &mut intent.configs);
        require_level(&image, needed_features::of_configs(&intent.configs)).map(|()| intent)
    };
    let items = request.topics.iter().map(|topic| match creatable(topic).and_then(within_level) {
        _ if counts[topic.name.as_str()] > 1 => Err(named_twice()),
        // Programs that create their topics at each start ignore only this error.
        Err(_) if image.topic_by_name(&topic.name).is_some() => {
            Err(ErrorReply::from(&IntentError::from(MetadataError::TopicExists(topic.name.to_string()))))
        }
        checked => checked,
    });
    let (items, charges) = mutation_quota::admit(context, request.validate_only, items.collect());
    let results = submit_valid(items, async |topics| {
        let intent = Intent::CreateTopics { topics, validate_only: request.validate_only };
        context.controller().submit(intent, timeout(request.timeout_ms)).await
    })
    .await;
    charges.finish(context, &results);
    let image = services.quorum.image();
    let layers = ConfigLayers::new(&image.configs, &services.config.kafka, services.config.node_id);
    let rows = request.topics.iter().zip(results).enumerate().map(|(number, (topic, result))| {
        let set = topic
            .configs
            .iter()
            .filter_map(|config| Some((config.name.to_string(), config.value.as_ref()?.to_string())));
        let mut row = created(context.version, &topic.name, result, |replicas| {
            config_view::of_new_topic(&set.clone().collect(), &layers, replicas)
        });
        if number >= Piece::Message.bytes_max() / CONFIGS_BYTES && row.configs.is_some() {
            // The topic is created all the same.
            (row.configs, row.topic_config_error_code) = (Some(Vec::new()), Code::MessageTooLarge.code());
        }
        row
    });
    CreateTopicsResponse::default().with_topics(rows.collect())
}

fn creatable(topic: &CreatableTopic) -> Result<TopicIntent, ErrorReply> {
    if topic.name.as_str() == QUORUM_TOPIC {
        let message = format!("Creation of internal topic {QUORUM_TOPIC} is prohibited.");
        return Err(ErrorReply::new(Code::InvalidRequest, message));
    }
    let mut configs = BTreeMap::new();
    for config in &topic.configs {
        let Some(value) = &config.value else {
            return Err(ErrorReply::new(Code::InvalidConfig, format!("config {} has no value", &*config.name)));
        };
        let value = topic::normalise_for_client(&config.name, value);
        let value = value.map_err(|error| ErrorReply::new(Code::InvalidConfig, error.to_string()))?;
        configs.insert(config.name.to_string(), value);
    }
    let assignments = if topic.assignments.is_empty() {
        None
    } else {
        if topic.num_partitions != -1 || topic.replication_factor != -1 {
            let message = "with replicas given, the partition count and the replication factor must be -1";
            return Err(ErrorReply::new(Code::InvalidRequest, message));
        }
        let rows = topic.assignments.iter().map(|row| (row.partition_index, brokers(&row.broker_ids)));
        let by_partition: BTreeMap<i32, Vec<BrokerId>> = rows.collect();
        let is_gapless = by_partition.keys().zip(0..).all(|(partition, expected)| *partition == expected);
        if !is_gapless || by_partition.len() != topic.assignments.len() {
            let message = "replicas must be given once for each partition, from 0 on without a gap";
            return Err(ErrorReply::new(Code::InvalidReplicaAssignment, message));
        }
        Some(by_partition.into_values().collect())
    };
    Ok(TopicIntent {
        name: topic.name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments,
        configs,
    })
}

fn brokers(ids: &[kafka_protocol::messages::BrokerId]) -> Vec<BrokerId> {
    ids.iter().map(|id| BrokerId(id.0)).collect()
}

fn created(
    version: i16,
    name: &TopicName,
    result: Result<Option<TopicOutcome>, ErrorReply>,
    configs: impl FnOnce(usize) -> Vec<DescribedConfig>,
) -> CreatableTopicResult {
    let row = CreatableTopicResult::default().with_name(name.clone()).with_error_message(None).with_configs(None);
    let outcome = match result {
        Ok(outcome) => outcome,
        Err(ErrorReply { code, message }) => {
            return row.with_error_code(code.code()).with_error_message(Some(text(&message)));
        }
    };
    let Some(outcome) = outcome.filter(|_| version >= 5) else { return row };
    let replicas = usize::try_from(outcome.replication_factor).unwrap_or(1);
    let shown = configs(replicas).into_iter().map(|shown| {
        CreatableTopicConfigs::default()
            .with_name(text(shown.name))
            .with_value(shown.value().map(text))
            .with_config_source(shown.source as i8)
    });
    let mut row = row
        .with_num_partitions(outcome.partitions)
        .with_replication_factor(outcome.replication_factor)
        .with_configs(Some(shown.collect()));
    if version >= 7 {
        row.topic_id = outcome.id.0;
    }
    row
}

/// A topic as DeleteTopics names it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct NamedTopic {
    name: Option<TopicName>,
    id: Uuid,
}

pub(crate) async fn delete(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<DeleteTopicsRequest>,
) -> DeleteTopicsResponse {
    let services = &context.services;
    let image = services.quorum.image();
    let named: Vec<NamedTopic> = if context.version >= 6 {
        request.topics.into_iter().map(|topic| NamedTopic { name: topic.name, id: topic.topic_id }).collect()
    } else {
        request.topic_names.into_iter().map(|name| NamedTopic { name: Some(name), id: Uuid::nil() }).collect()
    };
    let layers = ConfigLayers::new(&image.configs, &services.config.kafka, services.config.node_id);
    let items = deletable(&image, layers.get(DELETE_TOPIC_ENABLE), &named);
    let (items, charges) = mutation_quota::admit(context, false, items);
    let results = submit_valid(items, async |topics| {
        let intent = Intent::DeleteTopics { topics };
        context.controller().submit(intent, timeout(request.timeout_ms)).await
    })
    .await;
    charges.finish(context, &results);
    let rows = named.into_iter().zip(results).map(|(named, result)| deleted(context.version, &image, named, result));
    DeleteTopicsResponse::default().with_responses(rows.collect())
}

fn deletable(image: &Image, enabled: bool, named: &[NamedTopic]) -> Vec<Result<TopicId, ErrorReply>> {
    let mut counts: HashMap<TopicId, usize> = HashMap::new();
    let items: Vec<_> = named
        .iter()
        .map(|named| match &named.name {
            _ if !enabled => Err(ErrorReply::new(Code::TopicDeletionDisabled, "delete.topic.enable is false")),
            Some(_) if !named.id.is_nil() => {
                Err(ErrorReply::new(Code::InvalidRequest, "give the topic's name or its id, not both"))
            }
            None if named.id.is_nil() => Err(ErrorReply::new(Code::InvalidRequest, "give the topic's name or its id")),
            Some(name) => image
                .topic_by_name(name)
                .map(|topic| topic.id)
                .ok_or_else(|| ErrorReply::new(Code::UnknownTopicOrPartition, "no topic has this name")),
            None => image
                .topic(TopicId(named.id))
                .map(|topic| topic.id)
                .ok_or_else(|| ErrorReply::new(Code::UnknownTopicId, "no topic has this id")),
        })
        .inspect(|item| {
            if let Ok(id) = item {
                *counts.entry(*id).or_insert(0) += 1;
            }
        })
        .collect();
    items
        .into_iter()
        .map(|item| item.and_then(|id| if counts[&id] > 1 { Err(named_twice()) } else { Ok(id) }))
        .collect()
}

fn deleted(
    version: i16,
    image: &Image,
    named: NamedTopic,
    result: Result<Option<TopicOutcome>, ErrorReply>,
) -> DeletableTopicResult {
    let known = match &named.name {
        Some(name) => image.topic_by_name(name),
        None => image.topic(TopicId(named.id)),
    };
    let mut row = DeletableTopicResult::default().with_error_message(None);
    row.name = named.name.or_else(|| known.map(|topic| topic_name(&topic.name)));
    if version >= 6 {
        row.topic_id = known.map_or(named.id, |topic| topic.id.0);
    }
    if let Err(ErrorReply { code, message }) = result {
        // The first versions do not know the code for disabled deletion.
        let code = if version < 3 && code == Code::TopicDeletionDisabled { Code::InvalidRequest } else { code };
        row.error_code = code.code();
        row.error_message = (version >= 5).then(|| text(&message));
    }
    row
}

pub(crate) async fn create_partitions(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<CreatePartitionsRequest>,
) -> CreatePartitionsResponse {
    let counts = count_names(request.topics.iter().map(|topic| topic.name.as_str()));
    let items = request
        .topics
        .iter()
        .map(|topic| if counts[topic.name.as_str()] > 1 { Err(named_twice()) } else { Ok(partitions_intent(topic)) });
    let (items, charges) = mutation_quota::admit(context, request.validate_only, items.collect());
    let results = submit_valid(items, async |topics| {
        let intent = Intent::CreatePartitions { topics, validate_only: request.validate_only };
        context.controller().submit(intent, timeout(request.timeout_ms)).await
    })
    .await;
    charges.finish(context, &results);
    let rows = request.topics.iter().zip(results).map(|(topic, result)| created_partitions(&topic.name, result));
    CreatePartitionsResponse::default().with_results(rows.collect())
}

fn partitions_intent(topic: &CreatePartitionsTopic) -> PartitionsIntent {
    let assignments = topic.assignments.as_ref().map(|rows| rows.iter().map(|row| brokers(&row.broker_ids)).collect());
    PartitionsIntent { topic: topic.name.to_string(), count: topic.count, assignments }
}

fn created_partitions(
    name: &TopicName,
    result: Result<Option<TopicOutcome>, ErrorReply>,
) -> CreatePartitionsTopicResult {
    let row = CreatePartitionsTopicResult::default().with_name(name.clone()).with_error_message(None);
    match result {
        Ok(_) => row,
        Err(ErrorReply { code, message }) => row.with_error_code(code.code()).with_error_message(Some(text(&message))),
    }
}

#[cfg(test)]
mod tests;
