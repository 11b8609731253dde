//! Group commit: one flusher per disk makes dirty logs durable, with no lock held.
//!
//! ```text
//! dirty logs ─→ way: which costs less? ─┬─ the journal: one commit for all of them
//!                                       └─ sync_queue ─→ segment_syncs: a write and a sync for each, many at once
//! ```
//!
//! While a log waits in the queue or its earlier flush is under way, appends go on. One fdatasync then makes all of
//! them durable: the longer the disk takes, the more records a flush carries.
//!
//! Data threads never commit the journal themselves. That would save 7 % of the CPU time under light load, but a slow
//! disk would stop their clients.

pub use self::flushable::Flushable;
pub use self::way::SyncCost;

use self::flushable::sync;
use self::segment_syncs::SegmentSyncs;
use self::sync_queue::SyncQueue;
use self::way::{DiskLoad, Way};
use crate::disk::journal::writer::APPEND_BYTES_MAX;
use highwater_platform::clock;
use highwater_platform::threads::lanes;
use highwater_platform::threads::worker::{self, Next, Signal, WorkerHandle};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

mod flushable;
mod segment_syncs;
mod sync_queue;
mod way;

/// The queue of dirty logs of one disk and the threads that flush them. A log already queued is not queued twice
/// (the caller keeps an atomic flag; see `replica::partition`), so the queue is bounded by the number of logs.
#[derive(Clone)]
pub struct Flusher {
    shared: Arc<Shared>,
}

#[derive(Clone, Copy, Debug)]
pub struct FlusherConfig {
    /// How many flushes of any size may sync their segments at once.
    pub width: usize,
    /// The most threads that the node can afford for this disk, if the flushes are not large.
    pub threads_max: usize,
    pub sync_cost: SyncCost,
}

struct Shared {
    /// Every log comes here first.
    queue: Mutex<Queue>,
    filled: Signal,
    /// One for each lane: while one commits, another can stage the next entries, and a third can acknowledge the last
    /// ones.
    workers: Mutex<Vec<WorkerHandle>>,
    segments: Arc<SegmentSyncs>,
    sync_cost: SyncCost,
    /// The time that the last commit of the journal took.
    commit_micros: AtomicU64,
}

#[derive(Default)]
struct Queue {
    logs: Vec<Arc<dyn Flushable>>,
    is_stopped: bool,
}

impl Flusher {
    /// Starts a flusher that gives the journal all flushes that it can take.
    pub fn start(width: usize) -> Flusher {
        Flusher::start_with(FlusherConfig { width, threads_max: 0, sync_cost: SyncCost { bytes: APPEND_BYTES_MAX } })
    }

    pub fn start_with(config: FlusherConfig) -> Flusher {
        const FEW_THREADS: &str = "the node starts with few threads, far below any limit";
        let segments = SegmentSyncs::start(SyncQueue::new(config.width.max(1), config.threads_max / 2));
        let shared = Arc::new(Shared {
            queue: Mutex::default(),
            filled: Signal::default(),
            workers: Mutex::default(),
            segments: segments.expect(FEW_THREADS),
            sync_cost: config.sync_cost,
            commit_micros: AtomicU64::new(0),
        });
        let start = |_| {
            let own = shared.clone();
            worker::start("journal", &shared.filled, move || own.flush_queued()).expect(FEW_THREADS)
        };
        let workers = Vec::from_iter((0..lanes::count()).map(start));
        *shared.workers.lock() = workers;
        Flusher { shared }
    }

    /// Queues a log for a flush. After [`Flusher::stop`] this does nothing and returns false, because closing a log
    /// flushes it.
    pub fn enqueue(&self, log: Arc<dyn Flushable>) -> bool {
        self.enqueue_all([log])
    }

    /// As [`Flusher::enqueue`], for logs that should share one commit of the journal.
    pub fn enqueue_all(&self, logs: impl IntoIterator<Item = Arc<dyn Flushable>>) -> bool {
        let mut queue = self.shared.queue.lock();
        if queue.is_stopped {
            return false;
        }
        let is_first = queue.logs.is_empty();
        queue.logs.extend(logs);
        drop(queue);
        if is_first {
            self.shared.filled.wake();
        }
        true
    }

    /// Returns how long a small flush has taken last.
    pub(crate) fn commit_time(&self) -> Duration {
        Duration::from_micros(self.shared.commit_micros.load(Ordering::Relaxed))
    }

    /// Flushes the queued logs, then ends the workers.
    pub(crate) fn stop(&self) {
        self.shared.queue.lock().is_stopped = true;
        self.shared.filled.wake_all();
        let workers = std::mem::take(&mut *self.shared.workers.lock());
        workers.into_iter().for_each(WorkerHandle::join);
        self.shared.segments.stop();
    }
}

impl Shared {
    /// Flushes the queued logs that belong into the journal with one commit, and passes the others on.
    fn flush_queued(&self) -> Next {
        let logs = match &mut *self.queue.lock() {
            Queue { logs, .. } if !logs.is_empty() => std::mem::take(logs),
            Queue { is_stopped: true, .. } => return Next::Done,
            Queue { is_stopped: false, .. } => return Next::WhenWoken,
        };
        let mut load = DiskLoad { syncs: self.segments.len(), staged_bytes: 0 };
        let mut staged = Vec::with_capacity(logs.len());
        for log in logs {
            let Some(bytes) = log.plan_flush() else { continue };
            let is_for_journal = self.sync_cost.cheaper_way(bytes, load) == Way::Journal;
            if let Some(task) = is_for_journal.then(|| log.begin_journaled_flush()).flatten() {
                load.staged_bytes += bytes;
                staged.push((log, task));
            } else {
                load.syncs += 1;
                self.segments.push((log, None), bytes);
            }
        }
        let mut began = (!staged.is_empty()).then(clock::now);
        for (log, task) in staged {
            // The first of these syncs commits the entries of all logs.
            let result = sync(&task);
            if let Some(began) = began.take() {
                let took = clock::now().saturating_duration_since(began);
                self.commit_micros.store(u64::try_from(took.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
            }
            match log.is_busy() {
                // A second commit of an entry only repeats the result.
                true => self.segments.push((log, Some(task)), 0),
                false => log.end_flush(task, result),
            }
        }
        Next::Now
    }
}
