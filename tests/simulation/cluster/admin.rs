//! Calls of the admin API, for faults, checks and operators.

use super::node::{Node, Port};
use highwater_platform::tls::connector::Connector;
use highwater_platform::tls::grpc;
use highwater_proto::admin::cluster_client::ClusterClient;
use highwater_proto::admin::{DescribeClusterRequest, DescribeClusterResponse};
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
}
