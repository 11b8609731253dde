//! The tools that health checks use: `kafka-broker-api-versions`, `kafka-cluster cluster-id` and `cub kafka-ready`.

use super::connection::{self, Bootstrap, ConnectionFlags};
use anyhow::Context;
use clap::{Args, Subcommand};
use futures::future::join_all;
use highwater_cli::output;
use highwater_client::any_broker::AnyBroker;
use highwater_platform::address::host_and_port;
use highwater_wire::apis;
use kafka_protocol::messages::ApiVersionsRequest;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const API_VERSIONS_VERSION: i16 = 2;
const PAUSE: Duration = Duration::from_millis(100);

/// Print the APIs and versions of each broker
#[derive(Debug, Args)]
pub struct ApiVersions {
    #[command(flatten)]
    connection: ConnectionFlags,
}

#[derive(Debug, Subcommand)]
pub enum Cluster {
    /// Print the cluster's id
    ClusterId {
        /// Kafka addresses of the brokers
        #[arg(long, short = 'b', value_name = "HOST:PORT,…")]
        bootstrap_server: Bootstrap,
        /// Properties file with the security settings
        #[arg(long, short = 'c', visible_alias = "command-config", value_name = "FILE")]
        config: Option<PathBuf>,
    },
}

#[derive(Debug, Subcommand)]
pub enum Cub {
    /// Wait until the cluster has this many brokers
    KafkaReady {
        /// Kafka addresses of the brokers
        #[arg(long = "bootstrap_broker_list", short = 'b', value_name = "HOST:PORT,…")]
        bootstrap: Bootstrap,
        /// Properties file with the security settings
        #[arg(long, short = 'c', value_name = "FILE")]
        config: Option<PathBuf>,
        brokers: usize,
        timeout_seconds: u32,
    },
}

/// As in Kafka, a broker that cannot be reached at its advertised address gets a line and does not fail the command.
/// Health checks rely on that, because they run where `localhost` means another machine.
pub(crate) async fn api_versions(flags: ApiVersions) -> anyhow::Result<()> {
    let mut any = flags.connection.open()?;
    let mut brokers = connection::brokers(&mut any).await?.brokers;
    brokers.sort_by_key(|broker| broker.node_id);
    let addresses: Vec<String> = brokers.iter().map(|broker| host_and_port(&broker.host, broker.port)).collect();
    let request = ApiVersionsRequest::default();
    let responses =
        join_all(addresses.iter().map(|address| any.call_at(address, API_VERSIONS_VERSION, &request))).await;
    for ((broker, address), response) in brokers.iter().zip(&addresses).zip(responses) {
        let name = format!("{address} (id: {} rack: {})", broker.node_id.0, broker.rack.as_deref().unwrap_or("null"));
        match response {
            Err(error) => output::line(format!("{name} -> ERROR: {error}"))?,
            Ok(response) => {
                output::line(format!("{name} -> ("))?;
                for (index, api) in response.api_keys.iter().enumerate() {
                    let comma = if index + 1 < response.api_keys.len() { "," } else { "" };
                    output::tab_separated(&[String::new(), format!("{}{comma}", api_line(api))])?;
                }
                output::line(")")?;
            }
        }
    }
    Ok(())
}

fn api_line(api: &ApiVersion) -> String {
    let (key, min, max) = (api.api_key, api.min_version, api.max_version);
    let name = apis::name(key).unwrap_or_else(|| "UNKNOWN".to_string());
    let range = if min == max { max.to_string() } else { format!("{min} to {max}") };
    format!("{name}({key}): {range} [usable: {max}]")
}

pub(crate) async fn cluster_id(Cluster::ClusterId { bootstrap_server, config }: Cluster) -> anyhow::Result<()> {
    let mut any = AnyBroker::new(bootstrap_server.0, connection::settings(config.as_deref())?, connection::PATIENCE);
    let id = connection::brokers(&mut any).await?.cluster_id.context("the broker names no cluster id")?;
    output::line(format!("Cluster ID: {}", id.as_str()))
}

pub(crate) async fn wait_for_brokers(command: Cub) -> anyhow::Result<()> {
    let Cub::KafkaReady { bootstrap, config, brokers, timeout_seconds } = command;
    let patience = Duration::from_secs(timeout_seconds.into());
    let until = Instant::now() + patience;
    let mut any = AnyBroker::new(bootstrap.0, connection::settings(config.as_deref())?, patience);
    loop {
        let found = connection::brokers(&mut any).await?.brokers.len();
        if found >= brokers {
            return Ok(());
        }
        anyhow::ensure!(Instant::now() < until, "Expected {brokers} brokers but found only {found}.");
        sleep(PAUSE).await;
    }
}
