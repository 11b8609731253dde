//! Creates the topics of a workload.

use super::client::{Client, Failure, check};
use crate::run::within;
use highwater_client::messages::{text, topic_name};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use std::time::Duration;

const CREATION_MAX: Duration = Duration::from_secs(30);
/// A broker that the operator is removing may be silent for good.
const ATTEMPT_MAX: Duration = Duration::from_secs(6);

impl Client {
    /// Creates a topic with three replicas, of which two must be in sync unless `configs` say otherwise. Call it while no faults come.
    pub async fn create_topic(&self, name: &str, partitions: i32, configs: &[(&str, &str)]) {
        let config = |(name, value): &(&str, &str)| {
            CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
        };
        let min_isr =
            Some(&("min.insync.replicas", "2")).filter(|(name, _)| configs.iter().all(|given| given.0 != *name));
        let topic = CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(partitions)
            .with_replication_factor(3)
            .with_configs(configs.iter().chain(min_isr).map(config).collect());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(5_000);
        within(CREATION_MAX, format_args!("the topic {name} was not created"), async || {
            let response = self.call_any(7, &request, ATTEMPT_MAX).await.map_err(|failure| failure.to_string())?;
            match check(response.topics[0].error_code) {
                Ok(()) | Err(Failure::Refused(ResponseError::TopicAlreadyExists)) => Ok(()),
                Err(failure) => Err(format!("{failure}: {:?}", response.topics[0].error_message)),
            }
        })
        .await;
    }
}
