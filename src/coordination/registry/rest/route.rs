//! The table of routes.
//!
//! A schema that is found never changes, so its read asks no other node. Lists, settings and latest versions do change,
//! so their reads catch up with the controller first.

use super::call::{Call, PathParams};
use super::response::{Changed, Failure, Reply, body};
use super::schemas::{self, SchemaPart};
use super::settings::{self, Setting};
use super::subjects::{self, VersionPart};
use crate::Registry;
use crate::error::Outcome;
use crate::names::context_named;
use crate::view::View;
use axum::body::Body;
use axum::extract::RawPathParams;
use axum::handler::Handler;
use axum::response::Response;
use axum::routing::{delete, get, post};
use axum::{Extension, Router};
use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use hyper::{Method, Request, StatusCode};
use percent_encoding::percent_decode_str;
use serde_json::json;
use std::future::ready;
use std::sync::Arc;
use tower::ServiceExt;

pub(crate) fn router() -> Router {
    let fixed = |text: &'static str| read(move |_, _| ready(Ok(text.into())));
    let schema = |part| get(read(move |registry, call| schemas::get(registry, call, part)));
    let version = |part| get(read(move |registry, call| subjects::get(registry, call, part)));
    let setting = |setting, set_name, delete_name| {
        get(refreshed(move |view, call| settings::get(view, call, setting)))
            .put(change(set_name, move |registry, call| settings::change(registry, call, setting, Method::PUT)))
            .delete(change(delete_name, move |registry, call| {
                settings::change(registry, call, setting, Method::DELETE)
            }))
    };
    let config = setting(Setting::Config, "Registry/SetConfig", "Registry/DeleteConfig");
    let mode = setting(Setting::Mode, "Registry/SetMode", "Registry/DeleteMode");
    let registration = change("Registry/Register", subjects::register);
    let deletion = change("Registry/Delete", subjects::delete);
    let release = json!({ "version": env!("CARGO_PKG_VERSION"), "commitId": "highwater" });
    Router::new()
        .route("/", get(fixed("{}")).post(fixed("{}")))
        .route("/subjects", get(refreshed(subjects::list)))
        .route("/subjects/{subject}", post(read(subjects::lookup)).delete(deletion.clone()))
        .route("/subjects/{subject}/metadata", get(refreshed(subjects::with_metadata)))
        .route("/subjects/{subject}/versions", get(refreshed(subjects::versions)).post(registration))
        .route("/subjects/{subject}/versions/{version}", version(VersionPart::Whole).delete(deletion))
        .route("/subjects/{subject}/versions/{version}/schema", version(VersionPart::Text))
        .route("/subjects/{subject}/versions/{version}/referencedby", version(VersionPart::Referrers))
        .route("/compatibility/subjects/{subject}/versions", post(read(subjects::test)))
        .route("/compatibility/subjects/{subject}/versions/{version}", post(read(subjects::test)))
        .route("/schemas", get(refreshed(schemas::list)))
        .route("/schemas/types", get(fixed(r#"["JSON","PROTOBUF","AVRO"]"#)))
        .route("/schemas/ids/{id}", schema(SchemaPart::Whole))
        .route("/schemas/ids/{id}/schema", schema(SchemaPart::Text))
        .route("/schemas/ids/{id}/subjects", schema(SchemaPart::Subjects))
        .route("/schemas/ids/{id}/versions", schema(SchemaPart::Versions))
        .route("/schemas/guids/{guid}", schema(SchemaPart::Whole))
        .route("/schemas/guids/{guid}/ids", schema(SchemaPart::Ids))
        .route("/config", config.clone())
        .route("/config/{subject}", config)
        .route("/mode", mode.clone())
        .route("/mode/{subject}", mode)
        .route("/contexts", get(refreshed(settings::contexts)))
        .route("/contexts/{context}", delete(change("Registry/DeleteContext", settings::delete_context)))
        // Serializers ask first whether a topic is tied to another subject than the usual one.
        .route("/associations/resources", get(fixed("[]")))
        .route("/associations/resources/{*resource}", get(fixed("[]")))
        .route("/v1/metadata/id", get(read(cluster_id)))
        .route("/v1/metadata/version", get(read(move |_, _| ready(Ok(body(&release))))))
        .route("/v1/metadata/next-id", get(refreshed(next_id)))
        .with_state(())
}

/// Returns the endpoint of a request. The server runs it, because the body and the audit log are the same for all.
///
/// Unlike in axum, empty segments do not count, and the fixed words of a route may have escapes. Any path may begin
/// with a context, as in `/contexts/.eu/subjects`.
pub(crate) async fn find(router: &Router, method: &Method, path: &str) -> Result<(Endpoint, PathParams), Failure> {
    let mut segments = Vec::new();
    for sent in path.split('/').filter(|segment| !segment.is_empty()) {
        let decoded =
            percent_decode_str(sent).decode_utf8().map_err(|_| Failure::new(400, "The path is not UTF-8."))?;
        // The router decodes all other segments, once it has split the path. A subject may hold an encoded slash.
        let is_word = decoded.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        segments.push(if is_word { decoded } else { sent.into() });
    }
    let (context, rest) = match &segments[..] {
        [first, label, rest @ ..] if first == "contexts" && (!rest.is_empty() || method != Method::DELETE) => {
            (Some(context_named(&percent_decode_str(label).decode_utf8_lossy())), rest)
        }
        all => (None, all),
    };
    let refusal = |status: StatusCode| Failure::new(status.as_u16().into(), format!("HTTP {status}"));
    let request = Request::builder().method(method).uri(format!("/{}", rest.join("/"))).extension(context);
    let request = request.body(Body::empty()).map_err(|_| refusal(StatusCode::NOT_FOUND))?;
    let Ok(mut routed) = router.clone().oneshot(request).await;
    routed.extensions_mut().remove().unwrap_or_else(|| Err(refusal(routed.status())))
}

/// The function behind one method of one route.
#[derive(Clone)]
pub(crate) struct Endpoint {
    /// The name for the audit log, if the function changes something.
    pub change: Option<&'static str>,
    pub run: Arc<EndpointFunction>,
}

type EndpointFunction = dyn Fn(Registry, Arc<Call>) -> BoxFuture<'static, Changed> + Send + Sync;

/// Hands the endpoint back to [`find`].
impl Handler<(), ()> for Endpoint {
    type Future = BoxFuture<'static, Response>;

    fn call(self, request: Request<Body>, (): ()) -> Self::Future {
        let hand_back = move |Extension(context): Extension<Option<String>>, params: RawPathParams| {
            ready(Extension(PathParams::parse(context, &params).map(|path| (self, path))))
        };
        Handler::call(hand_back, request, ())
    }
}

fn change<F>(name: &'static str, run: impl Fn(Registry, Arc<Call>) -> F + Send + Sync + 'static) -> Endpoint
where
    F: Future<Output = Changed> + Send + 'static,
{
    Endpoint { change: Some(name), run: Arc::new(move |registry, call| run(registry, call).boxed()) }
}

fn read<F>(run: impl Fn(Registry, Arc<Call>) -> F + Send + Sync + 'static) -> Endpoint
where
    F: Future<Output = Reply> + Send + 'static,
{
    let run = Arc::new(move |registry, call| run(registry, call).map_ok(|body| (body, None)).boxed());
    Endpoint { change: None, run }
}

/// Returns a read that catches up with the controller first.
fn refreshed(run: impl Fn(&View, &Call) -> Outcome<Vec<u8>> + Copy + Send + Sync + 'static) -> Endpoint {
    read(move |registry, call| async move {
        registry.refresh().await;
        Ok(registry.read(move |view| run(view, &call)).await?)
    })
}

async fn cluster_id(registry: Registry, _: Arc<Call>) -> Reply {
    let id = registry.view().image.cluster_id.to_string();
    let clusters = json!({ "kafka-cluster": id, "schema-registry-cluster": "schema-registry" });
    Ok(body(json!({ "scope": { "path": [], "clusters": clusters } })))
}

/// Returns an id above all that were given out. A cluster that copies this one begins far above it.
fn next_id(view: &View, _: &Call) -> Outcome<Vec<u8>> {
    Ok(body(json!({ "nextId": view.image.schemas.id_above_all() })))
}
