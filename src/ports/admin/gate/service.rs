//! Checks and audits each request, and passes the allowed ones to the router.

use super::body::{peek_message, while_allowed};
use super::caller::{Caller, Credential};
use super::console_call::ConsoleCall;
use super::field_count::check_field_count;
use super::logins::Presented;
use super::methods::{self, Effect, Method};
use super::protection::Protection;
use crate::context::audit_notes::{NotedLosses, RefusedItems, StreamResult};
use crate::declared::service::REQUEST_BYTES_MAX;
use crate::router::{self, AdminRouter};
use bytes::Bytes;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_admin_api::role::{CallerRole, Role};
use highwater_platform::tls::connections::ConnectionInfo;
use highwater_platform::tls::stream::Peer;
use highwater_security::acl::denials;
use highwater_security::audit::entry::{Class, Entry};
use serde_json::json;
use std::convert::Infallible;
use std::sync::Arc;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, Response, header};
use tonic::{Code, Status};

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

/// Decides the call again, and returns the caller's present ACLs. A streaming call uses this extension of its request
/// to end when its caller loses the permission.
#[derive(Clone)]
pub(crate) struct Recheck(pub Arc<dyn Fn() -> Result<CallerAcls, Status> + Send + Sync>);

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
        let (path, peer) = (request.uri().path().to_string(), connection.peer.clone());
        let (method, authorization) = (methods::of(&path), request.headers_mut().remove(header::AUTHORIZATION));
        let console = request.extensions_mut().remove::<ConsoleCall>();
        let anonymous_max = console.as_ref().map_or(Role::Admin, |console| console.anonymous_role_max);
        let presented = match &console {
            Some(console) => console.presented.clone(),
            None if method.is_some() => callers.authenticate(&peer, authorization).await,
            None => Presented::Header(authorization),
        };
        let caller = callers.identify(&peer, &presented, anonymous_max);
        // Anonymous viewers stay pending, or one of them could take all connections.
        if caller.is_admitted() && (caller.role > Some(Role::Viewer) || caller.credential != Credential::None) {
            connection.confirm();
        }
        let Some(mut method) = method else { return self.router.call(request).await };
        if method.effect == Effect::Read && console.is_some_and(|console| console.is_refresh) {
            method.effect = Effect::Routine;
        }
        let method = if caller.credential == Credential::Node { method.for_node(&path) } else { method };
        let mut verdict = refuse_web_pages(&request).and_then(|()| caller.judge(&path, method.role, None));

        // Nothing is read from a caller that is not admitted.
        let is_audited =
            audit.is_some() && method.object.is_some() && class(&caller, method, verdict.is_ok()).is_some();
        let is_judged = verdict.is_ok() && caller.is_judged_by_request(&path);
        let (mut message, is_allowed) = (None, verdict.is_ok());
        let mut outcome = Ok(());
        if caller.is_admitted() && (is_audited || is_judged) {
            let bytes_max = if is_allowed { wider_limit(&path) } else { Some(REFUSED_BYTES_MAX) };
            let read = peek_message(request.body_mut(), bytes_max).await;
            // Every account of the issuer gets this far, even without any ACL.
            let lacks_role = caller.role < Some(method.role);
            let check =
                |read: Bytes| if lacks_role { check_field_count(&path, &read).map(|()| read) } else { Ok(read) };
            outcome = read.and_then(check).map(|read| message = Some(read));
        }
        if is_judged && message.is_some() {
            verdict = caller.judge(&path, method.role, message.as_deref());
        }
        let is_login = caller.login.is_some();

        let mut call = audit.zip(class(&caller, method, verdict.is_ok())).map(|(audit, class)| {
            let mut entry = entry_of(&caller, class, &peer, methods::short_name(&path), &verdict);
            entry.is_polled = methods::needs_records(&path) && class == Class::Read;
            entry.set_object(method.object.zip(message.as_deref()).and_then(|(object, message)| object(message)));
            audit.begin(entry)
        });

        if let (Some(_), Err(status)) = (&caller.refusal, &verdict) {
            drop(call);
            callers.delay_refusal().await;
            return Ok(router::refusal(&request, status.clone()));
        }
        let (response, status) = match verdict.and(outcome) {
            Ok(()) => {
                let message = message.filter(|_| is_judged);
                // A restore replaces the users and ends all sessions, also that of its own caller.
                let is_watched = is_login && methods::short_name(&path) != "Tier/Restore";
                let recheck = Recheck(Arc::new(move || {
                    let caller = callers.identify(&peer, &presented, anonymous_max);
                    caller.judge(&path, method.role, message.as_deref()).map(|()| caller.acls)
                }));
                request.extensions_mut().insert(recheck.clone());
                request.extensions_mut().insert(CallerRole(caller.role));
                request.extensions_mut().insert(caller.acls.clone());
                request.extensions_mut().insert(caller);
                let losses = LossesOfCall(NotedLosses::default(), call.as_mut().map(|call| &mut call.entry));
                request.extensions_mut().insert(losses.0.clone());
                let mut response = self.router.call(request).await?;
                shorten_message(&mut response);
                let status = status_of(&response);
                if is_watched && response.extensions().get::<StreamResult>().is_some() {
                    response = response.map(|body| while_allowed(body, move || recheck.0().map(drop)));
                }
                (response, status)
            }
            Err(status) => (router::refusal(&request, status.clone()), status),
        };
        // A service denies a call too, if it finds a name that the request lacks.
        let is_denied = is_login && status.code() == Code::PermissionDenied;
        if is_denied {
            denials::count_one();
        }
        let Some(mut call) = call else { return Ok(response) };
        if is_denied {
            call.entry.class = Class::Denied;
        }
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

/// Begins the audit line of a call. The line of an allowed call gets its result later.
pub(super) fn entry_of(
    caller: &Caller,
    class: Class,
    peer: &Peer,
    method: &str,
    verdict: &Result<(), Status>,
) -> Entry {
    let mut entry = Entry::new(class, &caller.name, peer.address, method);
    entry.credential = json!(caller.credential);
    entry.role = caller.role.map(Role::name);
    if let Err(status) = verdict {
        let reason = caller.refusal.as_ref().map_or(status.message(), |refusal| &refusal.reason);
        entry.set_result(&format!("{:?}", status.code()), reason);
    }
    entry
}

fn set_result(entry: &mut Entry, status: &Status) {
    entry.set_result(&format!("{:?}", status.code()), status.message());
}

/// Returns the class of a call's audit line; `None` if it gets none.
fn class(caller: &Caller, method: Method, is_allowed: bool) -> Option<Class> {
    match method.effect {
        _ if !caller.is_admitted() => Some(Class::Unauthenticated),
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
