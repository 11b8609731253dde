//! The mistakes in files, and the failures that have exit codes of their own.

use highwater_cli::cluster_access::call_error;
use std::fmt;
use std::sync::Arc;
use tonic::{Code, Status};

/// A line of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub file: Arc<str>,
    pub line: usize,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{place}: {reason}")]
pub(crate) struct Mistake {
    pub place: Place,
    pub reason: String,
}

/// The end of `--diff` on a cluster that differs from the files.
#[derive(Debug, thiserror::Error)]
#[error("the cluster differs from the files")]
pub(crate) struct Drift;

/// A failure that a retry may cure.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Transient(pub String);

/// Returns the exit code for a command's error.
pub fn exit_code(error: &anyhow::Error) -> u8 {
    match error {
        _ if error.is::<Drift>() => 3,
        _ if error.is::<Transient>() => 4,
        _ => 1,
    }
}

pub(crate) fn transient(error: impl fmt::Display) -> anyhow::Error {
    Transient(format!("{error:#}")).into()
}

pub(crate) fn of_call(status: Status) -> anyhow::Error {
    use Code::*;
    // Only a failure of the connection has a source.
    let is_broken = std::error::Error::source(&status).is_some();
    match status.code() {
        Unimplemented => transient("this node's release has no `apply` and `export`; they need release 0.6 or newer"),
        Unavailable | DeadlineExceeded | Unknown | Aborted | Cancelled | ResourceExhausted => {
            transient(call_error(status))
        }
        _ if is_broken => transient(call_error(status)),
        _ => call_error(status),
    }
}

impl Place {
    pub(crate) fn mistake(&self, reason: impl ToString) -> Mistake {
        Mistake { place: self.clone(), reason: reason.to_string() }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}
