//! Starts and stops the admin port.

use super::access::AccessService;
use super::audit::AuditService;
use super::balance::BalanceService;
use super::brokers::BrokersService;
use super::client_metrics::service::ClientMetricsService;
use super::cluster::ClusterService;
use super::configs::ConfigsService;
use super::declared::service::{DeclaredService, REQUEST_BYTES_MAX};
use super::doctor::service::DoctorService;
use super::events::EventsService;
use super::gate::logins::AdminLogins;
use super::gate::protection::Protection;
use super::gate::service::Gate;
use super::gate::visitor::Visitor;
use super::groups::GroupsService;
use super::logins::LoginsService;
use super::losses::finder::Finder;
use super::losses::service::LossesService;
use super::messages::CallMemory;
use super::metrics::Metrics;
use super::metrics::counts::{self, Counts};
use super::mirrors::service::MirrorsService;
use super::moves::service::MovesService;
use super::probes::Probes;
use super::quorum::QuorumService;
use super::quotas::QuotasService;
use super::reassignments::ReassignmentsService;
use super::records::service::RecordsService;
use super::recovery::RecoveryService;
use super::router::{AdminRouter, Page, Routes};
use super::schemas::service::SchemasService;
use super::stop_check::StopCheck;
use super::topics::TopicsService;
use super::transactions::TransactionsService;
use super::upgrade::UpgradeService;
use crate::context::log_folders;
use crate::context::parts::AdminParts;
use crate::doctor::examiner::Examiner;
use crate::hold::service::HoldService;
use crate::tier::service::TierService;
use crate::traffic::service::TrafficService;
use futures::{StreamExt, TryFutureExt};
use highwater_budget::descriptors::DescriptorShares;
use highwater_budget::{Portion, Share, pool};
use highwater_cluster::recovery::recoverer::Recoverer;
use highwater_config::node::ListenerConfig;
use highwater_metadata::losses::LossFinder;
use highwater_platform::network;
use highwater_platform::stop::stopped;
use highwater_platform::tls::connections::{ConnectionLimits, Connections};
use highwater_platform::tls::grpc;
use highwater_proto::{DESCRIPTORS, admin as api};
use highwater_security::tls::node::NodeTls;
use highwater_telemetry::health::HealthState;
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
/// Connections of the port, as far as the node has the descriptors. Within these bounds they take half of its memory.
const CONNECTIONS_MIN: usize = 64;
const CONNECTIONS_MAX: usize = 1_024;
const CONNECTION_BYTES: usize = 48 << 10;
/// The calls of one connection to a port without protection.
const OPEN_CALLS_PER_CONNECTION_MAX: u32 = 256;
/// Limits for a connection, which apply before its caller is known.
const CALLS_PER_CONNECTION_MAX: u32 = 64;
/// The headers of a request, beside a token of the issuer.
const HEADERS_BYTES_MAX: usize = 16 << 10;
/// The limit of the services that take calls without credentials.
const OPEN_REQUEST_BYTES_MAX: usize = 1_024;

/// Serves the paths of the console. It lies on a higher floor, and calls the services through the visitor.
pub type Website = Arc<dyn Fn(Request<Body>, Visitor) -> BoxFuture<Response<Body>, Infallible> + Send + Sync>;

