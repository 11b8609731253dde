//! The audit lines of failed logins and of refused certificates.

use super::lines::entry;
use crate::context::RequestContext;
use crate::login::error::LoginFailure;
use crate::outcome::{CloseReason, Outcome};
use highwater_security::audit::entry::Class;
use highwater_security::sasl::error::Refusal;
use serde_json::{Value, json};
use std::fmt::Display;

/// Writes a line if this outcome ends a login in failure. A client that merely went away has not failed.
pub(crate) fn note_outcome(context: &RequestContext, outcome: &Outcome) {
    if let Outcome::LastReply(_, reason) | Outcome::Close(reason) = outcome
        && !reason.is_ordinary()
    {
        failed_login(context, reason);
    }
}

pub(crate) fn failed_login(context: &RequestContext, reason: &CloseReason) {
    let mut object = json!({ "listener": &*context.listener });
    if let CloseReason::Login(LoginFailure::Refused { mechanism, refusal }) = reason {
        object["mechanism"] = json!(mechanism);
        if let Refusal::UnknownUser(user) | Refusal::WrongPassword(user) = refusal {
            object["user"] = json!(user);
        }
    }
    write(context, "Login", object, reason);
}

pub(crate) fn failed_handshake(context: &RequestContext, reason: &dyn Display) {
    write(context, "TlsHandshake", json!({ "listener": &*context.listener }), reason);
}

fn write(context: &RequestContext, method: &str, object: Value, reason: &dyn Display) {
    let Some(log) = &context.services.audit else { return };
    log.record(Class::Unauthenticated, &context.identity.principal.to_string(), None, |caller| {
        let mut entry = entry(context, Class::Unauthenticated, caller, method, object);
        entry.set_result("Unauthenticated", &reason.to_string());
        entry
    });
}
