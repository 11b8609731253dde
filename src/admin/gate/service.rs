//! Checks and audits each request, and passes the allowed ones to the router.

use super::body::peek_message;
use super::callers::{Caller, Credential};
use super::console_call::ConsoleCall;
use super::methods::{self, Effect, Method};
use super::protection::Protection;
use crate::declared::service::REQUEST_BYTES_MAX;
use crate::router::{self, AdminRouter};
use highwater_admin_api::role::{CallerRole, Role};
use highwater_admin_context::audit_notes::{NotedLosses, RefusedItems, StreamResult};
use highwater_platform::tls::connections::ConnectionInfo;
use highwater_security::audit::entry::{Class, Entry};
use serde_json::json;
use std::convert::Infallible;
use std::sync::Arc;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, Response, header};

/// The largest request that is read only to name the object of a refused call.
const REFUSED_BYTES_MAX: usize = 2_048;
/// The message of a failure is a header, and tonic drops a response whose headers exceed 16 KiB.
const ENCODED_MESSAGE_BYTES_MAX: usize = 15 << 10;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Gate {
    pub protection: Protection,
    pub router: AdminRouter,
}

/// Checks the caller's role again. A streaming call uses this extension of its request to end when its token is revoked.
#[derive(Clone)]
pub(crate) struct Recheck(pub Arc<dyn Fn() -> Result<(), Status> + Send + Sync>);

/// Adds the losses to the audit line when it is dropped, so also if the caller leaves before the result.
struct LossesOfCall<'a>(NotedLosses, Option<&'a mut Entry>);

impl Drop for LossesOfCall<'_> {
    fn drop(&mut self) {
        if let Some(entry) = &mut self.1 {
            entry.set_losses(self.0.replace(Vec::new()).iter());
        }
    }
}

impl Gate {
    pub(crate) async fn serve(mut self, mut request: Request<Body>) -> Result<Response<Body>, Infallible> {
        let Some(connection) = request.extensions().get::<ConnectionInfo>().cloned() else {
            return Ok(router::refusal(&request, Status::internal("the request has no connection")));
        };
        let Protection { callers, audit } = self.protection;
        let authorization = request.headers_mut().remove(header::AUTHORIZATION);
        let console = request.extensions().get::<ConsoleCall>().copied();
        let anonymous_max = console.map_or(Role::Admin, |console| console.anonymous_role_max);
        let caller = callers.identify_at_most(&connection.peer, authorization.as_ref(), anonymous_max);
        // Anonymous viewers stay pending, or one of them could take all connections.
        if caller.role.is_some_and(|role| role > Role::Viewer || caller.credential != Credential::None) {
            connection.confirm();
        }
        let Some(mut method) = methods::of(request.uri().path()) else { return self.router.call(request).await };
        if method.effect == Effect::Read && console.is_some_and(|console| console.is_refresh) {
            method.effect = Effect::Routine;
        }
        let method = method.for_credential(request.uri().path(), caller.credential);
        let mut verdict = refuse_web_pages(&request).and_then(|()| caller.require(method.role));
        let needs_records = methods::needs_records(request.uri().path());
        if needs_records {
            verdict = verdict.and_then(|()| caller.require_records());
        }

        let mut call = audit.zip(class(&caller, method, verdict.is_ok())).map(|(audit, class)| {
            let name = methods::short_name(request.uri().path());
            let mut entry = Entry::new(class, &caller.name, connection.peer.address, name);
            entry.is_polled = needs_records && class == Class::Read;
            entry.credential = json!(caller.credential);
            entry.role = caller.role.map(|role| role.name());
            if let Err(status) = &verdict {
                set_result(&mut entry, status);
            }
            audit.begin(entry)
        });
        // Nothing is read from a caller without a role.
        if let (Some(call), Some(object), Some(_)) = (&mut call, method.object, caller.role) {
            let bytes_max = if verdict.is_ok() { wider_limit(request.uri().path()) } else { Some(REFUSED_BYTES_MAX) };
            match peek_message(request.body_mut(), bytes_max).await {
                Ok(message) => call.entry.set_object(object(&message)),
                Err(status) => verdict = verdict.and(Err(status)),
            }
        }

        let (response, status) = match verdict {
            Ok(()) => {
                let recheck = move || callers.identify(&connection.peer, authorization.as_ref()).require(method.role);
                request.extensions_mut().insert(Recheck(Arc::new(recheck)));
                request.extensions_mut().insert(CallerRole(caller.role));
                let losses = LossesOfCall(NotedLosses::default(), call.as_mut().map(|call| &mut call.entry));
                request.extensions_mut().insert(losses.0.clone());
                let mut response = self.router.call(request).await?;
                shorten_message(&mut response);
                let status = status_of(&response);
                (response, status)
            }
            Err(status) => (router::refusal(&request, status.clone()), status),
        };
        let Some(mut call) = call else { return Ok(response) };
        if let Some(result) = response.extensions().get::<StreamResult>().cloned() {
            tokio::spawn(async move {
                if let Some(status) = result.wait().await {
                    set_result(&mut call.entry, &status);
                }
                drop(call);
            });
        } else {
            set_result(&mut call.entry, &status);
            call.entry.refused_items = response.extensions().get::<RefusedItems>().map(|refused| refused.0);
        }
        Ok(response)
    }
}

