//! Connections to other nodes' cluster ports.

use highwater_metadata::raft::types::{MESSAGE_BYTES_MAX, RaftNodeId};
use highwater_platform::tls::connector::Connector;
use highwater_platform::tls::grpc::{ChannelLimits, ChannelPool};
use highwater_proto::cluster::cluster_client::ClusterClient;
use highwater_proto::cluster::{DescribeAnswer, DescribeRequest};
use std::error::Error;
use std::io;
use std::time::Duration;
use tonic::Status;
use tonic::transport::Channel;

/// Time for a name look-up and a TCP handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_000);
/// Time for a whole Describe call.
const DESCRIBE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Bytes of one call or answer: the largest encoded value, and the fields around it.
pub const CALL_BYTES_MAX: usize = MESSAGE_BYTES_MAX + (1 << 10);

pub fn pool(connector: &Connector) -> ChannelPool {
    let keep_alive_timeout = Duration::from_secs(4);
    ChannelPool::new(
        connector,
        ChannelLimits { connect_timeout: CONNECT_TIMEOUT, keep_alive_timeout, channels_max: 64 },
    )
}

/// Returns a client that connects at its first use. Must be called on the runtime that is to drive the connection.
pub fn pooled_client(pool: &ChannelPool, address: &str) -> Result<ClusterClient<Channel>, Status> {
    let invalid = |error| Status::invalid_argument(format!("'{address}' is not a host:port address: {error}"));
    let client = ClusterClient::new(pool.get(address).map_err(invalid)?);
    Ok(client.max_decoding_message_size(CALL_BYTES_MAX).max_encoding_message_size(CALL_BYTES_MAX))
}

/// Like [`pooled_client`], with a connection of its own.
pub fn client(connector: &Connector, address: &str) -> Result<ClusterClient<Channel>, Status> {
    pooled_client(&pool(connector), address)
}

/// Asks a node for its identity, over a separate connection.
pub async fn describe(connector: &Connector, address: &str, cluster_id: String) -> Result<DescribeAnswer, Status> {
    let mut client = client(connector, address)?;
    let call = async move { client.describe(DescribeRequest { cluster_id }).await };
    match tokio::time::timeout(DESCRIBE_TIMEOUT, call).await {
        Ok(answer) => answer.map(tonic::Response::into_inner),
        Err(_) => Err(Status::deadline_exceeded(format!("no answer within {DESCRIBE_TIMEOUT:?}"))),
    }
}

/// Tells whether the answer comes from this node with this data folder.
pub fn is_from(answer: &DescribeAnswer, id: RaftNodeId) -> bool {
    answer.node_id == id.node.0 && answer.directory_id == id.directory.to_string()
}

/// Tells whether the request certainly never reached the peer, because no connection could be made.
pub fn never_sent(status: &Status) -> bool {
    let mut source = status.source();
    while let Some(error) = source {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

/// Tells whether the peer's host has responded that no process listens on the port.
pub fn is_connection_refused(status: &Status) -> bool {
    io_errors(status).any(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

/// Tells whether this process lacked a descriptor or memory for the call. That says nothing about the peer.
pub fn is_own_shortage(status: &Status) -> bool {
    io_errors(status).any(highwater_platform::disk::is_transient)
}

fn io_errors(status: &Status) -> impl Iterator<Item = &io::Error> {
    std::iter::successors(status.source(), |&error| error.source())
        .filter_map(|error| error.downcast_ref::<io::Error>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_refused_connection_is_known_to_have_sent_nothing() {
        // The port was bound and released, so nothing listens there now.
        let listener = highwater_platform::network::listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        drop(listener);
        let status = describe(&Connector::default(), &address, String::new()).await.unwrap_err();
        assert!(never_sent(&status), "{status:?}");
        assert!(!never_sent(&Status::unavailable("broken pipe")));
    }
}
