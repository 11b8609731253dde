//! Lets the console call the admin API in the name of a browser. The calls pass the gate like those from the network.

use super::caller::{Caller, Credential, RefusedLogin};
use super::console_call::ConsoleCall;
use super::logins::{self, Presented};
use super::methods;
use super::service::{Gate, entry_of};
use crate::context::errors;
use crate::context::nodes::LARGE_RESPONSE_BYTES_MAX;
use crate::context::raw_codec::RawCodec;
use bytes::Bytes;
use highwater_admin_api::role::Role;
use highwater_platform::tls::connections::ConnectionInfo;
use highwater_security::audit::entry::Class;
use serde_json::Value;
use tonic::Status;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::http::{HeaderValue, Request, header};

/// The sender of an HTTP request on the admin port. Cheap to clone.
#[derive(Clone)]
pub struct Visitor {
    pub(super) gate: Gate,
    pub(super) connection: ConnectionInfo,
    pub(super) presented: Presented,
    anonymous_role_max: Role,
}

impl Visitor {
    pub(crate) fn of(gate: &Gate, request: &Request<Body>) -> Option<Visitor> {
        let connection = request.extensions().get::<ConnectionInfo>()?.clone();
        let presented = Presented::Header(request.headers().get(header::AUTHORIZATION).cloned());
        Some(Visitor { gate: gate.clone(), connection, presented, anonymous_role_max: Role::Viewer })
    }

    /// Returns the visitor with this token in place of any other.
    pub fn with_token(self, token: &str) -> Visitor {
        let header = HeaderValue::try_from(format!("Bearer {token}")).unwrap_or(HeaderValue::from_static("Bearer"));
        Visitor { presented: Presented::Header(Some(header)), ..self }
    }

    /// Returns the visitor with the session of this cookie in place of any other credentials.
    pub fn with_session(self, cookie: &str) -> Visitor {
        let logins = self.gate.protection.logins();
        let presented = logins.map_or_else(|| RefusedLogin::of(logins::off()).into(), |all| all.open_session(cookie));
        Visitor { presented, ..self }
    }

    /// Checks a password or a token of the issuer in the header `Authorization`, as a proxy may send one.
    pub async fn authenticated(mut self) -> Visitor {
        if let Presented::Header(header) = self.presented {
            self.presented = self.gate.protection.callers.authenticate(&self.connection.peer, header).await;
        }
        if matches!(self.presented, Presented::Refused(_)) && self.permit("Console/SignIn", None, None).is_err() {
            self.gate.protection.callers.delay_refusal().await;
        }
        self
    }

    /// Lets a visitor without credentials have the whole role that the port gives it. Otherwise it is a viewer at most.
    pub fn trusted_without_credentials(self) -> Visitor {
        Visitor { anonymous_role_max: Role::Admin, ..self }
    }

    /// Returns the visitor's name and role now. A revoked token has no role.
    pub fn caller(&self) -> Caller {
        self.gate.protection.callers.identify(&self.connection.peer, &self.presented, self.anonymous_role_max)
    }

    /// Tells whether the gate would allow a method such as `Topics/List`, without a line in the audit log. Without the
    /// encoded `request`, it tells whether the method might be allowed for some object.
    pub fn check(&self, method: &str, request: Option<&[u8]>) -> Result<(), Status> {
        let path = methods::path(method);
        methods::of(&path).map_or(Ok(()), |method| self.caller().judge(&path, method.role, request))
    }

    /// Calls a method such as `Topics/List` with an encoded request, and returns the encoded response. Of a stream it
    /// returns the last message.
    pub async fn call(&self, method: &str, message: Bytes, is_refresh: bool) -> Result<Bytes, Status> {
        let path =
            PathAndQuery::try_from(methods::path(method)).map_err(|error| Status::internal(error.to_string()))?;
        let gate = tower::service_fn(|mut request: Request<Body>| {
            request.extensions_mut().insert(self.connection.clone());
            let (presented, anonymous_role_max) = (self.presented.clone(), self.anonymous_role_max);
            request.extensions_mut().insert(ConsoleCall { presented, anonymous_role_max, is_refresh });
            futures::FutureExt::boxed(self.gate.clone().serve(request))
        });
        let mut client = Grpc::new(gate).max_decoding_message_size(LARGE_RESPONSE_BYTES_MAX);
        let mut stream = client.server_streaming(tonic::Request::new(message), path, RawCodec).await?.into_inner();
        let mut last = None;
        while let Some(message) = stream.message().await? {
            last = Some(message);
        }
        last.ok_or_else(errors::stopping)
    }

    /// Checks and audits something that only the console offers, such as a sign-in. It may need no role.
    pub fn permit(&self, action: &str, needed: Option<Role>, object: Option<Value>) -> Result<(), Status> {
        let caller = self.caller();
        let verdict = needed.map_or_else(|| caller.require_admission(), |needed| caller.require(needed));
        if let Some(audit) = self.gate.protection.audit.clone() {
            let class = match &verdict {
                Ok(()) if needed > Some(Role::Viewer) => Class::Change,
                Ok(()) => Class::Read,
                Err(_) if caller.is_admitted() => Class::Denied,
                Err(_) => Class::Unauthenticated,
            };
            let mut entry = entry_of(&caller, class, &self.connection.peer, action, &verdict);
            entry.set_object(object);
            if verdict.is_ok() {
                entry.set_result("Ok", "");
            }
            drop(audit.begin(entry));
        }
        verdict
    }

    /// Tells whether responses come from old metadata, because the node has no quorum.
    pub fn is_stale(&self) -> bool {
        self.gate.router.is_stale()
    }

    /// Tells whether the port has a file of tokens.
    pub fn takes_tokens(&self) -> bool {
        self.gate.protection.callers.takes_tokens()
    }

    pub fn has_token(&self) -> bool {
        self.caller().credential == Credential::Token
    }
}