/// Returns the limit of a service that takes larger requests than gRPC usually does, because they carry schemas.
fn wider_limit(path: &str) -> Option<usize> {
    match methods::short_name(path).split_once('/')?.0 {
        "Declared" => Some(REQUEST_BYTES_MAX),
        "Schemas" => Some(highwater_registry::content::sent_bytes_max()),
        _ => None,
    }
}

/// Any web site can make a browser post a gRPC message to an open port. Browsers name the site in `Origin`.
fn refuse_web_pages(request: &Request<Body>) -> Result<(), Status> {
    match request.method() != "GET" && request.headers().contains_key(header::ORIGIN) {
        true => Err(Status::permission_denied("the admin API takes no calls from web pages; use the console")),
        false => Ok(()),
    }
}

fn set_result(entry: &mut Entry, status: &Status) {
    entry.set_result(&format!("{:?}", status.code()), status.message());
}

/// Returns the class of a call's audit line; `None` if it gets none.
fn class(caller: &Caller, method: Method, is_allowed: bool) -> Option<Class> {
    match method.effect {
        _ if caller.role.is_none() => Some(Class::Unauthenticated),
        _ if !is_allowed => Some(Class::Denied),
        Effect::Change => Some(Class::Change),
        // The node that forwards a read has audited it.
        Effect::Read if caller.credential != Credential::Node => Some(Class::Read),
        Effect::Read | Effect::Routine => None,
    }
}

/// Cuts the middle out of a failure's long message, which may quote long names. Its end says what to do.
fn shorten_message(response: &mut Response<Body>) {
    if response.headers().get(Status::GRPC_MESSAGE).is_some_and(|text| text.len() > ENCODED_MESSAGE_BYTES_MAX) {
        let status = status_of(response);
        // The encoding may triple the bytes.
        let (text, kept) = (status.message(), ENCODED_MESSAGE_BYTES_MAX / 8);
        let (start, end) = (text.floor_char_boundary(kept), text.ceil_char_boundary(text.len().saturating_sub(kept)));
        _ = Status::new(status.code(), format!("{}…{}", &text[..start], &text[end..]))
            .add_header(response.headers_mut());
    }
}

/// Returns the result of a call. A failed call has its status in the headers, and a successful one in the trailers.
fn status_of(response: &Response<Body>) -> Status {
    match Status::from_header_map(response.headers()) {
        Some(status) => status,
        None if response.status().is_success() => Status::ok(""),
        None => Status::not_found(response.status().to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_of_a_cancelled_call_has_its_losses() {
        let mut entry = Entry::new(Class::Change, "ops", ([127, 0, 0, 1], 1).into(), "Topics/Delete");
        let noted = NotedLosses::default();
        let call = LossesOfCall(noted.clone(), Some(&mut entry));
        noted.replace(vec!["50 jobs".into()]);
        drop(call);
        let line = json!(entry);
        assert_eq!((&line["result"], &line["losses"]), (&json!("Cancelled"), &json!(["50 jobs"])));
    }
}
