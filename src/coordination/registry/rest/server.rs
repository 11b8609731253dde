//! Accepts connections, and takes each request through its login, its route and the audit log.

use super::audit::{self, Audited};
use super::call::Call;
use super::login::Entrance;
use super::refusals::{self, Caller};
use super::response::{self, Failure, Reply};
use super::route;
use crate::access::Access;
use crate::content::{SENT_BYTES_MIN, sent_bytes_max};
use crate::{Registry, counts};
use axum::Router;
use bytes::Bytes;
use futures::StreamExt;
use highwater_budget::descriptors::DescriptorShares;
use highwater_budget::{LeasedBytes, Portion, PortionLease, Share, pool};
use highwater_config::node::{ListenerConfig, NodeConfig};
use highwater_config::schemas::CONNECTIONS_MAX;
use highwater_platform::network;
use highwater_platform::stop::stopped;
use highwater_platform::tls::connections::{ConnectionInfo, ConnectionLimits, Connections};
use highwater_platform::tls::grpc;
use highwater_security::acl::authorizer::Authorizer;
use highwater_security::acl::denials;
use highwater_security::acl::resource::Resource;
use highwater_security::acl::settings::AclSettings;
use highwater_security::audit::log::AuditLog;
use highwater_security::doorman::Doorman;
use highwater_security::sasl::logins::Logins;
use highwater_security::tls::node::NodeTls;
use highwater_telemetry::limits;
use highwater_telemetry::refusals::cause::{Cause, Refusal};
use highwater_telemetry::refusals::report;
use http_body_util::{BodyExt, Limited};
use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper::{Method, Request, StatusCode, header};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;

/// A connection is closed if the head of its next request takes longer.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// The request line and the headers, which are read before the caller is known.
const HEAD_BYTES_MAX: usize = 32 << 10;
/// The most bytes that are read of a body that is too large.
const DISCARDED_BYTES_MAX: usize = 64 << 20;
/// A request's schema is in memory this many times, before it is parsed.
const BODY_COPIES: usize = 4;
/// The memory of a connection. It covers a body or a response of up to [`SMALL_BYTES_MAX`].
const CONNECTION_BYTES: usize = 48 << 10;
const SMALL_BYTES_MAX: usize = 8 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(20);

/// The parts of the node that the listener uses.
pub struct ListenerParts {
    pub config: Arc<NodeConfig>,
    pub registry: Registry,
    pub tls: Arc<NodeTls>,
    pub logins: Arc<Logins>,
    pub audit: Option<AuditLog>,
}

struct Server {
    router: Router,
    registry: Registry,
    entrance: Entrance,
    authorizer: Option<Authorizer>,
    audit: Option<AuditLog>,
    bodies: Portion,
    responses: Portion,
}

