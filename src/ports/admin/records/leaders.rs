//! Explains the failure of a call to a partition's leader.

use crate::context::nodes::{CallError, Cause};
use highwater_config::admin::ANONYMOUS_RECORDS;
use std::error::Error;
use tonic::Status;

/// `silence` is the text for no response.
pub(crate) fn failure(error: &CallError, silence: &str) -> Status {
    let broker = error.node;
    match &error.cause {
        Cause::NoAddress(_) => Status::unavailable(format!("broker {broker} has no valid admin address")),
        _ if error.is_silence() => Status::deadline_exceeded(silence),
        _ if error.is_distrust() => Status::failed_precondition(format!(
            "broker {broker} does not let this node at its records; check its version, and its tls.node_names or \
             {ANONYMOUS_RECORDS}"
        )),
        _ => {
            let reason = error.reason();
            Status::new(reason.code(), format!("broker {broker}: {}", reason.message()))
        }
    }
}

/// Like [`failure`], for a record that was sent on. After a broken connection, its outcome is unknown.
pub(crate) fn send_failure(error: CallError) -> Status {
    const UNKNOWN: &str = "the record may or may not be stored";
    let failure = failure(&error, &format!("broker {} did not respond; {UNKNOWN}", error.node));
    match &error.cause {
        // Only a status that this node made of a transport error has a source.
        Cause::Failed(status) if status.source().is_some() && !error.is_silence() => {
            Status::unknown(format!("{}; {UNKNOWN}", failure.message()))
        }
        _ => failure,
    }
}
