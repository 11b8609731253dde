//! Lets the console call the admin API in the name of a browser. The calls pass the gate like those from the network.

use super::callers::{Caller, Credential};
use super::console_call::ConsoleCall;
use super::methods;
use super::service::Gate;
use bytes::Bytes;
use highwater_admin_api::role::Role;
use highwater_admin_context::errors;
use highwater_admin_context::nodes::LARGE_RESPONSE_BYTES_MAX;
use highwater_admin_context::raw_codec::RawCodec;
use highwater_platform::tls::connections::ConnectionInfo;
use highwater_security::audit::entry::{Class, Entry};
use serde_json::{Value, json};
use tonic::Status;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::http::{HeaderValue, Request, header};

/// The sender of an HTTP request on the admin port. Cheap to clone.
#[derive(Clone)]
pub struct Visitor {
    gate: Gate,
    connection: ConnectionInfo,
    authorization: Option<HeaderValue>,
    anonymous_role_max: Role,
}

impl Visitor {
    pub(crate) fn of(gate: &Gate, request: &Request<Body>) -> Option<Visitor> {
        let connection = request.extensions().get::<ConnectionInfo>()?.clone();
        let authorization = request.headers().get(header::AUTHORIZATION).cloned();
        Some(Visitor { gate: gate.clone(), connection, authorization, anonymous_role_max: Role::Viewer })
    }

    /// Returns the visitor with this token in place of any other.
    pub fn with_token(self, token: &str) -> Visitor {
        let header = HeaderValue::try_from(format!("Bearer {token}")).unwrap_or(HeaderValue::from_static("Bearer"));
        Visitor { authorization: Some(header), ..self }
    }

    /// Lets a visitor without credentials have the whole role that the port gives it. Otherwise it is a viewer at most.
    pub fn trusted_without_credentials(self) -> Visitor {
        Visitor { anonymous_role_max: Role::Admin, ..self }
    }

    /// Returns the visitor's name and role now. A revoked token has no role.
    pub fn caller(&self) -> Caller {
        let callers = &self.gate.protection.callers;
        callers.identify_at_most(&self.connection.peer, self.authorization.as_ref(), self.anonymous_role_max)
    }

    /// Tells whether the gate would allow a method such as `Topics/List`, without a line in the audit log.
    pub fn check(&self, method: &str) -> Result<(), Status> {
        let (path, caller) = (methods::path(method), self.caller());
        methods::of(&path).map_or(Ok(()), |method| caller.require(method.role))?;
        if methods::needs_records(&path) { caller.require_records() } else { Ok(()) }
    }

    /// Calls a method such as `Topics/List` with an encoded request, and returns the encoded response. Of a stream it
    /// returns the last message.
    pub async fn call(&self, method: &str, message: Bytes, is_refresh: bool) -> Result<Bytes, Status> {
        let path =
            PathAndQuery::try_from(methods::path(method)).map_err(|error| Status::internal(error.to_string()))?;
        let gate = tower::service_fn(|mut request: Request<Body>| {
            request.extensions_mut().insert(self.connection.clone());
            request.extensions_mut().insert(ConsoleCall { anonymous_role_max: self.anonymous_role_max, is_refresh });
            if let Some(authorization) = &self.authorization {
                request.headers_mut().insert(header::AUTHORIZATION, authorization.clone());
            }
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

    /// Checks and audits something that only the console offers, such as a sign-in.
    pub fn permit(&self, action: &str, needed: Role, object: Option<Value>) -> Result<(), Status> {
        let caller = self.caller();
        let verdict = caller.require(needed);
        if let Some(audit) = self.gate.protection.audit.clone() {
            let class = match &verdict {
                Ok(()) if needed > Role::Viewer => Class::Change,
                Ok(()) => Class::Read,
                Err(_) if caller.role.is_some() => Class::Denied,
                Err(_) => Class::Unauthenticated,
            };
            let mut entry = Entry::new(class, &caller.name, self.connection.peer.address, action);
            entry.credential = json!(caller.credential);
            entry.role = caller.role.map(Role::name);
            entry.set_object(object);
            let status = verdict.clone().err().unwrap_or_else(|| Status::ok(""));
            entry.set_result(&format!("{:?}", status.code()), status.message());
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
