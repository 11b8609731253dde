//! Makes the audit lines of a request. A line is built only if the log takes it.

use crate::context::RequestContext;
use crate::errors::{Code, ErrorReply};
use crate::refusals;
use highwater_metadata::losses;
use highwater_proto::admin::Loss;
use highwater_security::audit::entry::{Class, Entry};
use highwater_security::identity::Proof;
use highwater_telemetry::refusals::cause::Cause;
use highwater_wire::apis;
use serde_json::Value;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The result of one item of a change; `None` if the client has left before the response.
pub(super) type ItemResult = Option<Result<(), ErrorReply>>;

/// Writes the line of one item. Refused items have a budget, because they cost their client nothing.
pub(super) fn change(context: &RequestContext, result: ItemResult, object: &dyn Fn() -> Value) {
    lossy_change(context, result, &mut &[][..], object);
}

/// Like [`change`]. Unless the item was refused, this also logs the losses and empties them, so that only one line of a
/// topic has them.
pub(super) fn lossy_change(
    context: &RequestContext,
    result: ItemResult,
    lost: &mut &[Loss],
    object: &dyn Fn() -> Value,
) {
    let is_refused = matches!(&result, Some(Err(error)) if !is_outcome_unknown(error.code));
    let (class, lost) = if is_refused { (Class::Refused, &[][..]) } else { (Class::Change, std::mem::take(lost)) };
    losses::log(lost);
    let Some(log) = &context.services.audit else { return };
    log.record(class, &context.identity.principal.to_string(), None, |caller| {
        let mut entry = entry(context, class, caller, &method(context), object());
        entry.set_losses(lost.iter().map(|loss| &loss.description));
        match result {
            Some(Ok(())) => entry.set_result("Ok", ""),
            Some(Err(error)) => entry.set_result(&format!("{:?}", error.code), &error.message),
            None => {}
        }
        entry
    });
}

fn is_outcome_unknown(code: Code) -> bool {
    matches!(code, Code::RequestTimedOut | Code::NotEnoughReplicasAfterAppend | Code::UnknownServerError)
}

/// Writes the line of a denial. Clients retry denied requests, so an equal denial is only counted for a while.
pub(crate) fn denial(context: &RequestContext, code: Code, subject: impl Hash, object: impl FnOnce() -> Value) {
    let Some(log) = &context.services.audit else { return };
    let mut hasher = DefaultHasher::new();
    (context.api_key, context.peer.ip(), subject).hash(&mut hasher);
    log.record(Class::Denied, &context.identity.principal.to_string(), Some(hasher.finish()), |caller| {
        let mut entry = entry(context, Class::Denied, caller, &method(context), object());
        entry.set_result(&format!("{code:?}"), "");
        entry
    });
}

/// Writes the line of a request that only brokers may send, and only to the replica listener.
pub(crate) fn wrong_listener(context: &RequestContext) {
    let listener = &*context.listener;
    let reason = "brokers send their requests to the replica listener, and clients to any other";
    refusals::note(context, Cause::Denied, reason, "check the client's port, and that it sets no replica id");
    denial(context, Code::ClusterAuthorizationFailed, listener, || serde_json::json!({ "listener": listener }));
}

fn method(context: &RequestContext) -> String {
    apis::name(context.api_key).unwrap_or_else(|| context.api_key.to_string())
}

pub(super) fn entry(context: &RequestContext, class: Class, caller: &str, method: &str, object: Value) -> Entry {
    let mut entry = Entry::new(class, caller, context.peer, &format!("Kafka/{method}"));
    entry.credential = Value::from(match context.identity.proof {
        Proof::None => "none",
        Proof::Certificate => "certificate",
        Proof::Sasl => "sasl",
        Proof::DelegationToken => "delegation_token",
    });
    entry.set_client_id(&context.client_id);
    entry.set_object(Some(object));
    entry
}
