//! Counts of the requests to a bucket, which cost money, and of their errors.

use super::error::RequestErrorKind;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Put,
    Get,
    List,
    Delete,
}

impl Operation {
    pub const ALL: [Operation; 4] = [Self::Put, Self::Get, Self::List, Self::Delete];

    /// Returns the label in metrics.
    pub fn name(self) -> &'static str {
        ["put", "get", "list", "delete"][self as usize]
    }

    pub(super) fn verb(self) -> &'static str {
        ["write", "read", "list", "delete"][self as usize]
    }
}

/// Totals since the start of the process. Each attempt counts as a request.
#[derive(Default)]
pub struct RequestCounts {
    requests: [AtomicU64; Operation::ALL.len()],
    errors: [AtomicU64; RequestErrorKind::ALL.len()],
}

impl RequestCounts {
    pub fn requests(&self, operation: Operation) -> u64 {
        self.requests[operation as usize].load(Relaxed)
    }

    pub fn errors(&self, kind: RequestErrorKind) -> u64 {
        self.errors[kind as usize].load(Relaxed)
    }

    pub(super) fn add_requests(&self, operation: Operation, count: usize) {
        self.requests[operation as usize].fetch_add(count as u64, Relaxed);
    }

    pub(super) fn add_error(&self, kind: RequestErrorKind) {
        self.errors[kind as usize].fetch_add(1, Relaxed);
    }
}
