//! Puts changes, denials and failed logins into the audit log.

use super::response::Reply;
use highwater_security::audit::entry::{Class, Entry};
use highwater_security::audit::log::AuditLog;
use highwater_security::identity::{Identity, Proof};
use hyper::StatusCode;
use serde_json::{Value, json};
use std::net::SocketAddr;

/// The facts of a request that its line needs.
pub(crate) struct Audited<'a> {
    pub identity: &'a Identity,
    pub from: SocketAddr,
    /// The name of the change, or `None` for a read.
    pub change: Option<&'static str>,
    /// The path and the query.
    pub target: &'a str,
}

impl Audited<'_> {
    /// `made` describes the change, and is `None` if there was none, as when a known schema is registered again.
    pub(crate) fn write(&self, log: &AuditLog, reply: &Reply, made: Option<Value>) {
        let (method, status) = (self.change, reply.as_ref().err().map(|failure| failure.status()));
        let class = match status {
            Some(StatusCode::FORBIDDEN) => Class::Denied,
            _ if method.is_none() => return,
            None if made.is_none() => return,
            // After a timeout the change may have been made.
            None | Some(StatusCode::SERVICE_UNAVAILABLE) => Class::Change,
            Some(_) => Class::Refused,
        };
        log.record(class, &self.identity.principal.to_string(), None, |caller| {
            let mut entry = Entry::new(class, caller, self.from, method.unwrap_or("Registry/Read"));
            entry.credential = json!(match self.identity.proof {
                Proof::None => "none",
                Proof::Certificate => "certificate",
                Proof::Sasl | Proof::DelegationToken => "sasl",
            });
            entry.set_object(Some(json!({ "path": self.target, "change": made })));
            match reply {
                Ok(_) => entry.set_result("Ok", ""),
                Err(failure) => entry.set_result(&failure.code.to_string(), &failure.message),
            }
            entry
        });
    }
}

pub(crate) fn failed_login(log: &AuditLog, from: SocketAddr, listener: &str, reason: &str) {
    log.record(Class::Unauthenticated, "anonymous", None, |caller| {
        let mut entry = Entry::new(Class::Unauthenticated, caller, from, "Login");
        entry.set_object(Some(json!({ "listener": listener })));
        entry.set_result("401", reason);
        entry
    });
}
