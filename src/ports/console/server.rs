//! The console's HTTP routes.

use super::dev_nodes::DevNodes;
use super::exchange::{read_form, refusal};
use super::fields::Fields;
use super::guard::{self, Guard};
use super::places::{PLACES_MAX, Places};
use super::templates::Templates;
use super::view::View;
use super::{actions, cookies, download, files, live, pages, sign_in};
use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Path, Query, Request, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse, Redirect, Response, Sse};
use axum::routing::{get, post};
use axum::{Extension, Router};
use futures::StreamExt;
use highwater_admin::gate::visitor::Visitor;
use highwater_admin::server::Website;
use highwater_config::console::{DEV_DIR, ENABLE};
use highwater_config::node::NodeConfig;
use highwater_platform::stop::stopped;
use highwater_platform::threads;
use std::convert::Infallible;
use std::sync::Arc;
use tokio::sync::{Semaphore, watch};
use tonic::{Code, Status};
use tower::ServiceExt;

const FORM_BYTES_MAX: usize = 4 << 20;
const SIGN_IN_BYTES_MAX: usize = 4_096;

const READ_ONLY: &str = "the console is read-only without credentials; protect the admin port with tokens, and sign in";

struct Console {
    guard: Guard,
    templates: Templates,
    dev_nodes: Option<DevNodes>,
    /// Pages that this node keeps current.
    live_pages: Places,
    downloads: Arc<Semaphore>,
    /// Pages and actions that this node works on.
    requests: Places,
    stop: watch::Receiver<bool>,
}

type Shared = State<Arc<Console>>;

/// Returns the console for the admin port; `None` if it is turned off. Live pages end when `stop` turns true.
pub fn website(config: &NodeConfig, stop: watch::Receiver<bool>) -> Option<Website> {
    let dev_dir = Some(config.kafka.text(DEV_DIR)).filter(|dir| !dir.is_empty());
    let console = Arc::new(Console {
        guard: Guard::new(config),
        templates: Templates::new(),
        dev_nodes: dev_dir.map(|dir| DevNodes::new(dir.into(), config.node_id.0)),
        live_pages: Places::default(),
        downloads: Arc::new(Semaphore::new(download::downloads_max())),
        requests: Places::default(),
        stop,
    });
    // Addresses are relative, so that the console also works below a proxy's path.
    let routes = Router::new()
        .route("/", get(Redirect::to("console/cluster")))
        .route("/console", get(Redirect::to("console/cluster")))
        .route("/console/", get(Redirect::to("cluster")))
        .route("/console/{page}", get(page))
        .route("/console/download", get(download_record))
        .route("/console/live/{page}", get(live_page))
        .route("/console/assets/{name}", get(asset))
        .route("/console/actions/sign-in", post(sign_in::submit).layer(DefaultBodyLimit::max(SIGN_IN_BYTES_MAX)))
        .route("/console/actions/sign-out", post(sign_in::sign_out))
        .route("/console/actions/{action}", post(act).layer(DefaultBodyLimit::max(FORM_BYTES_MAX)))
        .with_state(console.clone());
    let website: Website = Arc::new(move |request, visitor| {
        let (console, routes) = (console.clone(), routes.clone());
        Box::pin(async move {
            let mut response = console.serve(routes, request.map(Body::new), visitor).await;
            guard::protect_response(response.headers_mut());
            Ok(response.map(tonic::body::Body::new))
        })
    });
    config.kafka.get(ENABLE).then_some(website)
}

impl Console {
    async fn serve(&self, routes: Router, mut request: Request, mut visitor: Visitor) -> Response {
        if let Err(reason) = self.guard.check(&request) {
            return (StatusCode::FORBIDDEN, reason).into_response();
        }
        visitor = match (cookies::session(request.headers()), cookies::token(request.headers())) {
            (Some(session), _) => visitor.with_session(&session),
            (None, Some(token)) => visitor.with_token(token),
            (None, None) => visitor.authenticated().await,
        };
        if self.dev_nodes.is_some() {
            visitor = visitor.trusted_without_credentials();
        }
        // Strangers take no place, or they could lock operators out. The port bounds their connections.
        let caller = visitor.caller();
        let place = caller.is_admitted().then(|| self.requests.take(&caller));
        if matches!(place, Some(None)) {
            return refusal(&Status::resource_exhausted("the console of this node is busy; try again, or use another"));
        }
        request.extensions_mut().insert(visitor);
        let Ok(response) = routes.oneshot(request).await;
        response
    }

