//! The worker that makes the journal's checkpoints and writes the tails of its segments, so that no flush waits for
//! either.

use super::writer::Journal;
use crate::segment::tail;
use highwater_platform::clock;
use highwater_platform::threads::worker::{self, Next, WorkerHandle};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The longest time between two checkpoints of a journal with entries. The kernel writes pages back as often.
const INTERVAL: Duration = Duration::from_secs(30);
/// The pause after the disk had no room for the journal.
const PAUSE_WHEN_FULL: Duration = Duration::from_secs(1);

/// The longest time in which a segment's file lacks records of the journal. Other programs read only the file.
///
/// Spreading these writes over the second does not lower the latency of producers.
const TAIL_AGE_MAX: Duration = Duration::from_secs(1);
/// Tails are written earlier once the journal has taken no entry for this long.
pub(crate) const QUIET_TIME: Duration = Duration::from_millis(20);

/// Dropping it ends the worker. [`Journal::remove_files`] finishes a checkpoint that is under way.
pub(crate) struct Checkpointer {
    journal: Arc<Journal>,
    is_stopped: Arc<AtomicBool>,
    worker: Option<WorkerHandle>,
}

impl Checkpointer {
    /// Starts the worker. After a disk error it calls `on_error` and ends.
    pub(crate) fn start(
        journal: Arc<Journal>,
        on_error: impl Fn(io::Error) + Send + 'static,
    ) -> io::Result<Checkpointer> {
        let is_stopped = Arc::new(AtomicBool::new(false));
        let (shared, stop, now) = (journal.clone(), is_stopped.clone(), clock::now());
        let mut schedule = Schedule { not_before: now, due: now + INTERVAL, tails: None };
        let step = move || {
            if stop.load(Ordering::Acquire) {
                return Next::Done;
            }
            match schedule.step(&shared) {
                Err(error) if tail::is_postponed(&error) => Next::At(clock::now() + PAUSE_WHEN_FULL),
                next => next.map_err(&on_error).unwrap_or(Next::Done),
            }
        };
        let worker = worker::start("checkpointer", &journal.checkpoint_wanted, step)?;
        Ok(Checkpointer { journal, is_stopped, worker: Some(worker) })
    }
}

/// The earliest and the latest time for the next checkpoint.
struct Schedule {
    not_before: Instant,
    due: Instant,
    tails: Option<WaitingTails>,
}

struct WaitingTails {
    due: Instant,
    /// The newest entry at the last look, and the time of the next look.
    newest: u64,
    next_look: Instant,
}

impl Schedule {
    fn step(&mut self, journal: &Journal) -> io::Result<Next> {
        let next_look = self.write_due_tails(journal)?;
        Ok(match (self.advance_checkpoint(journal)?, next_look) {
            (Next::At(time), Some(next_look)) => Next::At(time.min(next_look)),
            (next, _) => next,
        })
    }

    /// Returns when to look at the tails again.
    fn write_due_tails(&mut self, journal: &Journal) -> io::Result<Option<Instant>> {
        let (Some(newest), now) = (journal.newest_with_tail(), clock::now()) else { return Ok(None) };
        let next_look = now + QUIET_TIME;
        let tails = self.tails.get_or_insert(WaitingTails { due: now + TAIL_AGE_MAX, newest, next_look });
        if now >= tails.next_look {
            if tails.newest == newest || now >= tails.due {
                self.tails = None;
                return journal.write_all_tails().map(|()| None);
            }
            (tails.newest, tails.next_look) = (newest, next_look);
        }
        Ok(Some(tails.next_look))
    }

    fn advance_checkpoint(&mut self, journal: &Journal) -> io::Result<Next> {
        if let Some(pause) = journal.continue_checkpoint()? {
            return Ok(Next::At(clock::now() + pause));
        }
        let now = clock::now();
        if now < self.not_before {
            return Ok(Next::At(self.not_before));
        }
        let is_wanted = journal.wants_checkpoint();
        if !is_wanted && now < self.due {
            return Ok(Next::At(self.due));
        }
        self.due = now + INTERVAL;
        if (is_wanted || journal.has_entries()) && !journal.begin_checkpoint()? {
            self.not_before = clock::now() + PAUSE_WHEN_FULL;
        }
        Ok(Next::Now)
    }
}

impl Drop for Checkpointer {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Release);
        self.journal.checkpoint_wanted.wake_all();
        if let Some(worker) = self.worker.take() {
            worker.join();
        }
    }
}
