//! Workers: loops that run beside the runtime, one step at a time.
//!
//! A step may use the disk, but it never waits for new work or for a time. It returns [`Next`] instead, so all waiting
//! is in this file. Each worker has a thread of its own.

use super::condition::Condition;
use crate::clock;
use crate::simulated::{self, if_simulated};
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Instant;

pub trait Worker: Send + 'static {
    /// Does the work that is due. A step may also be called when nothing is due.
    fn step(&mut self) -> Next;
}

impl<F: FnMut() -> Next + Send + 'static> Worker for F {
    fn step(&mut self) -> Next {
        self()
    }
}

/// When a worker wants its next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    Now,
    /// After a wake-up. One that came during the step counts.
    WhenWoken,
    /// At this time, or after an earlier wake-up.
    At(Instant),
    /// Never. The worker is dropped.
    Done,
}

/// Tells workers of new work. Workers that serve one queue share a signal. Cheap to clone.
#[derive(Clone, Default)]
pub struct Signal(Arc<WakeUps>);

#[derive(Default)]
struct WakeUps {
    count: Mutex<u64>,
    counted: Condition,
}

impl Signal {
    /// Makes at least one worker begin a step after this call.
    pub fn wake(&self) {
        *self.0.count.lock() += 1;
        self.0.counted.notify_one();
    }

    /// Makes every worker begin a step after this call.
    pub fn wake_all(&self) {
        *self.0.count.lock() += 1;
        self.0.counted.notify_all();
    }
}

/// A started worker. Dropping the handle lets the worker go on.
pub struct WorkerHandle(Thread);

enum Thread {
    Real(JoinHandle<()>),
    /// The thread's number, and a channel that closes at its end.
    #[cfg(debug_assertions)]
    Simulated(usize, tokio::sync::oneshot::Receiver<()>),
}

impl WorkerHandle {
    /// Waits until the worker is done and dropped. Returns at once if the worker itself calls it.
    pub fn join(self) {
        match self.0 {
            Thread::Real(thread) if thread.thread().id() == thread::current().id() => {}
            // A panic aborts the process, so a join cannot fail.
            Thread::Real(thread) => drop(thread.join()),
            #[cfg(debug_assertions)]
            Thread::Simulated(number, ended) => {
                if simulated::seam::simulator().is_some_and(|simulator| simulator.thread_number() != Some(number)) {
                    simulated::seam::block_on(ended, None);
                }
            }
        }
    }
}

/// Starts a worker. Its first step needs no wake-up.
pub fn start(name: impl Into<String>, signal: &Signal, worker: impl Worker) -> io::Result<WorkerHandle> {
    let wake_ups = signal.0.clone();
    if_simulated!(|simulator| {
        let (alive, ended) = tokio::sync::oneshot::channel();
        let body = move || {
            run(worker, &wake_ups);
            drop(alive);
        };
        Ok(WorkerHandle(Thread::Simulated(simulator.spawn_thread(&name.into(), Box::new(body)), ended)))
    });
    let thread = thread::Builder::new().name(name.into()).spawn(move || run(worker, &wake_ups))?;
    Ok(WorkerHandle(Thread::Real(thread)))
}

fn run(mut worker: impl Worker, wake_ups: &WakeUps) {
    loop {
        let seen = *wake_ups.count.lock();
        let next = worker.step();
        simulated::let_others_run();
        match next {
            Next::Now => {}
            Next::WhenWoken => wake_ups.counted.wait_while(&mut wake_ups.count.lock(), |count| *count == seen),
            Next::At(time) => {
                let pause = time.saturating_duration_since(clock::now());
                wake_ups.counted.wait_while_for(&mut wake_ups.count.lock(), |count| *count == seen, pause);
            }
            Next::Done => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;
    use std::time::Duration;

    const DEADLINE: Duration = Duration::from_secs(10);

    #[test]
    fn a_wake_up_during_a_step_is_not_lost() {
        let (signal, (stepped, steps)) = (Signal::default(), channel());
        let own = signal.clone();
        let mut plan = [Next::WhenWoken, Next::At(clock::now() + 100 * DEADLINE)].into_iter();
        let step = move || {
            own.wake();
            stepped.send(()).unwrap();
            plan.next().unwrap_or(Next::Done)
        };
        let worker = start("test", &signal, step).unwrap();
        (0..3).for_each(|_| steps.recv_timeout(DEADLINE).unwrap());
        worker.join();
        assert!(steps.recv().is_err(), "the worker was dropped");
    }

    #[test]
    fn a_step_comes_at_its_time_without_a_wake_up() {
        let (stepped, steps) = channel();
        let due = clock::now() + Duration::from_millis(20);
        let mut plan = [Next::At(due)].into_iter();
        let step = move || {
            stepped.send(clock::now()).unwrap();
            plan.next().unwrap_or(Next::Done)
        };
        start("test", &Signal::default(), step).unwrap();
        steps.recv_timeout(DEADLINE).unwrap();
        assert!(steps.recv_timeout(DEADLINE).unwrap() >= due);
    }
}
