//! The flags that name the brokers and the credentials, and the requests that several tools send.

use clap::Args;
use highwater_client::any_broker::AnyBroker;
use highwater_client::messages::{metadata_of_cluster, metadata_of_topics};
use highwater_metadata::topic_names::check_name;
use highwater_security::client_settings::ClientSettings;
use highwater_wire::error_code::{self, ErrorCode};
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};
use kafka_protocol::protocol::StrBytes;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Kafka's tools wait this long for a broker. Set-up containers rely on it when they start beside the broker.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
const METADATA_VERSION: i16 = 12;

/// The addresses of `--bootstrap-server`, each as `HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bootstrap(pub Vec<String>);

impl std::str::FromStr for Bootstrap {
    type Err = String;

    /// Java's client drops a prefix such as `PLAINTEXT://`, and takes a missing host for this machine.
    fn from_str(list: &str) -> Result<Bootstrap, String> {
        let address = |item: &str| match item.split_once("://").map_or(item, |(_, rest)| rest).rsplit_once(':') {
            Some(("", port)) if port.parse::<u16>().is_ok() => Ok(format!("localhost:{port}")),
            Some((host, port)) if port.parse::<u16>().is_ok() => Ok(format!("{host}:{port}")),
            _ => Err(format!("'{item}' is not of the form HOST:PORT")),
        };
        let items = list.split(',').map(str::trim).filter(|item| !item.is_empty());
        let addresses: Vec<String> = items.map(address).collect::<Result<_, _>>()?;
        if addresses.is_empty() { Err("give at least one HOST:PORT".into()) } else { Ok(Bootstrap(addresses)) }
    }
}

#[derive(Debug, Args)]
pub(crate) struct ConnectionFlags {
    /// Kafka addresses of the brokers
    #[arg(long, value_name = "HOST:PORT,…")]
    bootstrap_server: Bootstrap,
    /// Properties file with the security settings
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

impl ConnectionFlags {
    pub(crate) fn open(&self) -> anyhow::Result<AnyBroker> {
        Ok(AnyBroker::new(self.bootstrap_server.0.clone(), settings(self.command_config.as_deref())?, PATIENCE))
    }
}

pub(crate) fn settings(file: Option<&Path>) -> anyhow::Result<ClientSettings> {
    file.map_or_else(|| Ok(ClientSettings::default()), ClientSettings::read)
}

pub(crate) async fn brokers(broker: &mut AnyBroker) -> anyhow::Result<MetadataResponse> {
    broker.call(METADATA_VERSION, &metadata_of_cluster()).await
}

pub(crate) async fn all_topics(broker: &mut AnyBroker) -> anyhow::Result<MetadataResponse> {
    broker.call(METADATA_VERSION, &MetadataRequest::default().with_topics(None)).await
}

/// Asks for a topic as Java's clients do, so that a broker with `auto.create.topics.enable` creates it. Returns false if
/// the topic does not exist yet.
pub(crate) async fn auto_create(broker: &mut AnyBroker, topic: &str) -> anyhow::Result<bool> {
    check_name(topic)?;
    let response =
        broker.call(METADATA_VERSION, &metadata_of_topics([topic]).with_allow_auto_topic_creation(true)).await?;
    let code = response.topics.first().map_or(0, |topic| topic.error_code);
    match ErrorCode::try_from_code(code) {
        Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::LeaderNotAvailable) => Ok(false),
        _ => check(code, None).map(|()| true).map_err(|error| error.context(format!("cannot use topic '{topic}'"))),
    }
}

/// Turns the error of a response into the broker's message, or the name of the code.
pub(crate) fn check(code: i16, message: Option<&StrBytes>) -> anyhow::Result<()> {
    let name = error_code::name(code).unwrap_or_else(|| format!("error {code}"));
    match message.filter(|message| !message.is_empty()) {
        _ if code == 0 => Ok(()),
        Some(message) => anyhow::bail!("{} ({name})", message.as_str()),
        None => anyhow::bail!("{name}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_as_javas_client_reads_them() {
        let parsed: Bootstrap = "PLAINTEXT://kafka:29092, :9092,[::1]:1,".parse().unwrap();
        assert_eq!(parsed.0, ["kafka:29092", "localhost:9092", "[::1]:1"]);
        for wrong in ["kafka", "kafka:port", "", "a:1,b"] {
            assert!(wrong.parse::<Bootstrap>().is_err(), "{wrong}");
        }
    }
}
