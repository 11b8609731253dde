//! The threads of jobs and workers, each on a fiber. A thread runs until it waits, or until it lets others run.
//!
//! A disk operation takes effect at once, and its time is added to the thread's debt. The thread pays when it lets
//! others run, where it holds no lock.

use super::native::{self, Fiber};
use super::queue::{self, Event, ProcessId};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// How often a thread that waits for a slow disk looks whether the disk was healed.
const SLOW_STEP: Duration = Duration::from_millis(100);

struct Thread {
    process: ProcessId,
    name: String,
    /// `None` while the thread runs.
    fiber: Option<Fiber>,
    runtime: Option<Handle>,
    /// Counts the times that the thread was resumed, so that events of an earlier wait do nothing.
    wait: u64,
    /// Whether the thread waits for a waker, and not only for its turn.
    is_blocked: bool,
    debt: Duration,
    /// The slowness of the disk, for each operation on a slow one. It may change while the thread pays.
    slow_debts: Vec<Rc<Cell<Duration>>>,
}

thread_local! {
    /// Never dropped, because that would unwind the fibers.
    static THREADS: &'static RefCell<BTreeMap<usize, Thread>> = Box::leak(Box::default());
    static STARTED: Cell<usize> = const { Cell::new(0) };
    static CURRENT: Cell<Option<usize>> = const { Cell::new(None) };
}

fn with<T>(number: usize, work: impl FnOnce(&mut Thread) -> T) -> Option<T> {
    THREADS.with(|threads| threads.borrow_mut().get_mut(&number).map(work))
}

pub(super) fn current() -> Option<usize> {
    CURRENT.get()
}

pub(super) fn spawn(name: &str, body: Box<dyn FnOnce() + Send>) -> usize {
    let (number, process) = (STARTED.replace(STARTED.get() + 1), queue::running());
    let (fiber, runtime) = (Some(Fiber::new(body)), Handle::try_current().ok());
    let thread = Thread {
        process,
        name: name.into(),
        fiber,
        runtime,
        wait: 0,
        is_blocked: false,
        debt: Duration::ZERO,
        slow_debts: Vec::new(),
    };
    thread.schedule(number, queue::wake_up_time());
    THREADS.with(|threads| threads.borrow_mut().insert(number, thread));
    number
}

/// Runs a thread until it waits again, unless it was resumed since the wait with this number began.
pub(super) fn resume(number: usize, wait: u64) {
    let take = |thread: &mut Thread| {
        let fiber = thread.fiber.take_if(|_| thread.wait == wait)?;
        (thread.wait, thread.is_blocked) = (wait + 1, false);
        Some((fiber, thread.runtime.clone()))
    };
    let Some((fiber, runtime)) = with(number, take).flatten() else { return };
    let (outer, _context) = (CURRENT.replace(Some(number)), runtime.as_ref().map(Handle::enter));
    match fiber.resume() {
        Some(fiber) => drop(with(number, |thread| thread.fiber = Some(fiber))),
        None => drop(THREADS.with(|threads| threads.borrow_mut().remove(&number))),
    }
    CURRENT.set(outer);
}

/// Adds the time of a disk operation to the running thread's debt. Operations of tasks take no time.
pub(super) fn charge(time: Duration, slowness: &Rc<Cell<Duration>>) {
    let add = |thread: &mut Thread| {
        thread.debt += time;
        thread.slow_debts.extend((!slowness.get().is_zero()).then(|| slowness.clone()));
    };
    current().and_then(|number| with(number, add));
}

pub(super) fn let_others_run() {
    let Some(number) = current() else { return };
    let take = |thread: &mut Thread| (std::mem::take(&mut thread.debt), std::mem::take(&mut thread.slow_debts));
    let (debt, slow_debts) = with(number, take).unwrap_or_default();
    let pause = |time: Duration| {
        with(number, |thread| thread.schedule(number, time));
        native::suspend();
        time
    };
    pause(debt + queue::wake_up_time() / 4);
    for slowness in slow_debts {
        let mut waited = Duration::ZERO;
        while waited < slowness.get() {
            waited += pause(SLOW_STEP.min(slowness.get() - waited));
        }
    }
}

/// Waits until `poll` is ready, or the deadline has come.
pub(super) fn block(deadline: Option<Instant>, poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>) {
    let Some(number) = current() else { return block_task(deadline, poll) };
    let waker = Waker::from(Arc::new(ThreadWaker(number)));
    while poll(&mut Context::from_waker(&waker)).is_pending() {
        let left = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        if left.is_some_and(|left| left.is_zero()) {
            return;
        }
        with(number, |thread| {
            thread.is_blocked = true;
            left.inspect(|left| thread.schedule(number, thread.process.host().true_span(*left)));
        });
        native::suspend();
    }
}

/// A task cannot stop in the middle. So the threads of its process run inside its wait, and no time passes.
fn block_task(deadline: Option<Instant>, poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>) {
    let mut last = 0;
    while poll(&mut Context::from_waker(Waker::noop())).is_pending() && deadline.is_none() {
        let next = THREADS.with(|threads| {
            let threads = threads.borrow();
            let in_turn = threads.range(last + 1..).chain(threads.range(..=last));
            let mut ours = in_turn.filter(|(_, thread)| thread.process == queue::running());
            ours.find(|(_, thread)| !thread.is_blocked).map(|(number, thread)| (*number, thread.wait))
        });
        let (number, wait) = next.unwrap_or_else(|| panic!("a task waits, and so do all threads: {:?}", names()));
        resume(number, wait);
        last = number;
    }
}

fn names() -> Vec<String> {
    let ours = |thread: &Thread| (thread.process == queue::running()).then(|| thread.name.clone());
    THREADS.with(|threads| threads.borrow().values().filter_map(ours).collect())
}

impl Thread {
    fn schedule(&self, number: usize, delay: Duration) {
        queue::schedule(delay, Event::Resume { process: self.process, thread: number, wait: self.wait });
    }
}

struct ThreadWaker(usize);

impl Wake for ThreadWaker {
    fn wake(self: Arc<Self>) {
        with(self.0, |thread| {
            if std::mem::take(&mut thread.is_blocked) {
                thread.schedule(self.0, queue::wake_up_time());
            }
        });
    }
}
