//! The failure of a call to a node, and its translations for the first caller.

use highwater_ids::BrokerId;
use highwater_wire::grpc_error;
use std::error::Error;
use std::time::Duration;
use tonic::{Code, ConnectError, Status};

#[derive(Debug)]
pub(crate) struct CallError {
    pub node: BrokerId,
    pub cause: Cause,
}

#[derive(Debug)]
pub(crate) enum Cause {
    /// The node is this one, and its own work failed.
    Local(Status),
    /// The broker is fenced, so it was not called.
    Fenced,
    NoAddress(Status),
    /// No response came within this time.
    Silent(Duration),
    /// The node's refusal, or the failure of the connection.
    Failed(Status),
}

impl CallError {
    /// Returns the failure for a sentence that has named the node. An older release gives UNIMPLEMENTED.
    pub(crate) fn reason(&self) -> Status {
        match &self.cause {
            Cause::Local(status) | Cause::NoAddress(status) => status.clone(),
            Cause::Fenced => Status::unavailable("the broker is fenced"),
            Cause::Silent(wait) => Status::deadline_exceeded(format!("no response within {wait:?}")),
            _ if self.is_older_release() => Status::unimplemented("it runs an older release"),
            _ if self.is_distrust() => {
                Status::failed_precondition("it does not accept this node's certificate; check its tls.node_names")
            }
            Cause::Failed(status) => Status::new(status.code(), grpc_error::reason(status)),
        }
    }

    /// Returns the failure of a forwarded call as if it were this node's. `silence` is the text for no response.
    pub(crate) fn forwarded(&self, silence: &str) -> Status {
        match &self.cause {
            _ if self.is_silence() => Status::deadline_exceeded(silence),
            _ if self.is_distrust() => Status::failed_precondition(
                "another broker does not accept this node's certificate; check its tls.node_names",
            ),
            Cause::NoAddress(_) => {
                Status::unavailable(format!("the admin address of broker {} is not known; retry", self.node))
            }
            Cause::Failed(status) => Status::new(status.code(), grpc_error::reason(status)),
            _ => self.reason(),
        }
    }

    pub(crate) fn is_older_release(&self) -> bool {
        matches!(&self.cause, Cause::Failed(status) if status.code() == Code::Unimplemented)
    }

    /// Tells whether the node refused this node's credentials. The first caller's were accepted here, so the code of
    /// this refusal must not be passed on.
    pub(crate) fn is_distrust(&self) -> bool {
        matches!(&self.cause, Cause::Failed(status) if matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied))
    }

    /// Tells whether the request may have arrived, and the node has not responded to it or to a keep-alive ping.
    pub(crate) fn is_silence(&self) -> bool {
        let Cause::Failed(status) = &self.cause else { return matches!(self.cause, Cause::Silent(_)) };
        // tonic reports a lost ping as UNAVAILABLE, which would invite a retry. Only failures on this side have a source.
        let mut sources = std::iter::successors(status.source(), |error| (*error).source());
        status.code() == Code::Unavailable
            && status.source().is_some()
            && !sources.any(|error| error.is::<ConnectError>())
    }
}

/// Names the node, if it was called.
impl From<CallError> for Status {
    fn from(error: CallError) -> Status {
        let reason = error.reason();
        match error.cause {
            Cause::Local(_) | Cause::Fenced => reason,
            _ => Status::new(reason.code(), format!("cannot ask node {}: {}", error.node, reason.message())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;
    use std::sync::Arc;

    fn error(cause: Cause) -> CallError {
        CallError { node: BrokerId(2), cause }
    }

    #[test]
    fn only_another_nodes_failure_is_translated_and_names_it() {
        let text = |cause| Status::from(error(cause)).message().to_string();
        assert_eq!(text(Cause::Local(Status::unimplemented("no"))), "no");
        assert_eq!(text(Cause::Failed(Status::unimplemented("no"))), "cannot ask node 2: it runs an older release");
        let distrust = error(Cause::Failed(Status::permission_denied("no")));
        assert_eq!([distrust.reason().code(), distrust.forwarded("").code()], [Code::FailedPrecondition; 2]);
    }

    #[test]
    fn a_forwarded_call_invites_a_retry_only_if_it_had_no_effect() {
        let code = |source: Option<Arc<dyn Error + Send + Sync>>| {
            let mut status = Status::unavailable("no");
            source.map(|source| status.set_source(source).code());
            error(Cause::Failed(status)).forwarded("silence").code()
        };
        assert_eq!(code(None), Code::Unavailable);
        assert_eq!(code(Some(Arc::new(ConnectError("refused".into())))), Code::Unavailable);
        assert_eq!(code(Some(Arc::new(io::Error::other("keep-alive timed out")))), Code::DeadlineExceeded);
    }
}
