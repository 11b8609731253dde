//! Keeps the flushes of one log apart: at most one is under way at a time.
//!
//! Group commit still works: appends during a flush share the next one, which is queued as soon as this one ends.

use tokio::sync::mpsc;

/// Dropped when the flush that it waits for has ended.
pub type Waiter = mpsc::Sender<()>;

/// The flushes of one log. Invariant: at most one is under way, see [`highwater_log::disk::flusher::Flushable`].
#[derive(Debug, Default)]
pub struct Flushing {
    under_way: bool,
    is_paused: bool,
    /// Another flush was asked for while one was under way.
    again: bool,
    /// Wait for the next flush. Bound: one for each round of this log's fetcher.
    waiting: Vec<Waiter>,
    /// Wait for the flush under way.
    served: Vec<Waiter>,
}

impl Flushing {
    pub fn is_under_way(&self) -> bool {
        self.under_way
    }

    /// No flush begins during a pause. The caller queues one afterwards.
    pub fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    pub fn is_paused(&self) -> bool {
        self.is_paused
    }

    pub fn wait(&mut self, waiter: Waiter) {
        self.waiting.push(waiter);
    }

    /// Returns whether a flush may begin. If one is under way, another is begun after it.
    pub fn may_begin(&mut self) -> bool {
        self.again |= self.under_way;
        !self.under_way && !self.is_paused
    }

    /// Begins a flush if `has_task` says that there is something to flush. Otherwise returns the waiters, which need
    /// not wait.
    #[must_use = "dropped once no lock is held"]
    pub fn begin(&mut self, has_task: bool) -> Vec<Waiter> {
        assert!(!self.under_way, "one flush of a log at a time");
        self.under_way = has_task;
        let waiting = std::mem::take(&mut self.waiting);
        if has_task {
            self.served = waiting;
            return Vec::new();
        }
        waiting
    }

    /// Ends the flush. Returns whether another was asked for, and the waiters of this one.
    #[must_use = "dropped once no lock is held"]
    pub fn end(&mut self) -> (bool, Vec<Waiter>) {
        self.under_way = false;
        (std::mem::take(&mut self.again), std::mem::take(&mut self.served))
    }

    /// Returns the waiters of the next flush, which will not come because the flusher has stopped.
    #[must_use = "dropped once no lock is held"]
    pub fn give_up(&mut self) -> Vec<Waiter> {
        std::mem::take(&mut self.waiting)
    }
}
