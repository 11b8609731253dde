//! Finds the addresses of the cluster, and the first node that answers.

use super::dev::folder::{ClusterFile, DEFAULT_FOLDER};
use super::options::GlobalOptions;
use crate::admin::proto;
use crate::wire::grpc_error;
use std::path::Path;
use std::time::Duration;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A paused node never answers, although its kernel accepts connections.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Longer than the server's own timeout for calls to the controller.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// Size limit of one answer, the same as the server's for descriptions.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// The cluster's addresses, from options or from a dev cluster's folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterAccess {
    pub admin: Vec<String>,
    pub bootstrap: Vec<String>,
}

impl ClusterAccess {
    pub fn of(global: &GlobalOptions) -> anyhow::Result<ClusterAccess> {
        // Read the dev cluster's file only if it is needed: if it is damaged, commands for other clusters must still
        // work.
        let dev = if global.admin.is_some() && global.bootstrap.is_some() {
            None
        } else {
            ClusterFile::read(Path::new(DEFAULT_FOLDER))?
        };
        Ok(ClusterAccess::resolve(global, dev.as_ref()))
    }

    /// Returns the addresses of a dev cluster.
    pub fn of_dev(file: &ClusterFile) -> ClusterAccess {
        ClusterAccess { admin: file.addresses(|ports| ports.admin), bootstrap: file.addresses(|ports| ports.kafka) }
    }

    fn resolve(global: &GlobalOptions, dev: Option<&ClusterFile>) -> ClusterAccess {
        let found = dev.map_or_else(
            || ClusterAccess { admin: vec!["127.0.0.1:9094".into()], bootstrap: vec!["127.0.0.1:9092".into()] },
            ClusterAccess::of_dev,
        );
        ClusterAccess {
            admin: global.admin.as_deref().map_or(found.admin, split),
            bootstrap: global.bootstrap.as_deref().map_or(found.bootstrap, split),
        }
    }

    /// Returns a channel to the first admin address that answers.
    pub async fn admin(&self) -> anyhow::Result<Channel> {
        let mut failures = Vec::new();
        for address in &self.admin {
            match probe(address).await {
                Ok((channel, _)) => return Ok(channel),
                Err(error) => failures.push(format!("{address}: {error}")),
            }
        }
        anyhow::bail!(
            "no node answers on its admin port\n  {}\n\
             Is the cluster running (highwater dev status)? Give other addresses with --admin.",
            failures.join("\n  ")
        )
    }
}

fn split(list: &str) -> Vec<String> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty()).map(ToString::to_string).collect()
}

fn endpoint(address: &str) -> Result<Endpoint, String> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|_| format!("'{address}' is not an address of the form host:port"))?;
    Ok(endpoint.connect_timeout(CONNECT_TIMEOUT).tcp_nodelay(true))
}

/// Connects and asks for health; any answer counts. Returns the channel, and whether the node is ready.
pub async fn probe(address: &str) -> Result<(Channel, bool), String> {
    let endpoint = endpoint(address)?.timeout(CALL_TIMEOUT);
    let asked = async {
        let channel = endpoint.connect().await.map_err(|error| grpc_error::root_cause(&error))?;
        let health = HealthClient::new(channel.clone()).check(HealthCheckRequest::default()).await;
        let health = health.map_err(|status| grpc_error::reason(&status))?.into_inner();
        Ok((channel, health.status() == tonic_health::pb::health_check_response::ServingStatus::Serving))
    };
    tokio::time::timeout(PROBE_TIMEOUT, asked).await.unwrap_or_else(|_| Err("no answer".to_string()))
}

/// Returns a channel for a stream, which has no deadline of its own.
pub async fn stream_channel(address: &str) -> Result<Channel, String> {
    endpoint(address)?.connect().await.map_err(|error| grpc_error::root_cause(&error))
}

/// Turns the failure of a call into an error for a person.
pub fn call_error(status: Status) -> anyhow::Error {
    anyhow::Error::msg(grpc_error::reason(&status))
}

pub type ClusterClient = proto::cluster_client::ClusterClient<Channel>;
pub type TopicsClient = proto::topics_client::TopicsClient<Channel>;
pub type BrokersClient = proto::brokers_client::BrokersClient<Channel>;
pub type ReassignmentsClient = proto::reassignments_client::ReassignmentsClient<Channel>;
pub type QuorumClient = proto::quorum_client::QuorumClient<Channel>;
pub type TransactionsClient = proto::transactions_client::TransactionsClient<Channel>;
pub type GroupsClient = proto::groups_client::GroupsClient<Channel>;

impl ClusterAccess {
    pub async fn cluster(&self) -> anyhow::Result<ClusterClient> {
        Ok(ClusterClient::new(self.admin().await?).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }
    pub async fn topics(&self) -> anyhow::Result<TopicsClient> {
        Ok(TopicsClient::new(self.admin().await?).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }
    pub async fn brokers(&self) -> anyhow::Result<BrokersClient> {
        Ok(BrokersClient::new(self.admin().await?).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }
    pub async fn reassignments(&self) -> anyhow::Result<ReassignmentsClient> {
        let admin = self.admin().await?;
        Ok(ReassignmentsClient::new(admin)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX))
    }
    pub async fn quorum(&self) -> anyhow::Result<QuorumClient> {
        Ok(QuorumClient::new(self.admin().await?).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }
    pub async fn transactions(&self) -> anyhow::Result<TransactionsClient> {
        Ok(TransactionsClient::new(self.admin().await?).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }
    pub async fn groups(&self) -> anyhow::Result<GroupsClient> {
        Ok(GroupsClient::new(self.admin().await?).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::output::Format;

    fn global(admin: Option<&str>) -> GlobalOptions {
        GlobalOptions { admin: admin.map(ToString::to_string), bootstrap: None, output: Format::Table }
    }

    #[test]
    fn options_win_over_the_dev_cluster_and_that_over_the_defaults() {
        let dev = ClusterFile { nodes: 2, port: 19_092, set: Default::default(), racks: Vec::new(), disks: None };
        assert_eq!(ClusterAccess::resolve(&global(None), None).admin, ["127.0.0.1:9094"]);
        let found = ClusterAccess::resolve(&global(None), Some(&dev));
        assert_eq!(found.admin, ["127.0.0.1:19094", "127.0.0.1:19104"]);
        assert_eq!(found.bootstrap, ["127.0.0.1:19092", "127.0.0.1:19102"]);
        let given = ClusterAccess::resolve(&global(Some("a:1, b:2,")), Some(&dev));
        assert_eq!(given.admin, ["a:1", "b:2"]);
        assert_eq!(given.bootstrap, found.bootstrap);
    }
}
