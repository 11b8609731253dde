//! Starts and stops the admin port.

use super::access::AccessService;
use super::audit::AuditService;
use super::balance::BalanceService;
use super::brokers::BrokersService;
use super::can_stop::StopCheck;
use super::client_metrics::service::ClientMetricsService;
use super::cluster::ClusterService;
use super::configs::ConfigsService;
use super::counts::{self, Counts};
use super::doctor::DoctorService;
use super::events::EventsService;
use super::gate::connections::Connections;
use super::gate::protection::Protection;
use super::gate::service::Gate;
use super::gate::visitor::Visitor;
use super::groups::GroupsService;
use super::groups::queues::Queues;
use super::in_sync::Probes;
use super::metrics::Metrics;
use super::mirrors::service::MirrorsService;
use super::moves::service::MovesService;
use super::quorum::QuorumService;
use super::quotas::QuotasService;
use super::reassignments::ReassignmentsService;
use super::records::service::RecordsService;
use super::router::{AdminRouter, Page, Routes};
use super::topics::TopicsService;
use super::topics::purge::Purger;
use super::transactions::TransactionsService;
use futures::StreamExt;
use highwater_admin_context::log_folders;
use highwater_admin_context::nodes::Nodes;
use highwater_admin_context::parts::AdminParts;
use highwater_backup::service::TierService;
use highwater_config::node::ListenerConfig;
use highwater_doctor::examiner::Examiner;
use highwater_platform::network;
use highwater_platform::tls::grpc;
use highwater_proto::DESCRIPTORS;
use highwater_proto::admin::acls_server::AclsServer;
use highwater_proto::admin::audit_server::AuditServer;
use highwater_proto::admin::balance_server::BalanceServer;
use highwater_proto::admin::brokers_server::BrokersServer;
use highwater_proto::admin::client_metrics_server::ClientMetricsServer;
use highwater_proto::admin::cluster_server::ClusterServer;
use highwater_proto::admin::configs_server::ConfigsServer;
use highwater_proto::admin::doctor_server::DoctorServer;
use highwater_proto::admin::events_server::EventsServer;
use highwater_proto::admin::groups_server::GroupsServer;
use highwater_proto::admin::mirrors_server::MirrorsServer;
use highwater_proto::admin::moves_server::MovesServer;
use highwater_proto::admin::quorum_server::QuorumServer;
use highwater_proto::admin::quotas_server::QuotasServer;
use highwater_proto::admin::reassignments_server::ReassignmentsServer;
use highwater_proto::admin::records_server::RecordsServer;
use highwater_proto::admin::tier_server::TierServer;
use highwater_proto::admin::topics_server::TopicsServer;
use highwater_proto::admin::traffic_server::TrafficServer;
use highwater_proto::admin::transactions_server::TransactionsServer;
use highwater_proto::admin::users_server::UsersServer;
use highwater_security::acl::settings::AclSettings;
use highwater_security::tls::node::NodeTls;
use highwater_telemetry::health::HealthState;
use highwater_traffic::service::TrafficService;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::body::Body;
use tonic::codegen::BoxFuture;
use tonic::codegen::http::{Request, Response};
use tonic::transport::Server;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

/// How long calls that are under way may take after the stop.
const GRACE: Duration = Duration::from_secs(2);
/// Limits for a connection, which apply before its caller is known.
const CALLS_PER_CONNECTION_MAX: u32 = 64;
const HEALTH_REQUEST_BYTES_MAX: usize = 1_024;

/// Serves the paths of the console. It lies on a higher floor, and calls the services through the visitor.
pub type Website = Arc<dyn Fn(Request<Body>, Visitor) -> BoxFuture<Response<Body>, Infallible> + Send + Sync>;

/// The open admin port.
pub struct AdminPort {
    /// Empty until the node has the parts that the services need.
    router: Arc<OnceLock<AdminRouter>>,
    stop: watch::Receiver<bool>,
    ready: watch::Receiver<HealthState>,
}

