//! Dials the advertised Kafka addresses as a client would, and asks who answers there.

use super::verdict::{Bootstrap, DialRound, Reach};
use crate::cluster_access::ClusterAccess;
use futures::future::join_all;
use highwater_client::connection::{ClientError, Connection};
use highwater_client::login::{LoginError, log_in};
use highwater_client::messages::metadata_of_cluster;
use highwater_platform::address::{host_and_port, is_loopback};
use highwater_platform::tls::connector::Connector;
use highwater_platform::{disk, network};
use highwater_proto::admin::{AdvertisedListener, FindProblemsResponse};
use highwater_security::client_settings::ClientSettings;
use highwater_security::sasl::client::Login;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{DescribeConfigsRequest, MetadataResponse};
use kafka_protocol::protocol::StrBytes;
use std::io;
use std::path::Path;
use std::time::Duration;

const CLIENT_ID: &str = "highwater-doctor";
/// The time for each step: the connection, the login, a request.
const STEP_TIMEOUT: Duration = Duration::from_secs(3);
const BROKER_RESOURCE: i8 = 4;
/// Docker and Podman make one of these files in each container.
const CONTAINER_MARKERS: [&str; 2] = ["/.dockerenv", "/run/.containerenv"];

pub(crate) async fn dial_all(access: &ClusterAccess, report: &FindProblemsResponse) -> DialRound {
    if report.listeners.is_empty() {
        return DialRound::default();
    }
    let reaches = join_all(report.listeners.iter().map(|one| reach(&access.settings, one, &report.cluster_id)));
    let (reaches, bootstrap) = tokio::join!(reaches, bootstrap(access, &report.cluster_id));
    let reaches: Vec<_> = report.listeners.iter().zip(reaches).collect();
    DialRound::judge(&reaches, &bootstrap)
}

/// Asks the bootstrap addresses where they send a client.
async fn bootstrap(access: &ClusterAccess, cluster_id: &str) -> Bootstrap {
    let settings = &access.settings;
    let ask = async |address: &String| {
        let mut connection = open(&settings.kafka_connector, settings.login.as_ref(), address).await.ok()?;
        metadata(&mut connection).await.ok()
    };
    let mut bootstrap = Bootstrap {
        is_on_loopback: access.admin.iter().chain(&access.bootstrap).all(|address| is_loopback(address)),
        is_in_container: CONTAINER_MARKERS.iter().any(|path| disk::exists(Path::new(path))),
        ..Bootstrap::default()
    };
    for (address, response) in access.bootstrap.iter().zip(join_all(access.bootstrap.iter().map(ask)).await) {
        match response {
            Some(response) if response.cluster_id.as_deref() == Some(cluster_id) => {
                bootstrap
                    .leads_to
                    .extend(response.brokers.iter().map(|broker| host_and_port(&broker.host, broker.port)));
            }
            Some(_) => bootstrap.of_other_clusters.push(address.clone()),
            None => {}
        }
    }
    bootstrap
}

async fn reach(settings: &ClientSettings, listener: &AdvertisedListener, cluster_id: &str) -> Reach {
    let own_protocol = match (settings.login.is_some(), settings.kafka_connector.is_tls()) {
        (false, false) => "PLAINTEXT",
        (false, true) => "SSL",
        (true, false) => "SASL_PLAINTEXT",
        (true, true) => "SASL_SSL",
    };
    let opened = match listener.protocol.as_str() {
        "PLAINTEXT" => open(&Connector::default(), None, &listener.address).await,
        protocol if protocol == own_protocol => {
            open(&settings.kafka_connector, settings.login.as_ref(), &listener.address).await
        }
        // The credentials are for another kind of listener, and must not be shown to this one.
        _ => {
            return match network::dial(&listener.address, STEP_TIMEOUT).await {
                Ok(_) => Reach::Open,
                Err(error) => Reach::Failed(error.to_string()),
            };
        }
    };
    let identified = match opened {
        Ok(mut connection) => identify(&mut connection, listener.broker, cluster_id).await,
        Err(LoginError::Connection(error)) => Err(error),
        Err(refusal) => return Reach::Refused(refusal.to_string()),
    };
    identified.unwrap_or_else(|error| match error {
        ClientError::Connect { source, .. } if source.kind() == io::ErrorKind::InvalidData => {
            Reach::Refused(source.to_string())
        }
        ClientError::Connect { source, .. } => Reach::Failed(source.to_string()),
        other => Reach::Broken(other.to_string()),
    })
}

async fn open(connector: &Connector, login: Option<&Login>, address: &str) -> Result<Connection, LoginError> {
    let mut connection = Connection::open_with(connector, address, CLIENT_ID, STEP_TIMEOUT).await?;
    if let Some(login) = login {
        log_in(&mut connection, login, STEP_TIMEOUT).await?;
    }
    Ok(connection)
}

async fn metadata(connection: &mut Connection) -> Result<MetadataResponse, ClientError> {
    connection.call(9, &metadata_of_cluster(), STEP_TIMEOUT).await
}

/// No response names the broker that sends it. But a broker describes only its own configs.
async fn identify(connection: &mut Connection, broker: i32, cluster_id: &str) -> Result<Reach, ClientError> {
    if metadata(connection).await?.cluster_id.as_deref() != Some(cluster_id) {
        return Ok(Reach::Wrong("a broker of another cluster answers".into()));
    }
    let resource = DescribeConfigsResource::default()
        .with_resource_type(BROKER_RESOURCE)
        .with_resource_name(StrBytes::from_string(broker.to_string()))
        .with_configuration_keys(Some(vec![StrBytes::from_static_str("node.id")]));
    let response =
        connection.call(4, &DescribeConfigsRequest::default().with_resources(vec![resource]), STEP_TIMEOUT).await?;
    Ok(match response.results.first().map(|result| result.error_code) {
        Some(0) => Reach::Right,
        Some(code) if code == ResponseError::InvalidRequest.code() => {
            Reach::Wrong("another broker of this cluster answers".into())
        }
        // The ACLs do not let this user ask.
        _ => Reach::Open,
    })
}