/// Binds the port, and serves on it until `stop` turns true.
pub async fn serve(
    parts: ListenerParts,
    listener: ListenerConfig,
    mut stop: watch::Receiver<bool>,
) -> io::Result<(SocketAddr, JoinHandle<()>)> {
    let ListenerParts { config, registry, tls, logins, audit } = parts;
    let socket = network::listen(&listener.bind).await?;
    let (address, configured) = (socket.local_addr()?, config.kafka.explicit(CONNECTIONS_MAX));
    // The other descriptors are for handshakes.
    let affordable = (pool(Share::Connections).capacity() / 4 / CONNECTION_BYTES)
        .min(DescriptorShares::of_node().schema_clients / 3 * 2);
    let open_max = configured.unwrap_or(affordable.min(config.kafka.get(CONNECTIONS_MAX)));
    let acceptor = tls.schema_acceptor(&listener.name).with_report(report::of_handshakes(&listener.name));
    let mut incoming = grpc::incoming(socket, acceptor.with_handshakes_max(affordable / 2))?;
    let head_token_bytes = logins.bearer_request_bytes_max;
    let needs_credentials = listener.protocol.has_sasl();
    let connections = Connections::new(ConnectionLimits { open_max, needs_credentials, refuses: configured.is_some() });
    let server = Arc::new(Server {
        router: route::router(),
        registry,
        authorizer: AclSettings::of(&config).map(Authorizer::new),
        entrance: Entrance { doorman: Doorman::new(logins, &listener.name), config, listener, tls },
        audit,
        bodies: Portion::of(Share::Requests, 3),
        responses: Portion::of(Share::Responses, 4),
    });
    let task = tokio::spawn(async move {
        // Dropping this set closes the connections.
        let mut open = JoinSet::new();
        loop {
            let stream = tokio::select! {
                () = stopped(&mut stop) => return,
                Some(_) = open.join_next() => continue,
                Some(Ok(stream)) = incoming.next() => stream,
            };
            let peer = stream.peer();
            let Ok(stream) = connections.admit(peer.clone(), stream) else {
                limits::SCHEMA_CONNECTIONS
                    .note_refusal(format!("the schema listener has refused a connection from {}", peer.address));
                let reason = format_args!("the listener has highwater.schemas.connections.max already ({open_max})");
                report::note(Refusal::at(peer.address, &server.entrance.listener.name, Cause::Connections, reason));
                continue;
            };
            limits::SCHEMA_CONNECTIONS.note_usage(connections.open(), open_max);
            let stream = stream.holding(pool(Share::Connections).charge(CONNECTION_BYTES));
            let (server, connection, listener) = (server.clone(), stream.info(), server.entrance.listener.name.clone());
            let service =
                hyper::service::service_fn(move |request| server.clone().respond(connection.for_call(), request));
            let mut http = http1::Builder::new();
            http.timer(TokioTimer::new())
                .header_read_timeout(IDLE_TIMEOUT)
                .max_buf_size(HEAD_BYTES_MAX.max(2 * head_token_bytes))
                .auto_date_header(false);
            let serving = http.serve_connection(TokioIo::new(stream), service);
            open.spawn(
                async move { serving.await.map_err(|error| refusals::note_close(peer.address, &listener, &error)) },
            );
        }
    });
    Ok((address, task))
}

impl Server {
    async fn respond(
        self: Arc<Self>,
        connection: ConnectionInfo,
        request: Request<Incoming>,
    ) -> Result<hyper::Response<http_body_util::Full<Bytes>>, Infallible> {
        let accepted = request.headers().get(header::ACCEPT).and_then(|value| value.to_str().ok());
        let accepts_own_type =
            accepted.is_none_or(|types| types.contains("schemaregistry") || !types.contains("application/json"));
        let mut caller = Caller::of(connection.peer.address, &request);
        let reply = self.clone().reply(&connection, request, &mut caller).await;
        if let Err(failure) = &reply {
            caller.note_failure(&self.entrance.listener.name, failure);
        }
        let reply = reply.map(|mut body| {
            body.shrink_to_fit();
            let held =
                (body.len() > SMALL_BYTES_MAX).then(|| self.responses.hold_for_peer(body.len(), connection.closer()));
            Bytes::from_owner(LeasedBytes(body, held))
        });
        let response = response::of(reply, accepts_own_type);
        let class = [200, 400, 500].iter().rposition(|first| response.status().as_u16() >= *first);
        counts::REQUESTS[class.unwrap_or(0)].fetch_add(1, Ordering::Relaxed);
        Ok(response)
    }

    async fn reply(
        self: Arc<Self>,
        connection: &ConnectionInfo,
        request: Request<Incoming>,
        caller: &mut Caller,
    ) -> Reply {
        let ((head, body), image, from) = (request.into_parts(), self.registry.view().image, connection.peer.address);
        // Any web site can make a browser post to an open port. Browsers name the site in `Origin`.
        if head.method != Method::GET && head.headers.contains_key(header::ORIGIN) {
            return Err(Failure::new(403, "The registry takes no changes from web pages."));
        }
        let authorization = head.headers.get(header::AUTHORIZATION).map(|value| value.as_bytes());
        let identity = match self.entrance.identify(&image, &connection.peer, authorization).await {
            Ok(identity) => identity,
            Err(refused) => {
                let listener = &self.entrance.listener.name;
                self.audit.iter().for_each(|log| audit::failed_login(log, from, listener, &refused.reason));
                caller.inner_reason = Some((Cause::Login, refused.reason));
                if authorization.is_some() {
                    self.entrance.doorman.delay_refusal().await;
                }
                return Err(refused.failure);
            }
        };
        caller.principal = identity.principal.to_string();
        connection.confirm();
        let (endpoint, path) = route::find(&self.router, &head.method, head.uri.path()).await?;
        let (body, lease) = self.read_body(body).await?;
        let permissions = self
            .authorizer
            .as_ref()
            .and_then(|acls| acls.permissions(&self.registry.view().image.access, &identity, from.ip()));
        let query = url::form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()).into_owned().collect();
        let access = permissions.map_or_else(Access::default, |own| {
            Access::limited(move |operation, kind, name| own.allows(operation, Resource::of(kind, name)))
        });
        let call = Arc::new(Call { access, path, query, body });

