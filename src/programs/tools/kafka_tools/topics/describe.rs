//! `kafka-topics --describe`.

use crate::kafka_tools::connection::check;
use anyhow::Context;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::Args;
use highwater_cli::output;
use highwater_client::any_broker::AnyBroker;
use highwater_config::topic::MIN_INSYNC_REPLICAS;
use highwater_text::words::joined;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use kafka_protocol::messages::{BrokerId, DescribeConfigsRequest};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;

const DESCRIBE_CONFIGS_VERSION: i16 = 4;
const RESOURCE_TOPIC: i8 = 2;
const SOURCE_DEFAULT: i8 = 5;

#[derive(Debug, Args)]
pub(crate) struct Filters {
    /// Describe only partitions with replicas that are out of sync
    #[arg(long)]
    under_replicated_partitions: bool,
    /// Describe only partitions without a leader
    #[arg(long)]
    unavailable_partitions: bool,
    /// Describe only partitions with fewer in-sync replicas than min.insync.replicas
    #[arg(long)]
    under_min_isr_partitions: bool,
    /// Describe only partitions with exactly min.insync.replicas in-sync replicas
    #[arg(long)]
    at_min_isr_partitions: bool,
    /// Describe only topics with configs that are not the default, without their partitions
    #[arg(long)]
    topics_with_overrides: bool,
}

impl Filters {
    pub(crate) fn is_any_set(&self) -> bool {
        self.selects_partitions() || self.topics_with_overrides
    }

    fn selects_partitions(&self) -> bool {
        self.under_replicated_partitions
            || self.unavailable_partitions
            || self.under_min_isr_partitions
            || self.at_min_isr_partitions
    }

    fn shows(&self, partition: &MetadataResponsePartition, min_isr: usize) -> bool {
        let (in_sync, has_leader) = (partition.isr_nodes.len(), partition.leader_id.0 >= 0);
        !self.is_any_set()
            || (self.under_replicated_partitions && in_sync < partition.replica_nodes.len())
            || (self.unavailable_partitions && !has_leader)
            || (self.under_min_isr_partitions && (!has_leader || in_sync < min_isr))
            || (self.at_min_isr_partitions && in_sync == min_isr)
    }
}

pub(crate) async fn print(
    broker: &mut AnyBroker,
    topics: &BTreeMap<String, MetadataResponseTopic>,
    filters: &Filters,
) -> anyhow::Result<()> {
    for (name, topic) in topics {
        let configs = configs(broker, name).await?;
        let value = |config: &DescribeConfigsResourceResult| config.value.as_deref().unwrap_or("null").to_string();
        let overrides: Vec<String> = (configs.iter().filter(|config| config.config_source != SOURCE_DEFAULT))
            .map(|config| format!("{}={}", config.name.as_str(), value(config)))
            .collect();
        let min_isr = configs.iter().find(|config| config.name.as_str() == MIN_INSYNC_REPLICAS.name());
        let min_isr = min_isr.and_then(|config| value(config).parse().ok()).unwrap_or(1);
        let mut partitions: Vec<_> = topic.partitions.iter().collect();
        partitions.sort_by_key(|partition| partition.partition_index);
        if !filters.is_any_set() || (filters.topics_with_overrides && !overrides.is_empty()) {
            output::tab_separated(&[
                format!("Topic: {name}"),
                format!("TopicId: {}", URL_SAFE_NO_PAD.encode(topic.topic_id)),
                format!("PartitionCount: {}", partitions.len()),
                format!("ReplicationFactor: {}", partitions.first().map_or(0, |first| first.replica_nodes.len())),
                format!("Configs: {}", overrides.join(",")),
            ])?;
        }
        for partition in partitions.into_iter().filter(|partition| filters.shows(partition, min_isr)) {
            let leader = partition.leader_id.0;
            output::tab_separated(&[
                String::new(),
                format!("Topic: {name}"),
                format!("Partition: {}", partition.partition_index),
                if leader < 0 { "Leader: none".to_string() } else { format!("Leader: {leader}") },
                format!("Replicas: {}", ids(&partition.replica_nodes)),
                format!("Isr: {}", ids(&partition.isr_nodes)),
            ])?;
        }
    }
    Ok(())
}

async fn configs(broker: &mut AnyBroker, topic: &str) -> anyhow::Result<Vec<DescribeConfigsResourceResult>> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(RESOURCE_TOPIC)
        .with_resource_name(StrBytes::from_string(topic.to_string()))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let result = broker.call(DESCRIBE_CONFIGS_VERSION, &request).await?.results.into_iter().next();
    let result = result.context("the response names no topic")?;
    check(result.error_code, result.error_message.as_ref())
        .with_context(|| format!("cannot read the configs of topic '{topic}'"))?;
    Ok(result.configs)
}

fn ids(brokers: &[BrokerId]) -> String {
    joined(brokers.iter().map(|id| id.0), ",")
}
