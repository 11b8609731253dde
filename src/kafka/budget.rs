//! Counts the bytes that half-read requests and unwritten replies hold on the whole node.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A counter with a limit. It never blocks: callers ask [`Budget::available`] before they hold more.
///
/// Invariant: `used` is the sum of all live leases.
#[derive(Debug)]
pub struct Budget {
    limit: usize,
    used: AtomicUsize,
}

impl Budget {
    pub(crate) fn new(limit: usize) -> Arc<Budget> {
        Arc::new(Budget { limit, used: AtomicUsize::new(0) })
    }

    pub(crate) fn available(&self) -> usize {
        self.limit.saturating_sub(self.used.load(Ordering::Relaxed))
    }

    pub(crate) fn lease(self: &Arc<Self>, bytes: usize) -> Lease {
        let mut lease = Lease { budget: self.clone(), bytes: 0 };
        lease.grow(bytes);
        lease
    }
}

/// Bytes that count against the budget until this is dropped.
#[derive(Debug)]
pub(crate) struct Lease {
    budget: Arc<Budget>,
    bytes: usize,
}

impl Lease {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn grow(&mut self, bytes: usize) {
        self.resize(self.bytes + bytes);
    }

    /// Changes the number of bytes held to `bytes`.
    pub(crate) fn resize(&mut self, bytes: usize) {
        // All cores share the counter, so it is left alone if nothing changes.
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes > before {
            self.budget.used.fetch_add(bytes - before, Ordering::Relaxed);
        } else if bytes < before {
            self.budget.used.fetch_sub(before - bytes, Ordering::Relaxed);
        }
    }

    /// Moves at most `bytes` of this lease into a lease of their own.
    pub(crate) fn split(&mut self, bytes: usize) -> Lease {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        Lease { budget: self.budget.clone(), bytes }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leases_come_back_whole_however_they_are_split() {
        let budget = Budget::new(100);
        let mut lease = budget.lease(60);
        lease.grow(30);
        lease.resize(20);
        assert_eq!(budget.available(), 80);
        lease.resize(90);
        let part = lease.split(50);
        assert_eq!(budget.available(), 10);
        drop(lease);
        assert_eq!((part.bytes(), budget.available()), (50, 50));
        let over = budget.lease(80);
        assert_eq!(budget.available(), 0, "over the limit there is nothing left, and nothing wraps");
        drop((part, over));
        assert_eq!(budget.available(), 100);
    }
}
