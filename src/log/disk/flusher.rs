//! Group commit: one flusher per disk makes dirty logs durable, with no lock held. Small appends share one sync of the
//! journal. For large ones, several files are synced in parallel.
//!
//! While a log waits in the queue or its earlier flush is under way, appends go on. One fdatasync then makes all of
//! them durable: the longer the disk takes, the more records a flush carries.

use crate::partition::flush::FlushTask;
use highwater_platform::simulated;
use highwater_platform::threads::lanes;
use highwater_platform::threads::worker::{self, Next, Signal, WorkerHandle};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

/// A log with unflushed bytes, as the flusher sees it. `replica::partition` implements it: all methods take the
/// partition's lock.
///
/// `begin_flush` returns no task while another flush of the same log is under way. The kernel reports a write-back
/// error once per open file. Of two fdatasyncs on one descriptor, the one that misses the error would call lost pages
/// durable.
pub trait Flushable: Send + Sync + 'static {
    /// Begins a flush through the journal. After `None` the flusher calls `begin_flush`, on another thread.
    fn begin_journaled_flush(&self) -> Option<FlushTask> {
        None
    }
    fn begin_flush(&self) -> Option<FlushTask>;
    fn end_flush(&self, task: FlushTask, result: io::Result<()>);
    /// Whether `end_flush` would have to wait long, as it does during a truncation.
    fn is_busy(&self) -> bool {
        false
    }
}

/// The queue of dirty logs of one disk and the threads that flush them. A log already queued is not queued twice
/// (the caller keeps an atomic flag; see `replica::partition`), so the queue is bounded by the number of logs.
#[derive(Clone)]
pub struct Flusher {
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    /// Every log comes here first. It has one worker for each lane: while one commits, another can stage
    /// the next entries, and a third can acknowledge the last ones.
    for_journal: Queue<Arc<dyn Flushable>>,
    /// Logs whose flush does not go through the journal, and busy logs with their begun flush.
    for_files: Queue<(Arc<dyn Flushable>, Option<FlushTask>)>,
}

struct Queue<T> {
    waiting: Mutex<Waiting<T>>,
    filled: Signal,
    workers: Mutex<Vec<WorkerHandle>>,
}

struct Waiting<T> {
    logs: VecDeque<T>,
    stopped: bool,
}

impl Flusher {
    /// Starts the workers for the journal, and `threads` that sync files in parallel.
    pub fn start(threads: usize) -> Flusher {
        let shared = Arc::new(Shared::default());
        let start = |name: String, signal: &Signal, step: fn(&Shared) -> Next| {
            let shared = shared.clone();
            let worker = worker::start(name, signal, move || step(&shared));
            worker.expect("the node starts with few threads, far below any limit")
        };
        let Shared { for_journal, for_files } = &*shared;
        let committers =
            (0..lanes::count()).map(|_| start("journal".into(), &for_journal.filled, Shared::commit_journal));
        for_journal.workers.lock().extend(committers);
        let others = (0..threads.max(1)).map(|i| start(format!("flusher-{i}"), &for_files.filled, Shared::sync_files));
        for_files.workers.lock().extend(others);
        Flusher { shared }
    }

    /// Queues a log for a flush. After [`Flusher::stop`] this does nothing and returns false, because closing a log
    /// flushes it.
    pub fn enqueue(&self, log: Arc<dyn Flushable>) -> bool {
        self.enqueue_all([log])
    }

    /// As [`Flusher::enqueue`], for logs that should share one commit of the journal.
    pub fn enqueue_all(&self, logs: impl IntoIterator<Item = Arc<dyn Flushable>>) -> bool {
        let queue = &self.shared.for_journal;
        let Some(is_first) = queue.push(logs) else { return false };
        if is_first {
            queue.filled.wake();
        }
        true
    }

    /// Flushes the queued logs, then ends the workers.
    pub(crate) fn stop(&self) {
        self.shared.for_journal.stop();
        self.shared.for_files.stop();
    }
}

impl Shared {
    /// Flushes all queued logs that the journal takes with one commit, and passes the others on.
    fn commit_journal(&self) -> Next {
        let logs = match self.for_journal.take(std::mem::take) {
            Ok(logs) => logs,
            Err(next) => return next,
        };
        let mut staged = Vec::with_capacity(logs.len());
        for log in logs {
            match log.begin_journaled_flush() {
                Some(task) => staged.push((log, task)),
                None => self.pass_on(log, None),
            }
        }
        // The first of these syncs commits the entries of all logs.
        for (log, task) in staged {
            let result = sync(&task);
            match log.is_busy() {
                // A second commit of an entry only repeats the result.
                true => self.pass_on(log, Some(task)),
                false => log.end_flush(task, result),
            }
        }
        Next::Now
    }

    fn pass_on(&self, log: Arc<dyn Flushable>, begun: Option<FlushTask>) {
        // This queue stops only after the journal's workers have ended.
        self.for_files.push([(log, begun)]);
        self.for_files.filled.wake();
    }

    /// Flushes one log by syncing its files.
    fn sync_files(&self) -> Next {
        let (log, begun) = match self.for_files.take(|logs| logs.pop_front().expect("the queue is not empty")) {
            Ok(first) => first,
            Err(next) => return next,
        };
        if let Some(task) = begun.or_else(|| log.begin_flush()) {
            let result = sync(&task);
            log.end_flush(task, result);
        }
        Next::Now
    }
}

/// Makes a flush durable. Appends and truncations go on meanwhile.
fn sync(task: &FlushTask) -> io::Result<()> {
    simulated::let_others_run();
    let result = task.sync();
    simulated::let_others_run();
    result
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        let waiting = Mutex::new(Waiting { logs: VecDeque::new(), stopped: false });
        Queue { waiting, filled: Signal::default(), workers: Mutex::default() }
    }
}

impl<T> Queue<T> {
    /// Returns whether the queue was empty, or `None` if it is stopped. The caller wakes a worker.
    fn push(&self, logs: impl IntoIterator<Item = T>) -> Option<bool> {
        let mut waiting = self.waiting.lock();
        if waiting.stopped {
            return None;
        }
        let was_empty = waiting.logs.is_empty();
        waiting.logs.extend(logs);
        Some(was_empty)
    }

    /// Lets `take` remove logs from the queue. If there are none, the error tells the worker how to go on.
    fn take<R>(&self, take: impl FnOnce(&mut VecDeque<T>) -> R) -> Result<R, Next> {
        let mut waiting = self.waiting.lock();
        match (waiting.logs.is_empty(), waiting.stopped) {
            (false, _) => Ok(take(&mut waiting.logs)),
            (true, false) => Err(Next::WhenWoken),
            (true, true) => Err(Next::Done),
        }
    }

    fn stop(&self) {
        self.waiting.lock().stopped = true;
        self.filled.wake_all();
        let workers = std::mem::take(&mut *self.workers.lock());
        workers.into_iter().for_each(WorkerHandle::join);
    }
}
