//! Puts the failure of a gRPC call into words for people.
//!
//! gRPC has a standard text for each code, such as "The system is not in a state required for the operation's
//! execution". These texts say nothing about the problem, so they are never used here.

use std::error::Error;
use tonic::{Code, ConnectError, Status, TimeoutExpired};

/// Returns the message that the other node gave, or a plain sentence if it gave none.
pub fn reason(status: &Status) -> String {
    // Only a failure on this side has a source. Its message names parts of the HTTP library.
    if let Some(error) = status.source() {
        return connection_failure(error);
    }
    let sentence = match status.code() {
        _ if !status.message().is_empty() => status.message(),
        Code::Unimplemented => "the node does not know this request, because it runs another version",
        Code::DeadlineExceeded | Code::Cancelled => "the node did not answer in time",
        _ => "the node refused the request and gave no reason",
    };
    sentence.to_string()
}

fn connection_failure(error: &(dyn Error + 'static)) -> String {
    let mut cause = Some(error);
    while let Some(found) = cause {
        if found.is::<ConnectError>() {
            return root_cause(found);
        }
        if found.is::<TimeoutExpired>() {
            return "the node did not answer in time".to_string();
        }
        cause = found.source();
    }
    "the connection broke before the answer was complete".to_string()
}

/// Returns the text of the innermost error, such as "Connection refused".
pub fn root_cause(error: &dyn Error) -> String {
    let mut cause = error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[test]
    fn a_refusal_is_the_nodes_own_message() {
        let refused = Status::failed_precondition("broker 3 still hosts partitions");
        assert_eq!(reason(&refused), "broker 3 still hosts partitions");
    }

    #[test]
    fn a_status_without_a_message_gets_a_plain_sentence() {
        for code in [Code::Unimplemented, Code::DeadlineExceeded, Code::FailedPrecondition, Code::Unknown] {
            let told = reason(&Status::new(code, ""));
            assert!(told.starts_with("the node ") && !told.contains(code.description()), "{told}");
        }
    }

    #[test]
    fn a_failed_connection_is_told_without_terms_of_the_library() {
        let mut status = Status::unknown("h2 protocol error: http2 error");
        status.set_source(Arc::new(std::io::Error::other("stream closed")));
        assert_eq!(reason(&status), "the connection broke before the answer was complete");
        let refused = std::io::Error::other("Connection refused");
        status.set_source(Arc::new(ConnectError(Box::new(refused))));
        assert_eq!(reason(&status), "Connection refused");
    }
}