        let change = endpoint.change;
        let handling = async move {
            let _lease = lease;
            let handled = (endpoint.run)(self.registry.clone(), call).await;
            let (reply, made) = handled.map_or_else(|failure| (Err(failure), None), |(body, made)| (Ok(body), made));
            if reply.as_ref().is_err_and(|failure| failure.status() == StatusCode::FORBIDDEN) {
                denials::count_one();
            }
            let target = head.uri.path_and_query().map_or("", |target| target.as_str());
            self.audit
                .iter()
                .for_each(|log| Audited { identity: &identity, from, change, target }.write(log, &reply, made.clone()));
            let is_large = reply.as_ref().is_ok_and(|body| body.len() > SMALL_BYTES_MAX);
            if is_large && made.is_none() && self.responses.is_full_beside(0) {
                let shortage = pool(Share::Responses).refuse();
                let (principal, request) =
                    (identity.principal.to_string(), format!("{} {}", head.method, head.uri.path()));
                report::note(Refusal {
                    principal,
                    request,
                    ..Refusal::at(from, &self.entrance.listener.name, Cause::Memory, shortage)
                });
                return Err(Failure::new(503, shortage.to_string()));
            }
            reply
        };
        // A change runs to its end in a task, so that a caller cannot avoid the audit log by hanging up.
        match change.is_some() {
            true => tokio::spawn(handling).await.unwrap_or_else(|_| Err(Failure::new(503, "This node is stopping."))),
            false => handling.await,
        }
    }

    /// Also returns the body's share of the memory for all bodies.
    async fn read_body(&self, mut body: Incoming) -> Result<(Bytes, Option<PortionLease>), Failure> {
        if body.is_end_stream() {
            return Ok((Bytes::new(), None));
        }
        let bytes_max = sent_bytes_max();
        let too_large = || {
            let advice = "Send the schema without its indentation and comments, or split it.";
            Failure::new(42_209, format!("The request has more than {bytes_max} bytes. {advice}"))
        };
        let stated =
            body.size_hint().exact().map_or(Ok(bytes_max), usize::try_from).ok().filter(|bytes| *bytes <= bytes_max);
        let reading = async {
            let Some(bytes) = stated else {
                // A client that is still sending would see a broken connection in place of the error.
                let mut rest = Limited::new(body, DISCARDED_BYTES_MAX);
                while let Some(Ok(_)) = rest.frame().await {}
                return Err(too_large());
            };
            let (mut whole, mut lease) = (Vec::new(), None);
            while let Some(frame) = body.frame().await {
                let frame = frame.map_err(|_| Failure::new(400, "The body of the request is cut off."))?;
                let data = frame.into_data().unwrap_or_default();
                if whole.len() + data.len() > bytes {
                    return Err(too_large());
                }
                // Small requests never wait behind large ones, and a client that sends nothing holds nothing.
                if whole.len() + data.len() > SMALL_BYTES_MAX && lease.is_none() {
                    lease = Some(self.bodies.lease((bytes * BODY_COPIES).min(SENT_BYTES_MIN)).await);
                }
                // A body that outgrows its lease cannot wait for more, because others may be waiting for this lease.
                if let Some(lease) = lease.as_mut().filter(|_| whole.len() > SENT_BYTES_MIN) {
                    lease.resize(whole.len() * BODY_COPIES);
                    if self.bodies.is_full_beside(whole.len() * BODY_COPIES) {
                        return Err(Failure::new(503, pool(Share::Requests).refuse().to_string()));
                    }
                }
                whole.extend_from_slice(&data);
            }
            lease.iter_mut().for_each(|lease| lease.resize(whole.len() * BODY_COPIES));
            Ok((Bytes::from(whole), lease))
        };
        timeout(BODY_TIMEOUT, reading)
            .await
            .unwrap_or_else(|_| Err(Failure::new(408, "The body did not arrive in time.")))
    }
}
