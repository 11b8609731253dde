//! Finds out about the topics that letters name: their limits, and whether the share group reads them.

use crate::cluster_access::ClusterAccess;
use anyhow::{Context, bail, ensure};
use highwater_client::any_broker::AnyBroker;
use highwater_client::errors::code_name;
use highwater_client::group::coordinator::Coordinator;
use highwater_client::messages::{metadata_of_topics, text};
use highwater_client::metadata::Metadata;
use highwater_config::schemas::{CONFLUENT_KEYS, CONFLUENT_VALUES, KEY_VALIDATION, VALUE_VALIDATION};
use highwater_config::topic::{CLEANUP_POLICY, MAX_MESSAGE_BYTES};
use highwater_ids::TopicId;
use highwater_wire::error_code::ErrorCode;
use highwater_wire::share::offsets::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::{DescribeConfigsRequest, GroupId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub(super) const TOPIC_DEADLINE: Duration = Duration::from_secs(10);
const DESCRIBE_CONFIGS_VERSION: i16 = 4;
const METADATA_VERSION: i16 = 12;
const SHARE_OFFSETS_VERSION: i16 = 0;
pub(crate) const TOPIC_RESOURCE: i8 = 2;
const DEADLINE: Duration = Duration::from_secs(30);
/// The most topics that are kept. Each has a connection, and letters may name any number.
const KEPT_MAX: usize = 100;

pub(crate) struct OpenTopic {
    pub metadata: Metadata,
    /// As dead letters write it.
    pub id: String,
    pub partitions: usize,
    pub is_compacted: bool,
    /// Brokers check its records against schemas.
    pub is_validated: bool,
    pub batch_bytes_max: usize,
}

#[derive(Debug, thiserror::Error)]
#[error("cannot read {config} of '{topic}': {reason}")]
pub(crate) struct Denied {
    config: &'static str,
    topic: String,
    reason: String,
}

pub(crate) struct Topics {
    access: ClusterAccess,
    broker: AnyBroker,
    /// `None` for a topic that does not exist.
    kept: BTreeMap<String, Option<Arc<OpenTopic>>>,
}

impl Topics {
    pub(crate) fn new(access: ClusterAccess, broker: AnyBroker) -> Topics {
        Topics { access, broker, kept: BTreeMap::new() }
    }

    /// Returns `None` if the topic does not exist.
    pub(crate) async fn open(&mut self, name: &str) -> anyhow::Result<Option<Arc<OpenTopic>>> {
        if let Some(known) = self.kept.get(name) {
            return Ok(known.clone());
        }
        if self.kept.len() >= KEPT_MAX {
            self.kept.clear();
        }
        let topic = self.describe(name).await?.map(Arc::new);
        self.kept.insert(name.to_string(), topic.clone());
        Ok(topic)
    }

    async fn describe(&mut self, name: &str) -> anyhow::Result<Option<OpenTopic>> {
        let Some(policy) = config_of(&mut self.broker, TOPIC_RESOURCE, name, CLEANUP_POLICY.name()).await? else {
            return Ok(None);
        };
        let limit = config_of(&mut self.broker, TOPIC_RESOURCE, name, MAX_MESSAGE_BYTES.name()).await?;
        let mut is_validated = false;
        for config in [VALUE_VALIDATION.name(), KEY_VALIDATION.name(), CONFLUENT_VALUES.name(), CONFLUENT_KEYS.name()] {
            let level = config_of(&mut self.broker, TOPIC_RESOURCE, name, config).await?;
            is_validated |= level.is_some_and(|level| level != "off" && level != "false");
        }
        let metadata = Metadata::open(self.access.bootstrap.clone(), self.access.settings.clone(), name);
        let partitions = metadata.partitions(DEADLINE).await?;
        Ok(Some(OpenTopic {
            metadata,
            id: id_of(&mut self.broker, name).await?.to_string(),
            partitions,
            is_compacted: policy.contains("compact"),
            is_validated,
            batch_bytes_max: limit.and_then(|limit| limit.parse().ok()).unwrap_or(usize::MAX),
        }))
    }
}

pub(crate) async fn id_of(broker: &mut AnyBroker, name: &str) -> anyhow::Result<TopicId> {
    let response = broker.call(METADATA_VERSION, &metadata_of_topics([name])).await?;
    let id = response.topics.first().map(|topic| topic.topic_id).filter(|id| !id.is_nil());
    Ok(TopicId(id.with_context(|| format!("the broker names no id of topic '{name}'"))?))
}

/// Returns the topics in which a share group has offsets. `metadata` may be that of any topic.
pub(crate) async fn read_by(group: &str, metadata: &Metadata) -> anyhow::Result<BTreeSet<String>> {
    let wanted = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(GroupId(text(group))).with_topics(None);
    let request = DescribeShareGroupOffsetsRequest { groups: vec![wanted] };
    let code_of =
        |response: &DescribeShareGroupOffsetsResponse| response.groups.first().map_or(0, |one| one.error_code);
    let mut coordinator = Coordinator::new(metadata.clone(), text(group));
    let response = coordinator.call(SHARE_OFFSETS_VERSION, &request, DEADLINE, code_of).await?;
    ensure!(code_of(&response) == 0, "cannot get the topics of group '{group}': {}", code_name(code_of(&response)));
    Ok(response.groups.iter().flat_map(|group| &group.topics).map(|topic| topic.topic_name.to_string()).collect())
}

/// Returns one config of a topic or group; `None` if it has no value, or the topic does not exist.
pub(crate) async fn config_of(
    broker: &mut AnyBroker,
    kind: i8,
    name: &str,
    config: &'static str,
) -> anyhow::Result<Option<String>> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configuration_keys(Some(vec![text(config)]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = broker.call(DESCRIBE_CONFIGS_VERSION, &request).await?;
    let result = response.results.first().context("the broker's response names no config")?;
    match ErrorCode::try_from_code(result.error_code) {
        None => {
            let found = result.configs.iter().find(|found| found.name.as_str() == config);
            Ok(found.and_then(|found| found.value.as_ref()).map(ToString::to_string))
        }
        Some(ErrorCode::UnknownTopicOrPartition) => Ok(None),
        Some(ErrorCode::TopicAuthorizationFailed) => {
            Err(Denied { config, topic: name.to_string(), reason: code_name(result.error_code) }.into())
        }
        _ => bail!("cannot read {config} of '{name}': {}", code_name(result.error_code)),
    }
}