    fn view(&self, visitor: Visitor, page: String, fields: Fields) -> View {
        View { templates: self.templates.clone(), visitor, page, fields, is_dev: self.dev_nodes.is_some() }
    }
}

async fn page(
    State(console): Shared,
    Extension(visitor): Extension<Visitor>,
    Path(page): Path<String>,
    Query(query): Query<Fields>,
    request: Parts,
) -> Response {
    let (caller, parts) = (visitor.caller(), pages::parts(&page, &query));
    let view = console.view(visitor, page, query);
    match (view.page.as_str(), parts) {
        ("sign-on", _) => sign_in::begin(view, &request).await,
        ("callback", _) => sign_in::finish(view, &request).await,
        (page, _) if page == "sign-in" || !caller.is_admitted() => sign_in::ask(view, &request).await,
        // The state of the whole cluster needs a role.
        ("cluster", _) if caller.role.is_none() => Redirect::to("topics").into_response(),
        (_, Some(parts)) => Html(view.render_page(&parts).await).into_response(),
        (_, None) => {
            let missing = View { page: "missing".into(), ..view };
            (StatusCode::NOT_FOUND, Html(missing.render_page(&[]).await)).into_response()
        }
    }
}

async fn live_page(
    State(console): Shared,
    Extension(visitor): Extension<Visitor>,
    Path(page): Path<String>,
    Query(query): Query<Fields>,
) -> Result<Response, Response> {
    visitor.caller().require_admission().map_err(|status| refusal(&status))?;
    let parts = pages::parts(&page, &query).ok_or_else(|| StatusCode::NOT_FOUND.into_response())?;
    let place = console.live_pages.take(&visitor.caller()).ok_or_else(|| {
        refusal(&Status::resource_exhausted(format!(
            "this node serves {PLACES_MAX} live pages, and a part of them for one user; close some, or use another"
        )))
    })?;
    let mut stop = console.stop.clone();
    let events = live::events(console.view(visitor, page, query), parts).take_until(async move {
        let _place = place;
        stopped(&mut stop).await;
    });
    Ok(Sse::new(events.map(Ok::<_, Infallible>)).into_response())
}

async fn download_record(
    State(console): Shared,
    Extension(visitor): Extension<Visitor>,
    Query(query): Query<Fields>,
) -> Response {
    let view = console.view(visitor, "download".into(), query);
    download::respond(&view, console.downloads.clone()).await.unwrap_or_else(|status| refusal(&status))
}

async fn asset(Path(name): Path<String>) -> Response {
    match files::asset(&name) {
        Some((content_type, bytes)) => ([(header::CONTENT_TYPE, content_type)], bytes).into_response(),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}

async fn act(
    State(console): Shared,
    Extension(visitor): Extension<Visitor>,
    Path(action): Path<String>,
    request: Request,
) -> Response {
    perform(&console, visitor, action, request).await.unwrap_or_else(|status| refusal(&status))
}

async fn perform(console: &Console, visitor: Visitor, action: String, request: Request) -> Result<Response, Status> {
    if !visitor.caller().is_admitted() {
        visitor.permit("Console/Action", None, None)?;
    }
    let view = Arc::new(console.view(visitor, action, read_form(request).await?));
    let mut replies = Vec::new();
    if let Some(dev_nodes) = console.dev_nodes.as_ref().filter(|_| view.page == "dev") {
        dev_nodes.run(&view.visitor, &view.fields).await?;
    } else {
        let asked = view.clone();
        let call = threads::spawn_blocking(move || actions::call(&asked.page, &asked.fields)).await;
        let call = call.map_err(|_| Status::unavailable("the node is stopping"))?.map_err(Status::invalid_argument)?;
        // This preview follows the typing. The refusal of a half-typed subject must not reach the audit log.
        if view.page == "preview-schema" {
            view.visitor.check("Schemas/Register", Some(&call.request))?;
        }
        let response = call.perform(&view.visitor, false).await.response.map_err(|status| match status.code() {
            Code::Unauthenticated if !view.visitor.takes_tokens() && !view.visitor.sign_in_ways().takes_passwords => {
                Status::permission_denied(READ_ONLY)
            }
            _ => status,
        })?;
        replies.push(call.reply(Ok(response)));
    }
    Ok(Html(view.templates.render("outcome.html".into(), view.context(), replies).await).into_response())
}
