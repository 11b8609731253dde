//! Routes a request on the admin port by its path.

use super::probes::{Probe, Probes};
use crate::doctor::examiner::Examiner;
use highwater_proto::admin::{STALE_HEADER, Verdict};
use highwater_telemetry::health::HealthState;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::watch;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response, StatusCode, header};
use tonic::codegen::{BoxFuture, Service};
use tonic::server::NamedService;
use tonic::{Code, Status};

const PLAIN: &str = "text/plain; charset=utf-8";
/// The content type of Prometheus's text format.
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";

type Route = Arc<dyn Fn(Request<Body>) -> BoxFuture<Response<Body>, Infallible> + Send + Sync>;

/// Returns the present text of a page; `None` if the node is stopping.
pub(crate) type Page = Arc<dyn Fn() -> BoxFuture<Option<String>, Infallible> + Send + Sync>;

/// The router of the admin port. Cheap to clone; each connection has its own.
#[derive(Clone)]
pub(crate) struct AdminRouter {
    routes: Arc<[(&'static str, Route)]>,
    ready: watch::Receiver<HealthState>,
    probes: Option<Arc<Probes>>,
    metrics: Page,
    examiner: Option<Arc<Examiner>>,
    disk_troubles: Arc<dyn Fn() -> String + Send + Sync>,
    stale_ms: Arc<dyn Fn() -> Option<u64> + Send + Sync>,
}

impl AdminRouter {
    /// Returns the router of a node whose services do not exist yet. It answers only `/healthz` and `/readyz`.
    pub(crate) fn starting(ready: watch::Receiver<HealthState>) -> AdminRouter {
        Routes::new().into_router(ready, Arc::new(|| Box::pin(async { Ok(None) })))
    }

    /// Sets the source of the metadata's age while the node has no quorum. Responses of the admin API then carry it.
    pub(crate) fn with_stale_ms(self, age: impl Fn() -> Option<u64> + Send + Sync + 'static) -> AdminRouter {
        AdminRouter { stale_ms: Arc::new(age), ..self }
    }

    pub(crate) fn is_stale(&self) -> bool {
        (self.stale_ms)().is_some()
    }

    /// After a pause of the process, a probe can come before the node has updated its state.
    fn health(&self) -> HealthState {
        let state = self.ready.borrow().clone();
        if state.is_ready() && self.is_stale() {
            HealthState::Starting("this node has no quorum".into())
        } else {
            state
        }
    }

    /// Sets the checks behind the pages below `/readyz/`, which fail until then.
    pub(crate) fn with_probes(self, probes: Probes) -> AdminRouter {
        AdminRouter { probes: Some(Arc::new(probes)), ..self }
    }

    /// Sets the source of the lines about full and failed disks. Such disks fail only `/healthz/disks`, because a node
    /// that is restarted or taken out of service for them would serve even less.
    pub(crate) fn with_disk_troubles(self, lines: impl Fn() -> String + Send + Sync + 'static) -> AdminRouter {
        AdminRouter { disk_troubles: Arc::new(lines), ..self }
    }

    /// Sets the source of the verdict on `/healthz/cluster`, which is unknown until then.
    pub(crate) fn with_examiner(self, examiner: Arc<Examiner>) -> AdminRouter {
        AdminRouter { examiner: Some(examiner), ..self }
    }
}

/// Collects the services behind an [`AdminRouter`].
pub(crate) struct Routes(Vec<(&'static str, Route)>);

impl Routes {
    pub(crate) fn new() -> Routes {
        Routes(Vec::new())
    }

    pub(crate) fn with<S>(mut self, service: S) -> Routes
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
            + NamedService
            + Clone
            + Send
            + Sync
            + 'static,
        S::Future: Send + 'static,
    {
        // Generated services are always ready, so a clone may be called at once.
        self.0.push((S::NAME, Arc::new(move |request| Box::pin(service.clone().call(request)))));
        self
    }

    /// Returns the names of the services so far.
    pub(crate) fn names(&self) -> Vec<&'static str> {
        self.0.iter().map(|(name, _)| *name).collect()
    }

    pub(crate) fn into_router(self, ready: watch::Receiver<HealthState>, metrics: Page) -> AdminRouter {
        AdminRouter {
            routes: self.0.into(),
            ready,
            probes: None,
            metrics,
            disk_troubles: Arc::new(String::new),
            examiner: None,
            stale_ms: Arc::new(|| None),
        }
    }
}

impl Service<Request<Body>> for AdminRouter {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let path = request.uri().path();
        let service = path.strip_prefix('/').and_then(|path| path.split_once('/')).map(|(service, _)| service);
        if let Some((_, route)) = self.routes.iter().find(|(name, _)| Some(*name) == service) {
            let stale_ms = path.starts_with("/highwater.").then(|| (self.stale_ms)()).flatten();
            let responding = route(request);
            return Box::pin(async move {
                let Ok(mut response) = responding.await;
                if let Some(age_ms) = stale_ms {
                    response.headers_mut().insert(STALE_HEADER, age_ms.into());
                }
                Ok(response)
            });
        }
        if let Some(probe) = Probe::at(path) {
            let (probes, health) = (self.probes.clone(), self.health());
            return Box::pin(async move {
                let outcome = match probes {
                    Some(probes) => probes.check(probe, &health).await,
                    None => Err(health.to_string()),
                };
                Ok(match outcome {
                    Ok(text) => page(StatusCode::OK, PLAIN, text + "\n"),
                    Err(text) => page(StatusCode::SERVICE_UNAVAILABLE, PLAIN, text + "\n"),
                })
            });
        }
        let is_starting = self.routes.is_empty();
        let answer = match path {
            "/metrics" | "/healthz/disks" if is_starting => {
                page(StatusCode::SERVICE_UNAVAILABLE, PLAIN, format!("{}\n", *self.ready.borrow()))
            }
            "/metrics" => {
                let told = (self.metrics)();
                return Box::pin(async move {
                    let Ok(text) = told.await;
                    Ok(match text {
                        Some(text) => page(StatusCode::OK, PROMETHEUS, text),
                        None => page(StatusCode::SERVICE_UNAVAILABLE, PLAIN, "stopping\n"),
                    })
                });
            }
            "/healthz/disks" => match (self.disk_troubles)() {
                lines if lines.is_empty() => page(StatusCode::OK, PLAIN, "ok\n"),
                lines => page(StatusCode::SERVICE_UNAVAILABLE, PLAIN, lines),
            },
            "/healthz/cluster" => return Box::pin(verdict_page(self.examiner.clone())),
            "/healthz" => page(StatusCode::OK, PLAIN, format!("ok\n{}", (self.disk_troubles)())),
            "/readyz" => match self.health() {
                HealthState::Ready => page(StatusCode::OK, PLAIN, "ready\n"),
                other => page(StatusCode::SERVICE_UNAVAILABLE, PLAIN, format!("{other}\n")),
            },
            _ if is_starting && is_grpc(&request) => Status::unavailable(self.ready.borrow().to_string()).into_http(),
            _ if is_grpc(&request) => Status::unimplemented(format!("no service answers {path}")).into_http(),
            _ => page(
                StatusCode::NOT_FOUND,
                PLAIN,
                "gRPC (see reflection), the console, /healthz, /readyz and /metrics are served here\n",
            ),
        };
        Box::pin(async move { Ok(answer) })
    }
}

/// Anybody may read this page, so it has no findings: they name topics, groups and paths.
async fn verdict_page(examiner: Option<Arc<Examiner>>) -> Result<Response<Body>, Infallible> {
    let verdict = match examiner {
        Some(examiner) => examiner.examine_promptly().await.verdict(),
        None => Verdict::Unknown,
    };
    let serves = matches!(verdict, Verdict::Healthy | Verdict::Degraded);
    Ok(page(
        if serves { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE },
        PLAIN,
        format!("{}\n", verdict.name()),
    ))
}

/// Returns the answer to a request that the gate refused, in the request's own protocol.
pub(crate) fn refusal(request: &Request<Body>, status: Status) -> Response<Body> {
    if is_grpc(request) {
        return status.into_http();
    }
    let code = match status.code() {
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    };
    let mut response = page(code, PLAIN, format!("{}\n", status.message()));
    response.headers_mut().insert(header::WWW_AUTHENTICATE, header::HeaderValue::from_static("Bearer"));
    response
}

fn is_grpc(request: &Request<Body>) -> bool {
    let content = request.headers().get(header::CONTENT_TYPE);
    content.is_some_and(|content| content.as_bytes().starts_with(b"application/grpc"))
}

fn page(status: StatusCode, content: &'static str, text: impl Into<String>) -> Response<Body> {
    let mut response = Response::new(Body::new(text.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, header::HeaderValue::from_static(content));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn ask(router: &AdminRouter, path: &str, content: &str) -> Response<Body> {
        let request = Request::builder().uri(path).header(header::CONTENT_TYPE, content).body(Body::empty()).unwrap();
        let Ok(answer) = router.clone().call(request).await;
        answer
    }

    fn routes() -> Routes {
        Routes::new().with(tonic_health::server::health_reporter().1)
    }

    fn telling(text: Option<&'static str>) -> Page {
        Arc::new(move || Box::pin(async move { Ok(text.map(ToString::to_string)) }))
    }

    #[tokio::test]
    async fn the_metrics_are_prometheus_text_or_unavailable() {
        let (_ready, receiver) = watch::channel(HealthState::Ready);
        let told = ask(&routes().into_router(receiver.clone(), telling(Some("a 1\n"))), "/metrics", "").await;
        let content = told.headers()[header::CONTENT_TYPE].to_str().unwrap().to_string();
        assert_eq!((told.status().as_u16(), content.as_str()), (200, PROMETHEUS));
        assert_eq!(ask(&routes().into_router(receiver, telling(None)), "/metrics", "").await.status(), 503);
    }

    #[tokio::test]
    async fn probes_follow_readiness_and_unknown_paths_are_refused() {
        let (ready, receiver) = watch::channel(HealthState::Starting("opening the logs".into()));
        let router = routes().into_router(receiver, telling(None));
        assert_eq!(ask(&router, "/healthz", "").await.status(), 200);
        assert_eq!(ask(&router, "/readyz", "").await.status(), 503);
        ready.send_replace(HealthState::Ready);
        assert_eq!(ask(&router, "/readyz", "").await.status(), 200);
        assert_eq!(ask(&router.clone().with_stale_ms(|| Some(6_000)), "/readyz", "").await.status(), 503);
        assert_eq!(ask(&router, "/nothing", "").await.status(), 404);
        let grpc = ask(&router, "/some.Service/Call", "application/grpc").await;
        assert_eq!((grpc.status().as_u16(), grpc.headers()["grpc-status"].as_bytes()), (200, &b"12"[..]));
    }

    #[tokio::test]
    async fn a_service_is_found_by_its_whole_name() {
        let (_ready, receiver) = watch::channel(HealthState::Ready);
        let (_reporter, health) = tonic_health::server::health_reporter();
        let router = Routes::new().with(health).into_router(receiver, telling(None));
        let served = ask(&router, "/grpc.health.v1.Health/Nope", "application/grpc").await;
        assert_eq!(served.headers()["grpc-status"].as_bytes(), b"12");
        assert_eq!(ask(&router, "/grpc.health.v1.Healthy/Check", "").await.status(), 404);
    }
}
