//! Calls of the admin API, for faults, checks and operators.

use super::node::{Node, Port};
use highwater_platform::tls::connector::Connector;
use highwater_platform::tls::grpc;
use highwater_proto::admin::cluster_client::ClusterClient;
use highwater_proto::admin::topics_client::TopicsClient;
use highwater_proto::admin::{
    DescribeClusterRequest, DescribeClusterResponse, DescribeTopicRequest, DescribeTopicResponse, ListTopicsRequest,
};
use std::time::Duration;
use tonic::transport::{Channel, Endpoint};

const DIAL_TIMEOUT: Duration = Duration::from_secs(2);

impl Node {
    /// Returns a new channel from the running process to this node's admin port. A response begins within `timeout`, and
    /// ends within twice that after the node has fallen silent.
    pub fn admin(&self, timeout: Duration) -> Channel {
        let endpoint = Endpoint::from_shared(format!("http://{}", self.address(Port::Admin))).expect("an IP address");
        let endpoint = endpoint.timeout(timeout).http2_keep_alive_interval(timeout).keep_alive_timeout(timeout);
        grpc::channel(endpoint, &Connector::default(), DIAL_TIMEOUT.min(timeout))
    }

    /// Asks the node for its view of the cluster, with the hash of its metadata.
    pub async fn describe(&self, timeout: Duration) -> Option<DescribeClusterResponse> {
        let described =
            ClusterClient::new(self.admin(timeout)).describe(DescribeClusterRequest { image_hash: true }).await;
        described.ok().map(tonic::Response::into_inner)
    }

    /// Asks the node for all topics, with their partitions.
    pub async fn topics(&self, timeout: Duration) -> Result<Vec<DescribeTopicResponse>, String> {
        let mut client = TopicsClient::new(self.admin(timeout));
        let listed =
            client.list(ListTopicsRequest { include_internal: true }).await.map_err(|status| status.to_string())?;
        let mut topics = Vec::new();
        for topic in listed.into_inner().topics {
            let described = client.describe(DescribeTopicRequest { name: topic.name, local_only: false }).await;
            topics.push(described.map_err(|status| status.to_string())?.into_inner());
        }
        Ok(topics)
    }
}
