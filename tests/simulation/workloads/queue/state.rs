//! The state that the workers share with the workload.

use crate::report;
use crate::run::{Progress, Run};
use crate::workloads::plain::Traffic;
use chaos_checker::history::History;
use chaos_checker::history::queue::QueueHistory;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

pub const GROUP: &str = "queue";
pub const TOPIC: &str = "queue";
pub const DEAD_LETTERS: &str = "dlq.queue";
pub const SESSION_MS: u32 = 6_000;
/// The group's lock duration. It covers the checker's `LOCK_MS` even on a clock that runs 30 % fast.
pub const LOCK_DURATION_MS: u64 = 4_000;
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The time after a healing within which the workers go on. A reset may first wait for the sessions of dead workers.
pub const PROGRESS_MAX: Duration = Duration::from_secs(45);

pub struct Queue {
    pub run: Rc<Run>,
    pub traffic: Rc<Traffic>,
    /// Holds the deliveries that count since the last reset.
    pub history: RefCell<QueueHistory>,
    /// The start offsets that the last reset has set.
    pub reset_starts: RefCell<BTreeMap<i32, i64>>,
    /// The offsets over which resets have moved the start of each partition.
    pub skipped: RefCell<Vec<(i32, Range<i64>)>>,
    /// Moves for a partition when an acceptance is confirmed.
    pub progress: Vec<Rc<Progress>>,
    /// Tells the workers to leave the group, and to wait.
    pub is_paused: Cell<bool>,
    pub is_over: Cell<bool>,
    /// The workers that have started and not ended.
    pub running: Cell<usize>,
}

impl Queue {
    pub fn wants_workers(&self) -> bool {
        !self.is_paused.get() && !self.is_over.get()
    }

    /// Judges the deliveries. Lost records show only at the end, when the history has the records and the starts.
    pub fn judge(&self) -> chaos_checker::checker::Counts {
        report::judge(&History { queue: self.history.borrow().clone(), ..History::default() })
    }
}
