//! Signs a visitor in: with an admin token, with a password, or at the issuer.
//!
//! ```text
//! the page sign-in ─ a link ─→ sign-on ─→ the issuer ─→ callback, on any node ─→ the page that the visitor wanted
//! ```
//!
//! A sign-on uses only links and redirects, because the guard refuses forms from other sites.

use super::cookies::{self, CookieChanges};
use super::exchange::{http_status, read_form, refusal};
use super::fields::Fields;
use super::view::View;
use super::{guard, pages};
use axum::Extension;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{Html, IntoResponse, Redirect, Response};
use highwater_admin::gate::visitor::Visitor;
use highwater_security::session::SessionEnd;
use minijinja::context;
use tonic::{Code, Status};
use url::form_urlencoded;

const FIRST_PAGE: &str = "cluster";
/// The address is kept in a cookie during the sign-on.
const RETURN_BYTES_MAX: usize = 600;

/// Asks the visitor to sign in. The visitor then returns to the page of `view`.
pub(crate) async fn ask(view: View, request: &Parts) -> Response {
    let caller = view.visitor.caller();
    let wanted = request.uri.path_and_query().and_then(|all| all.as_str().strip_prefix("/console/"));
    let wanted = wanted.filter(|page| is_own_page(page)).unwrap_or(FIRST_PAGE);
    let Some(refused) = caller.refusal else {
        let code = if caller.is_admitted() { StatusCode::OK } else { StatusCode::UNAUTHORIZED };
        return show(view, code, wanted, None).await;
    };
    // A live page asks with HEAD why its stream has ended, and then loads itself again.
    let is_final = request.method == Method::GET && refused.status.code() == Code::Unauthenticated;
    let response = match sign_on_link(&view.visitor, wanted) {
        Some(link) if is_final && refused.session_end == Some(SessionEnd::Expired { was_sign_on: true }) => {
            Redirect::to(&link).into_response()
        }
        _ => show(view, http_status(&refused.status), wanted, Some(&refused.status)).await,
    };
    // Without its cookie, the browser goes to the issuer only once by itself. So a failing sign-on cannot loop.
    if is_final { CookieChanges::sign_out().add_to(response) } else { response }
}

/// Takes the form with a token, or with a user and a password.
pub(crate) async fn submit(Extension(visitor): Extension<Visitor>, request: Request) -> Response {
    let signed_in = async {
        let form = read_form(request).await?;
        if let Some(user) = form.get("user") {
            return Ok(CookieChanges::keep_session(&visitor.sign_in(user.trim(), &form.text("password")).await?));
        }
        let token = form.text("token");
        let visitor = visitor.with_token(token.trim());
        visitor.permit("Console/SignIn", None, None)?;
        let changes = CookieChanges::keep_token(token.trim()).filter(|_| visitor.has_token());
        changes.ok_or_else(|| Status::invalid_argument("this node takes no such token; see `highwater security token`"))
    };
    signed_in.await.map_or_else(|status| refusal(&status), |changes| changes.add_to(Html("").into_response()))
}

pub(crate) async fn sign_out() -> Response {
    CookieChanges::sign_out().add_to(Html("").into_response())
}

/// Sends the browser to the issuer.
pub(crate) async fn begin(view: View, request: &Parts) -> Response {
    let wanted = view.fields.optional("return").unwrap_or_else(|| FIRST_PAGE.into());
    if !is_own_page(&wanted) {
        let status = Status::invalid_argument("a sign-on returns only to the console's own pages");
        return show(view, http_status(&status), FIRST_PAGE, Some(&status)).await;
    }
    // The issuer compares this address with those of its client, so a forged host leads nowhere.
    let of_request = || {
        format!(
            "https://{}/console",
            guard::authority(&request.uri, &request.headers).map(|it| it.to_string()).unwrap_or_default()
        )
    };
    let callback = format!("{}/callback", view.visitor.sign_in_ways().console_url.unwrap_or_else(of_request));
    match view.visitor.begin_sign_on(&callback, &wanted).await {
        Ok(start) => CookieChanges::begin_sign_on(&request.headers, &start.state, &start.cookie)
            .add_to(Redirect::to(&start.issuer_url).into_response()),
        Err(status) => show(view, http_status(&status), &wanted, Some(&status)).await,
    }
}

/// Takes the browser back from the issuer.
pub(crate) async fn finish(view: View, request: &Parts) -> Response {
    let state = view.fields.text("state");
    let attempt = cookies::sign_on(&request.headers, &state);
    match view.visitor.finish_sign_on(attempt, request.uri.query().unwrap_or_default()).await {
        Ok((session, page)) => {
            CookieChanges::keep_session(&session).end_sign_on(&state).add_to(Redirect::to(&page).into_response())
        }
        // The cookie stays. After a passing failure, a reload may still succeed on another node.
        Err(status) => {
            let view = View { fields: Fields::default(), ..view };
            show(view, http_status(&status), FIRST_PAGE, Some(&status)).await
        }
    }
}

async fn show(view: View, code: StatusCode, wanted: &str, failure: Option<&Status>) -> Response {
    let view = View { page: "sign-in".into(), ..view };
    let mut context = view.context();
    let (link, failure) = (sign_on_link(&view.visitor, wanted), failure.map(Status::message));
    let takes_passwords = view.visitor.sign_in_ways().takes_passwords;
    context.insert("sign_in", context! { link, failure, takes_passwords, next => wanted });
    context.insert("parts", context! {});
    (code, Html(view.templates.render("pages/sign-in.html".into(), context, Vec::new()).await)).into_response()
}

/// The sign-on must begin at the console's public address, because the browser brings its cookie only back there.
fn sign_on_link(visitor: &Visitor, wanted: &str) -> Option<String> {
    let ways = visitor.sign_in_ways();
    let root = ways.console_url.map(|url| url + "/").unwrap_or_default();
    let wanted = String::from_iter(form_urlencoded::byte_serialize(wanted.as_bytes()));
    ways.has_issuer.then(|| format!("{root}sign-on?return={wanted}"))
}

/// Whether this is the name of a page, with or without a query. Such a relative address cannot leave the console.
fn is_own_page(address: &str) -> bool {
    let name = address.split_once('?').map_or(address, |(name, _)| name);
    pages::parts(name, &Fields::default()).is_some()
        && address.len() <= RETURN_BYTES_MAX
        && address.bytes().all(|byte| byte.is_ascii_graphic())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sign_on_returns_only_to_a_page_of_the_console() {
        for address in ["topics", "topic?topic=a%20b&x=//other.example"] {
            assert!(is_own_page(address), "{address}");
        }
        let elsewhere =
            ["//other.example", "https://other.example", "/\\other.example", "topics/../../x", "javascript:1"];
        for address in elsewhere.into_iter().chain(["", "sign-on", "callback", "topics?\r\nSet-Cookie: a=b"]) {
            assert!(!is_own_page(address), "{address}");
        }
    }
}
