//! Tells refusals of the registry's clients from ordinary errors, and reports them to `telemetry/refusals`.

use super::response::Failure;
use highwater_telemetry::refusals::cause::{Cause, Refusal};
use highwater_telemetry::refusals::report;
use hyper::{Request, header};
use std::error::Error;
use std::io;
use std::net::SocketAddr;

/// The facts about a request that the report of its refusal needs.
pub(crate) struct Caller {
    peer: SocketAddr,
    user_agent: Option<header::HeaderValue>,
    method: hyper::Method,
    uri: hyper::Uri,
    pub principal: String,
    /// A cause and a reason that the response does not tell.
    pub inner_reason: Option<(Cause, String)>,
}

impl Caller {
    pub(crate) fn of<B>(peer: SocketAddr, request: &Request<B>) -> Caller {
        let (method, uri) = (request.method().clone(), request.uri().clone());
        let user_agent = request.headers().get(header::USER_AGENT).cloned();
        Caller { peer, user_agent, method, uri, principal: String::new(), inner_reason: None }
    }

    pub(crate) fn note_failure(self, listener: &str, failure: &Failure) {
        let told = || Some((cause_of(failure)?, format!("error {}: {}", failure.code, failure.message)));
        let Some((cause, reason)) = self.inner_reason.or_else(told) else { return };
        let client_id = self.user_agent.map(|agent| String::from_utf8_lossy(agent.as_bytes()).into_owned());
        report::note(Refusal {
            client_id: client_id.unwrap_or_default(),
            principal: self.principal,
            request: format!("{} {}", self.method, self.uri.path()),
            ..Refusal::at(self.peer, listener, cause, reason)
        });
    }
}

/// Returns `None` if the failure only says that something does not exist, or if a retry will succeed.
fn cause_of(failure: &Failure) -> Option<Cause> {
    match (failure.status().as_u16(), failure.code) {
        // These have no further digits, because the route itself is unknown.
        (_, 404 | 405) => Some(Cause::Unsupported),
        (404 | 503, _) => None,
        (400, _) => Some(Cause::Malformed),
        (403, _) => Some(Cause::Denied),
        (408, _) => Some(Cause::Slow),
        _ => Some(Cause::Request),
    }
}

/// Reports a connection that has ended in an error, unless its client went away or was idle.
pub(crate) fn note_close(peer: SocketAddr, listener: &str, error: &hyper::Error) {
    let of_stream = error.source().and_then(|source| source.downcast_ref::<io::Error>());
    let (cause, advice) = match of_stream.filter(|error| error.raw_os_error().is_none()).map(io::Error::kind) {
        _ if error.is_parse_too_large() => (Cause::Request, "send a shorter path and fewer headers"),
        _ if error.is_parse() => (Cause::Malformed, "check the client's port, and whether the URL needs http or https"),
        Some(io::ErrorKind::TimedOut) => (
            Cause::Connections,
            "the port is full, or the client sent no credentials or read no response in time; does it leak connections?",
        ),
        Some(io::ErrorKind::InvalidData | io::ErrorKind::PermissionDenied) => (Cause::Tls, ""),
        _ => return,
    };
    let reason = of_stream.map_or_else(|| error.to_string(), io::Error::to_string);
    report::note(Refusal { advice, ..Refusal::at(peer, listener, cause, reason) });
}