impl AdminPort {
    /// Binds the port and serves on it until `stop` turns true. The task ends with the last call, at most two seconds
    /// later. The port answers only probes at first, so that nobody restarts a node that waits for its cluster.
    pub async fn open(
        listener: &ListenerConfig,
        tls: &Arc<NodeTls>,
        protection: Protection,
        website: Option<Website>,
        stop: watch::Receiver<bool>,
        ready: watch::Receiver<HealthState>,
    ) -> io::Result<(AdminPort, SocketAddr, JoinHandle<()>)> {
        let socket = network::listen(&listener.bind).await.map_err(|error| {
            io::Error::new(error.kind(), format!("the admin listener cannot bind {}: {error}", listener.bind))
        })?;
        let address = socket.local_addr()?;
        let connections = Connections::new(protection.is_on());
        let calls_max = protection.is_on().then_some(CALLS_PER_CONNECTION_MAX);
        let incoming = grpc::incoming(socket, tls.admin_acceptor())?
            .map(move |stream| stream.and_then(|stream| connections.admit(stream.peer(), stream)));
        let port = AdminPort { router: Arc::default(), stop: stop.clone(), ready: ready.clone() };
        let (router, starting) = (port.router.clone(), AdminRouter::starting(ready));
        let service = tower::service_fn(move |request: Request<Body>| {
            let gate = Gate { protection: protection.clone(), router: router.get().unwrap_or(&starting).clone() };
            let path = request.uri().path();
            let is_for_website = matches!(path, "/" | "/console") || path.starts_with("/console/");
            match website
                .as_ref()
                .filter(|_| is_for_website)
                .and_then(|site| Some((site, Visitor::of(&gate, &request)?)))
            {
                Some((website, visitor)) => website(request, visitor),
                None => Box::pin(gate.serve(request)),
            }
        });
        let task = tokio::spawn(async move {
            let serving = Server::builder()
                .accept_http1(true)
                .http2_keepalive_interval(Some(Duration::from_secs(20)))
                .max_concurrent_streams(calls_max)
                .serve_with_incoming_shutdown(service, incoming, stopped(stop.clone()));
            let deadline = async {
                stopped(stop).await;
                tokio::time::sleep(GRACE).await;
            };
            tokio::select! {
                served = serving => if let Err(error) = served {
                    logging::error!(%error, "the admin port stopped serving");
                },
                () = deadline => {}
            }
        });
        Ok((port, address, task))
    }

    /// Starts the services. While the node is ready, health is SERVING and `/readyz` answers 200. Events for `/metrics`
    /// are counted from this call on.
    pub async fn serve(self, parts: AdminParts) -> io::Result<()> {
        let router = services(parts, self.stop, self.ready).await?;
        self.router.get_or_init(|| router);
        Ok(())
    }
}

async fn services(
    parts: AdminParts,
    stop: watch::Receiver<bool>,
    ready: watch::Receiver<HealthState>,
) -> io::Result<AdminRouter> {
    let (node, connector) = (parts.config.node_id, parts.tls.admin_connector());
    let (reporter, health) = tonic_health::server::health_reporter();
    let broken = |error: tonic_reflection::server::Error| io::Error::other(format!("descriptors: {error}"));
    let folders = parts.local_partitions.folders().clone();
    let nodes = Nodes::new(&parts);
    let examiner = Examiner::start(&parts, nodes.clone(), ready.clone(), stop.clone());
    let stop_check = StopCheck::new(parts.quorum.clone(), parts.controller.clone(), examiner.clone());
    let brokers = BrokersService {
        stop_check: stop_check.clone(),
        node,
        folders: folders.clone(),
        quorum: parts.quorum.clone(),
        controller: parts.controller.clone(),
    };
    let reassignments = ReassignmentsService {
        quorum: parts.quorum.clone(),
        controller: parts.controller.clone(),
        replicas: parts.replicas.clone(),
    };
    let balance = BalanceService { quorum: parts.quorum.clone(), controller: parts.controller.clone() };
    let access = AccessService {
        quorum: parts.quorum.clone(),
        controller: parts.controller.clone(),
        enforces_acls: AclSettings::of(&parts.config).is_some(),
    };
    let records = RecordsService::new(&parts);
    let traffic = TrafficService::start(&parts, stop.clone());
    let counts = Counts::default();
    tokio::spawn(counts::follow(parts.quorum.clone(), counts.clone(), stop.clone()));
    let metrics = Arc::new(Metrics::new(&parts, counts, examiner.clone()));
    let doctor = DoctorService { config: parts.config.clone(), metrics: metrics.clone(), examiner: examiner.clone() };
    let (audit, purger) = (AuditService::new(&parts, nodes.clone()), Purger::new(&parts, nodes.clone()));
    let client_metrics = ClientMetricsService::new(&parts, nodes.clone());
    let queues = Queues { config: parts.config.clone(), nodes: nodes.clone(), shares: parts.shares.clone() };
    let tier = TierService::new(&parts, nodes.clone());
    let moves = MovesService::new(&parts, nodes.clone(), brokers.clone(), tier.clone(), examiner.clone());
    let configs = ConfigsService::new(&parts, nodes.clone());
    let quotas = QuotasService { quorum: parts.quorum.clone(), controller: parts.controller.clone() };
    let groups = GroupsService {
        node,
        quorum: parts.quorum.clone(),
        groups: parts.groups.clone(),
        connector: connector.clone(),
        queues,
    };
    let transactions = TransactionsService {
        node,
        quorum: parts.quorum.clone(),
        transactions: parts.transactions.clone(),
        connector: connector.clone(),
    };
    let mirrors = MirrorsService::new(&parts, nodes, groups.clone(), transactions.clone());
    let metrics: Page = Arc::new(move || {
        let metrics = metrics.clone();
        Box::pin(async move { Ok(metrics.page().await) })
    });
    let routes = Routes::new()
        .with(ClusterServer::new(ClusterService {
            node,
            quorum: parts.quorum.clone(),
            local_partitions: parts.local_partitions.clone(),
        }))
        .with(QuorumServer::new(QuorumService { controller: parts.controller.clone() }))
        .with(TopicsServer::new(TopicsService {
            node,
            purger,
            quorum: parts.quorum.clone(),
            local_partitions: parts.local_partitions,
            controller: parts.controller,
            connector,
        }))
        .with(ConfigsServer::new(configs))
        .with(QuotasServer::new(quotas))
        .with(DoctorServer::new(doctor))
        .with(AuditServer::new(audit))
        .with(BrokersServer::new(brokers))
        .with(ClientMetricsServer::new(client_metrics))
        .with(BalanceServer::new(balance))
        .with(MirrorsServer::new(mirrors))
        .with(MovesServer::new(moves))
        .with(ReassignmentsServer::new(reassignments))
        .with(GroupsServer::new(groups))
        .with(RecordsServer::new(records))
        .with(TierServer::new(tier))
        .with(TrafficServer::new(traffic))
        .with(TransactionsServer::new(transactions))
        .with(EventsServer::new(EventsService::new(parts.quorum.clone(), stop.clone())))
        .with(UsersServer::new(access.clone()))
        .with(AclsServer::new(access));
    let names = routes.names();
    let router = routes
        .with(health.max_decoding_message_size(HEALTH_REQUEST_BYTES_MAX))
        .with(reflection(&names).build_v1().map_err(broken)?)
        .with(reflection(&names).build_v1alpha().map_err(broken)?)
        .into_router(ready.clone(), metrics);
    let router = router.with_probes(Probes { quorum: parts.quorum.clone(), stop_check });
    // A new health service says SERVING, so correct that before the first call reaches it.
    reporter.set_service_status("", ServingStatus::NotServing).await;
    tokio::spawn(follow_readiness(reporter, names, ready));
    let quorum = parts.quorum;
    Ok(router
        .with_examiner(examiner)
        .with_disk_troubles(move || log_folders::troubles(&folders))
        .with_stale_ms(move || quorum.stale_ms()))
}

