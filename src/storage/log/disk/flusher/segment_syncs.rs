//! The threads that write and sync segments. They start when syncs wait, and end when they have been idle for a while.

use super::flushable::{Flushable, sync};
use super::sync_queue::SyncQueue;
use crate::partition::flush::FlushTask;
use highwater_platform::clock;
use highwater_platform::threads::Condition;
use highwater_platform::threads::worker::{self, Next, Signal};
use parking_lot::{Mutex, MutexGuard};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A thread ends once the others have sufficed for this long.
const SURPLUS_TIME_MAX: Duration = Duration::from_secs(30);

/// A log, with its flush if that has begun.
type Job = (Arc<dyn Flushable>, Option<FlushTask>);

pub(super) struct SegmentSyncs {
    state: Mutex<State>,
    work: Signal,
    thread_ended: Condition,
}

/// Invariant: there is a thread until the stop. So every sync ends, even if no further thread can be started.
struct State {
    queue: SyncQueue<Job>,
    threads: usize,
    /// The most threads that were busy at once since `counted_since`, and in the period before.
    busy_max: [usize; 2],
    counted_since: Instant,
    is_stopped: bool,
}

impl SegmentSyncs {
    pub(super) fn start(queue: SyncQueue<Job>) -> io::Result<Arc<SegmentSyncs>> {
        let state = State { queue, threads: 1, busy_max: [0; 2], counted_since: clock::now(), is_stopped: false };
        let syncs =
            SegmentSyncs { state: Mutex::new(state), work: Signal::default(), thread_ended: Condition::default() };
        let syncs = Arc::new(syncs);
        syncs.start_thread().map(|()| syncs)
    }

    /// Returns how many syncs run or wait.
    pub(super) fn len(&self) -> usize {
        self.state.lock().queue.len()
    }

    pub(super) fn push(self: &Arc<Self>, job: Job, bytes: u64) {
        let mut state = self.state.lock();
        state.queue.push(job, bytes);
        self.call_thread(state);
    }

    /// Finishes the queued syncs, and ends the threads. Nothing may be pushed from here on.
    pub(super) fn stop(&self) {
        self.state.lock().is_stopped = true;
        self.work.wake_all();
        self.thread_ended.wait_while(&mut self.state.lock(), |state| state.threads > 0);
    }

    /// Finds a thread for the next sync, if that may begin. That thread finds one for the sync after it.
    fn call_thread(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        if !state.queue.may_begin() {
            return;
        }
        let are_all_busy = state.threads == state.queue.running();
        state.threads += usize::from(are_all_busy);
        drop(state);
        if !are_all_busy {
            self.work.wake();
        } else if self.start_thread().is_err() {
            self.state.lock().threads -= 1;
            self.thread_ended.notify_all();
        }
    }

    fn start_thread(self: &Arc<Self>) -> io::Result<()> {
        let own = self.clone();
        worker::start("flusher", &self.work, move || own.sync_next()).map(drop)
    }

    fn sync_next(self: &Arc<Self>) -> Next {
        let mut state = self.state.lock();
        let Some(((log, begun), turn)) = state.queue.begin() else { return self.rest(state) };
        state.busy_max[0] = state.busy_max[0].max(state.queue.running());
        self.call_thread(state);
        if let Some(task) = begun.or_else(|| log.begin_flush()) {
            let result = sync(&task);
            log.end_flush(task, result);
        }
        drop(log);
        self.state.lock().queue.end(turn);
        Next::Now
    }

    /// Threads take turns, so none of them stays idle for long. The count of busy ones tells how many are needed.
    fn rest(&self, mut state: MutexGuard<'_, State>) -> Next {
        let now = clock::now();
        if now >= state.counted_since + SURPLUS_TIME_MAX {
            (state.busy_max, state.counted_since) = ([0, state.busy_max[0]], now);
        }
        // This thread does not count, because one whose start is about to fail may be among the others.
        let needed = state.busy_max[0].max(state.busy_max[1]).max(state.queue.running()) + 1;
        if !state.is_stopped && state.threads <= needed {
            return Next::At(state.counted_since + SURPLUS_TIME_MAX);
        }
        state.threads -= 1;
        drop(state);
        self.thread_ended.notify_all();
        Next::Done
    }
}
