//! Changes the configs of a topic or a group.

use super::client::{Client, check};
use highwater_client::messages::text;
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
pub enum ResourceType {
    Topic = 2,
    Group = 32,
}

impl Client {
    /// Sends the change once, to `broker` or to any. A broker responds once it has applied the change itself.
    pub async fn set_configs(
        &self,
        broker: Option<i32>,
        (kind, name): (ResourceType, &str),
        configs: &[(&str, &str)],
    ) -> Result<(), String> {
        let config =
            |(name, it): &(&str, &str)| AlterableConfig::default().with_name(text(name)).with_value(Some(text(it)));
        let resource = AlterConfigsResource::default().with_resource_type(kind as i8).with_resource_name(text(name));
        let resource = resource.with_configs(configs.iter().map(config).collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let response = match broker {
            Some(broker) => self.call(broker, 1, &request, REQUEST_TIMEOUT).await,
            None => self.call_any(1, &request, REQUEST_TIMEOUT).await,
        };
        let result = &response.map_err(|failure| failure.to_string())?.responses[0];
        check(result.error_code).map_err(|failure| format!("{failure}: {:?}", result.error_message))
    }
}
