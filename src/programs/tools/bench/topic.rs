//! Creates and deletes the run's own topic through the Kafka port, and finds the offsets of a topic.

use super::args::Options;
use anyhow::{Context, bail};
use futures::{StreamExt, TryStreamExt, stream};
use highwater_cli::cluster_access::ClusterAccess;
use highwater_cli::output;
use highwater_client::any_broker::AnyBroker;
use highwater_client::consumer::{Start, start_offset};
use highwater_client::errors;
use highwater_client::leader::Leader;
use highwater_client::messages::{metadata_of_cluster, text, topic_name};
use highwater_client::metadata::Metadata;
use highwater_platform::random;
use highwater_wire::error_code::ErrorCode;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::{CreateTopicsRequest, DeleteTopicsRequest};
use std::ops::Range;
use std::time::Duration;

const METADATA_VERSION: i16 = 9;
const CREATE_TOPICS_VERSION: i16 = 5;
const DELETE_TOPICS_VERSION: i16 = 4;
const BROKER_TIMEOUT_MS: i32 = 30_000;
const FIRST_CONTACT_DEADLINE: Duration = Duration::from_secs(10);
const DEADLINE: Duration = Duration::from_secs(60);
const PARTITIONS_AT_ONCE: usize = 32;

/// A topic with a random name that begins with `highwater-bench-`.
pub(crate) struct OwnTopic {
    pub name: String,
    broker: AnyBroker,
    /// Set while the cluster may have the topic.
    may_exist: bool,
}

impl OwnTopic {
    pub(crate) fn new(access: &ClusterAccess) -> OwnTopic {
        let name = format!("highwater-bench-{:012x}", random::between(0..1 << 48));
        OwnTopic {
            name,
            broker: AnyBroker::new(access.bootstrap.clone(), access.settings.clone(), DEADLINE),
            may_exist: false,
        }
    }

    pub(crate) async fn create(
        &mut self,
        access: &ClusterAccess,
        partitions: i32,
        options: &Options,
    ) -> anyhow::Result<()> {
        let mut first = AnyBroker::new(access.bootstrap.clone(), access.settings.clone(), FIRST_CONTACT_DEADLINE);
        let cluster = first.call(METADATA_VERSION, &metadata_of_cluster()).await;
        let brokers = cluster.context("cannot reach the cluster; check --bootstrap and --client-config")?.brokers.len();
        let configs = options
            .config
            .iter()
            .map(|(name, value)| CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value))));
        let topic = CreatableTopic::default()
            .with_name(topic_name(&self.name))
            .with_num_partitions(partitions)
            .with_replication_factor(options.replication_factor.unwrap_or(i16::try_from(brokers.clamp(1, 3))?))
            .with_configs(configs.collect());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(BROKER_TIMEOUT_MS);
        self.may_exist = true;
        let response = self.broker.call(CREATE_TOPICS_VERSION, &request).await?;
        let result = response.topics.first().context("the response names no topic")?;
        match ErrorCode::try_from_code(result.error_code) {
            // The name is random, so only a repeated request finds it taken. After a timeout the creation goes on.
            None | Some(ErrorCode::TopicAlreadyExists | ErrorCode::RequestTimedOut) => Ok(()),
            _ => {
                self.may_exist = false;
                let message = result.error_message.as_ref().map(|text| format!(": {}", text.as_str()));
                let cause = errors::code_name(result.error_code) + &message.unwrap_or_default();
                bail!("cannot create topic '{}': {cause}\nTo use an existing topic, give its name.", self.name)
            }
        }
    }

    pub(crate) async fn delete(&mut self) -> anyhow::Result<()> {
        if !self.may_exist {
            return Ok(());
        }
        output::note(&format!("deleting topic {}", self.name));
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![topic_name(&self.name)])
            .with_timeout_ms(BROKER_TIMEOUT_MS);
        let response = self.broker.call(DELETE_TOPICS_VERSION, &request).await?;
        let code = response.responses.first().context("the response names no topic")?.error_code;
        match ErrorCode::try_from_code(code) {
            None | Some(ErrorCode::UnknownTopicOrPartition) => Ok(()),
            _ => bail!("{}", errors::code_name(code)),
        }
    }
}

/// Returns an offset of each partition. So it also waits until all leaders serve.
pub(crate) async fn offsets(metadata: &Metadata, partitions: usize, start: Start) -> anyhow::Result<Vec<i64>> {
    let asked = stream::iter(0..partitions).map(|partition| start_offset(metadata, partition, start, DEADLINE));
    asked.buffered(PARTITIONS_AT_ONCE).try_collect().await
}

/// Connects to the leader of each partition, so that no handshake falls into the measurement.
pub(crate) async fn connect_leaders(
    metadata: &Metadata,
    offsets: impl Iterator<Item = Range<i64>>,
) -> Vec<(Leader, Range<i64>)> {
    let connected = stream::iter(offsets.enumerate()).map(|(partition, offsets)| async move {
        let mut leader = Leader::new(metadata.clone(), partition);
        // The first fetch dials again after a failure.
        let _ = leader.reach().await;
        (leader, offsets)
    });
    connected.buffered(PARTITIONS_AT_ONCE).collect().await
}
