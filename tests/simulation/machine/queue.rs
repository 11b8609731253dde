//! The time of the simulation, the events that are due later, and the seeded chance that orders them.

use chaos_checker::chance::{Random, mix};
use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::future::poll_fn;
use std::ops::Range;
use std::task::{Poll, Waker};
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessId(pub(super) usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Event {
    /// Lets a runtime fire its timers.
    Tick(ProcessId, usize),
    /// Lets a runtime run the tasks that were woken from outside.
    RunTasks(ProcessId, usize),
    /// Resumes a thread, unless the number of its waits has changed.
    Resume { process: ProcessId, thread: usize, wait: u64 },
    /// Ends a [`sleep`].
    Wake(ProcessId, usize),
    /// Hands the due segments of one direction of a connection to their receiver.
    Deliver(usize),
}

#[derive(Default)]
struct Queue {
    /// Nanoseconds and a serial number order the events.
    events: BinaryHeap<Reverse<(u64, u64, Event)>>,
    serial: u64,
    sleepers: Vec<Option<Waker>>,
    free_sleepers: Vec<usize>,
}

thread_local! {
    static NOW_NS: Cell<u64> = const { Cell::new(0) };
    static SEED: Cell<u64> = const { Cell::new(0) };
    static RUNNING: Cell<ProcessId> = const { Cell::new(ProcessId(0)) };
    static CHANCE: RefCell<Random> = RefCell::new(stream("machine"));
    static QUEUE: RefCell<Queue> = RefCell::default();
}

pub(super) fn set_seed(seed: u64) {
    SEED.set(seed);
}

/// Returns the chance of one part of the run. Parts with different names do not disturb each other's numbers.
pub fn stream(name: &str) -> Random {
    Random::new(name.bytes().fold(mix(SEED.get()), |state, byte| mix(state ^ u64::from(byte))))
}

/// Draws from the chance of the machine itself.
pub(super) fn between(range: Range<u64>) -> u64 {
    CHANCE.with_borrow_mut(|chance| chance.between(range.start, range.end.max(range.start + 1)))
}

pub(super) fn one_in(count: u64) -> bool {
    between(0..count) == 0
}

pub(super) fn micros(range: Range<u64>) -> Duration {
    Duration::from_micros(between(range))
}

/// Returns a time around `usual`. One in a hundred is up to ten times as long.
pub(super) fn around(usual: Duration) -> Duration {
    let percent = if one_in(100) { between(150..1_000) } else { between(50..150) };
    Duration::from_nanos(usual.as_nanos() as u64 * percent / 100)
}

/// Returns the true time since the run began. The clocks of the hosts may differ from it.
pub fn now() -> Duration {
    Duration::from_nanos(NOW_NS.get())
}

/// Returns [`now`] as the history has it.
pub fn now_ms() -> u32 {
    now().as_millis() as u32
}

/// Returns the process whose code is running.
pub(super) fn running() -> ProcessId {
    RUNNING.get()
}

pub(super) fn set_running(process: ProcessId) {
    RUNNING.set(process);
}

pub(super) fn schedule(delay: Duration, event: Event) {
    QUEUE.with_borrow_mut(|queue| {
        queue.serial += 1;
        queue.events.push(Reverse((NOW_NS.get() + delay.as_nanos() as u64, queue.serial, event)));
    });
}

/// Moves the time to the next event, and returns it.
pub(super) fn next() -> Option<Event> {
    let Reverse((due_ns, _, event)) = QUEUE.with_borrow_mut(|queue| queue.events.pop())?;
    NOW_NS.set(due_ns);
    Some(event)
}

/// Waits for a span of true time. Unlike tokio's timers, it is exact to the nanosecond.
pub async fn sleep(pause: Duration) {
    let (due, mut registered) = (now() + pause, None::<Waker>);
    poll_fn(|context| {
        if now() >= due {
            return Poll::Ready(());
        }
        if !registered.as_ref().is_some_and(|waker| waker.will_wake(context.waker())) {
            let sleeper = add_sleeper(registered.insert(context.waker().clone()).clone());
            schedule(due - now(), Event::Wake(running(), sleeper));
        }
        Poll::Pending
    })
    .await
}

fn add_sleeper(waker: Waker) -> usize {
    QUEUE.with_borrow_mut(|queue| {
        let place = queue.free_sleepers.pop().unwrap_or(queue.sleepers.len());
        queue.sleepers.resize(queue.sleepers.len().max(place + 1), None);
        queue.sleepers[place] = Some(waker);
        place
    })
}

pub(super) fn take_sleeper(place: usize) -> Option<Waker> {
    QUEUE.with_borrow_mut(|queue| {
        queue.free_sleepers.push(place);
        queue.sleepers[place].take()
    })
}

/// Returns the time that a kernel takes to run a thread that was woken. Now and then it runs others for a while.
pub(super) fn wake_up_time() -> Duration {
    if one_in(1_000) { micros(1_000..20_000) } else { micros(5..200) }
}
