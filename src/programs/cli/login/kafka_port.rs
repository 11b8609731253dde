//! Finds the Kafka addresses for a login that was given only an admin address.

use crate::cluster_access::{AdminChannel, ClusterClient, MESSAGE_BYTES_MAX};
use futures::future::select_ok;
use highwater_client::connection::Connection;
use highwater_client::login::log_in;
use highwater_client::messages::metadata_of_cluster;
use highwater_proto::admin::{DescribeClusterRequest, Liveness};
use highwater_security::client_settings::ClientSettings;
use highwater_security::sasl::client::Login;
use std::time::Duration;

const LISTENERS_MAX: usize = 8;
/// The brokers at which each listener is tried.
const TRIALS_MAX: usize = 3;
const TRIAL_TIMEOUT: Duration = Duration::from_secs(3);
const METADATA_VERSION: i16 = 9;

/// Returns the advertised addresses of the first listener that takes the token over TLS. The cluster does not tell its
/// listeners' protocols, and this machine may reach only some of them, so each is tried.
pub(super) async fn find(channel: AdminChannel, settings: &ClientSettings, token: &str) -> Option<Vec<String>> {
    if !settings.kafka_connector.is_tls() || settings.has_certificate {
        return None;
    }
    let mut client = ClusterClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let mut cluster = client.describe(DescribeClusterRequest::default()).await.ok()?.into_inner();
    cluster.nodes.retain(|node| node.broker);
    cluster.nodes.sort_by_key(|node| node.liveness() != Liveness::Alive);
    let login = Login::Bearer { token: token.into() };
    let takes_login = async |address: &String| {
        let connector = &settings.kafka_connector;
        let mut connection = Connection::open_with(connector, address, "highwater-cli", TRIAL_TIMEOUT).await?;
        log_in(&mut connection, &login, TRIAL_TIMEOUT).await?;
        // Seen from this machine, an advertised address may lead to another cluster.
        let metadata = connection.call(METADATA_VERSION, &metadata_of_cluster(), TRIAL_TIMEOUT).await?;
        anyhow::ensure!(metadata.cluster_id.as_deref() == Some(&cluster.cluster_id), "another cluster responds");
        Ok(())
    };
    for listener in cluster.nodes.first()?.kafka_listeners.iter().take(LISTENERS_MAX) {
        let all = cluster.nodes.iter().flat_map(|node| &node.kafka_listeners);
        let addresses = Vec::from_iter(all.filter(|it| it.name == listener.name).map(|it| it.address.clone()));
        let trials = addresses.iter().take(TRIALS_MAX).map(|address| Box::pin(takes_login(address)));
        if select_ok(trials).await.is_ok() {
            return Some(addresses);
        }
    }
    None
}