/// The open admin port.
pub struct AdminPort {
    /// Empty until the node has the parts that the services need.
    router: Arc<OnceLock<AdminRouter>>,
    protection: Protection,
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
        mut stop: watch::Receiver<bool>,
        ready: watch::Receiver<HealthState>,
    ) -> io::Result<(AdminPort, SocketAddr, JoinHandle<()>)> {
        let socket = network::listen(&listener.bind).await.map_err(|error| {
            io::Error::new(error.kind(), format!("the admin listener cannot bind {}: {error}", listener.bind))
        })?;
        let address = socket.local_addr()?;
        let affordable = (pool(Share::Admin).capacity() / 2 / CONNECTION_BYTES).clamp(CONNECTIONS_MIN, CONNECTIONS_MAX);
        // The other descriptors are for handshakes.
        let open_max = affordable.min(DescriptorShares::of_node().admin / 3 * 2);
        let connections =
            Connections::new(ConnectionLimits { open_max, needs_credentials: protection.is_on(), refuses: false });
        let calls_max = if protection.is_on() { CALLS_PER_CONNECTION_MAX } else { OPEN_CALLS_PER_CONNECTION_MAX };
        let incoming =
            grpc::incoming(socket, tls.admin_acceptor().with_handshakes_max(open_max / 2))?.map(move |stream| {
                let stream = stream.and_then(|stream| connections.admit(stream.peer(), stream));
                stream.map(|stream| stream.holding(pool(Share::Admin).charge(CONNECTION_BYTES)))
            });
        let messages = Portion::of(Share::Admin, 2);
        let token_bytes_max = protection.logins().map_or(0, AdminLogins::token_bytes_max);
        let port = AdminPort {
            router: Arc::default(),
            protection: protection.clone(),
            stop: stop.clone(),
            ready: ready.clone(),
        };
        let (router, starting) = (port.router.clone(), AdminRouter::starting(ready));
        let service = tower::service_fn(move |mut request: Request<Body>| {
            let memory = CallMemory::of(&request, &messages);
            if let Some(memory) = memory.clone() {
                request = request.map(|body| memory.count_request(body));
            }
            let gate = Gate { protection: protection.clone(), router: router.get().unwrap_or(&starting).clone() };
            let path = request.uri().path();
            let is_for_website = matches!(path, "/" | "/console") || path.starts_with("/console/");
            let responding: BoxFuture<Response<Body>, Infallible> = match website
                .as_ref()
                .filter(|_| is_for_website)
                .and_then(|site| Some((site, Visitor::of(&gate, &request)?)))
            {
                Some((website, visitor)) => website(request, visitor),
                None => Box::pin(gate.serve(request)),
            };
            responding.map_ok(|response| match memory {
                Some(memory) => memory.count_response(response),
                None => response,
            })
        });
        let task = tokio::spawn(async move {
            let mut shutdown = stop.clone();
            let serving = Server::builder()
                .accept_http1(true)
                .http2_keepalive_interval(Some(Duration::from_secs(20)))
                .http2_max_header_list_size(u32::try_from(HEADERS_BYTES_MAX + token_bytes_max).ok())
                .max_concurrent_streams(calls_max)
                .serve_with_incoming_shutdown(service, incoming, stopped(&mut shutdown));
            let deadline = async {
                stopped(&mut stop).await;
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
    /// are counted from this call on. Returns the finder of losses, which the Kafka listeners use too.
    pub fn serve(self, parts: AdminParts, recoverer: Recoverer) -> BoxFuture<Arc<dyn LossFinder>, io::Error> {
        Box::pin(async move {
            let parts = Arc::new(parts);
            let losses = Arc::new(Finder::new(parts.clone()));
            let router = services(parts, self.protection, losses.clone(), recoverer, self.stop, self.ready).await?;
            self.router.get_or_init(|| router);
            Ok(losses as Arc<dyn LossFinder>)
        })
    }
}

async fn services(
    parts: Arc<AdminParts>,
    protection: Protection,
    losses: Arc<Finder>,
    recoverer: Recoverer,
    stop: watch::Receiver<bool>,
    ready: watch::Receiver<HealthState>,
) -> io::Result<AdminRouter> {
    let (reporter, health) = tonic_health::server::health_reporter();
    let broken = |error: tonic_reflection::server::Error| io::Error::other(format!("descriptors: {error}"));
    let folders = parts.local_partitions.folders().clone();
    let shared = || parts.clone();
    let examiner = Examiner::start(&parts, ready.clone(), stop.clone());
    let stop_check = StopCheck::new(shared(), examiner.clone());
    let counts = Counts::default();
    tokio::spawn(counts::follow(parts.quorum.clone(), counts.clone(), stop.clone()));
    let metrics = Arc::new(Metrics::new(&parts, counts, examiner.clone()));
    let brokers = BrokersService { parts: shared(), stop_check: stop_check.clone() };
    let doctor = DoctorService { config: parts.config.clone(), metrics: metrics.clone(), examiner: examiner.clone() };
    let tier = TierService::new(shared());
    let moves = MovesService::new(shared(), brokers.clone(), tier.clone(), examiner.clone());
    let declared = api::declared_server::DeclaredServer::new(DeclaredService(losses.clone()));
    let schemas = api::schemas_server::SchemasServer::new(SchemasService { parts: shared() });
    let logins = api::logins_server::LoginsServer::new(LoginsService { parts: shared(), protection });
    let routes = Routes::new()
        .with(logins.max_decoding_message_size(OPEN_REQUEST_BYTES_MAX))
        .with(declared.max_decoding_message_size(REQUEST_BYTES_MAX))
        .with(api::cluster_server::ClusterServer::new(ClusterService { parts: shared() }))
        .with(api::quorum_server::QuorumServer::new(QuorumService { parts: shared() }))
        .with(api::recovery_server::RecoveryServer::new(RecoveryService(recoverer)))
        .with(api::hold_server::HoldServer::new(HoldService::new(shared())))
        .with(api::upgrade_server::UpgradeServer::new(UpgradeService { parts: shared() }))
        .with(api::topics_server::TopicsServer::new(TopicsService { parts: shared(), losses: losses.clone() }))
        .with(api::configs_server::ConfigsServer::new(ConfigsService { parts: shared(), losses: losses.clone() }))
        .with(api::losses_server::LossesServer::new(LossesService(losses)))
        .with(api::quotas_server::QuotasServer::new(QuotasService { parts: shared() }))
        .with(api::doctor_server::DoctorServer::new(doctor))
        .with(api::audit_server::AuditServer::new(AuditService::new(shared())))
        .with(api::brokers_server::BrokersServer::new(brokers))
        .with(api::client_metrics_server::ClientMetricsServer::new(ClientMetricsService { parts: shared() }))
        .with(api::balance_server::BalanceServer::new(BalanceService { parts: shared() }))
        .with(api::mirrors_server::MirrorsServer::new(MirrorsService::new(shared())))
        .with(api::moves_server::MovesServer::new(moves))
        .with(api::reassignments_server::ReassignmentsServer::new(ReassignmentsService { parts: shared() }))
        .with(api::groups_server::GroupsServer::new(GroupsService { parts: shared() }))
        .with(api::records_server::RecordsServer::new(RecordsService::new(shared())))
        .with(schemas.max_decoding_message_size(highwater_registry::content::sent_bytes_max()))
        .with(api::tier_server::TierServer::new(tier))
        .with(api::traffic_server::TrafficServer::new(TrafficService::start(&parts, stop.clone())))
        .with(api::transactions_server::TransactionsServer::new(TransactionsService { parts: shared() }))
        .with(api::events_server::EventsServer::new(EventsService::new(parts.quorum.clone(), stop)))
        .with(api::users_server::UsersServer::new(AccessService { parts: shared() }))
        .with(api::acls_server::AclsServer::new(AccessService { parts: shared() }));
    let metrics: Page = Arc::new(move || {
        let metrics = metrics.clone();
        Box::pin(async move { Ok(metrics.page().await) })
    });
    let names = routes.names();
    let router = routes
        .with(health.max_decoding_message_size(OPEN_REQUEST_BYTES_MAX))
        .with(reflection(&names).build_v1().map_err(broken)?)
        .with(reflection(&names).build_v1alpha().map_err(broken)?)
        .into_router(ready.clone(), metrics);
    let canary = parts.local_partitions.canary().clone();
    let router = router.with_probes(Probes { quorum: parts.quorum.clone(), stop_check, canary });
    // A new health service says SERVING, so correct that before the first call reaches it.
    reporter.set_service_status("", ServingStatus::NotServing).await;
    tokio::spawn(follow_readiness(reporter, names, ready));
    let quorum = parts.quorum.clone();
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
        let socket = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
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