/// Builds the reflection service, which lists and describes the services of this port.
fn reflection(services: &[&'static str]) -> tonic_reflection::server::Builder<'static> {
    let builder = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .with_service_name("grpc.health.v1.Health");
    services.iter().fold(builder, |builder, name| builder.with_service_name(*name))
}

async fn stopped(mut stop: watch::Receiver<bool>) {
    // An error means that the sender is gone, which is a stop too.
    let _ = stop.wait_for(|stop| *stop).await;
}

/// Reports readiness to the health service. When the sender is gone, the last status stays.
async fn follow_readiness(reporter: HealthReporter, services: Vec<&str>, mut ready: watch::Receiver<HealthState>) {
    loop {
        let status =
            if ready.borrow_and_update().is_ready() { ServingStatus::Serving } else { ServingStatus::NotServing };
        for service in [""].iter().chain(&services) {
            reporter.set_service_status(service, status).await;
        }
        if ready.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio_stream::wrappers::TcpListenerStream;
    use tonic_reflection::pb::v1::ServerReflectionRequest;
    use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
    use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
    use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

    #[tokio::test]
    async fn reflection_lists_the_operators_services_and_describes_them() {
        let (_ready, ready) = watch::channel(HealthState::Ready);
        let ours = ["highwater.admin.v1.Cluster", "highwater.admin.v1.Events"];
        let nothing: Page = Arc::new(|| Box::pin(async { Ok(None) }));
        let router = Routes::new().with(reflection(&ours).build_v1().unwrap()).into_router(ready, nothing);
        let socket = network::listen("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", socket.local_addr().unwrap());
        tokio::spawn(Server::builder().serve_with_incoming(router, TcpListenerStream::new(socket)));
        let channel = tonic::transport::Endpoint::from_shared(address).unwrap().connect().await.unwrap();
        let mut client = ServerReflectionClient::new(channel);
        let ask = |request| ServerReflectionRequest { host: String::new(), message_request: Some(request) };
        let asked = [
            ask(MessageRequest::ListServices(String::new())),
            ask(MessageRequest::FileContainingSymbol("highwater.admin.v1.Events".into())),
        ];
        let mut answers = client.server_reflection_info(futures::stream::iter(asked)).await.unwrap().into_inner();
        let Some(MessageResponse::ListServicesResponse(list)) =
            answers.message().await.unwrap().unwrap().message_response
        else {
            panic!("a list was asked for");
        };
        let mut names: Vec<String> = list.service.into_iter().map(|service| service.name).collect();
        names.sort();
        assert!(ours.iter().all(|name| names.contains(&name.to_string())), "{names:?}");
        assert!(names.contains(&"grpc.health.v1.Health".to_string()));
        assert!(!names.iter().any(|name| name.contains("raft")), "what this port does not serve is not listed");
        let described = answers.message().await.unwrap().unwrap().message_response;
        assert!(matches!(described, Some(MessageResponse::FileDescriptorResponse(_))), "{described:?}");
    }
}
