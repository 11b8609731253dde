//! Processes and their tokio runtimes. A process that has ended is never dropped, because a kill runs no destructors.

pub use super::queue::ProcessId;

use super::host::Host;
use super::queue::{self, Event};
use super::{disk, network};
use futures::future::BoxFuture;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use tokio::runtime::{Builder, Handle, LocalOptions, LocalRuntime, RuntimeMetrics};
use tokio::sync::watch;

/// The tasks that a runtime runs in one turn at most. A task that always wakes itself then cannot stop the time.
const TASKS_PER_TURN: u32 = 500;
/// How often a runtime looks at its timers. tokio does not tell when the next one is due.
const TICK_MICROS: std::ops::Range<u64> = 500..5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Death {
    /// The connections break, and the page cache stays.
    Kill,
    /// The host falls silent, and loses some or all of its unsynced changes.
    PowerCut,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The main function has returned.
    Exited(Result<(), String>),
    Died(Death),
}

struct Process {
    host: Host,
    runtimes: RefCell<Vec<Option<Rc<Runtime>>>>,
    /// The events that came during a pause; `None` while the process runs.
    deferred: RefCell<Option<Vec<Event>>>,
    is_alive: Cell<bool>,
    is_told_to_stop: watch::Sender<bool>,
    ending: watch::Sender<Option<Ending>>,
}

struct Runtime {
    tokio: LocalRuntime,
    metrics: RuntimeMetrics,
    is_scheduled: Cell<bool>,
    /// The task with whose end a side runtime is dropped.
    life: Option<tokio::task::JoinHandle<()>>,
}

thread_local! {
    static PROCESSES: RefCell<Vec<&'static Process>> = const { RefCell::new(Vec::new()) };
}

impl ProcessId {
    /// Starts a process, and the host too if it is off. `main` is called inside the process.
    pub fn spawn<F: Future<Output = Result<(), String>>>(host: Host, main: impl FnOnce() -> F + 'static) -> ProcessId {
        network::power_on(host);
        let process = Process {
            host,
            runtimes: RefCell::default(),
            deferred: RefCell::default(),
            is_alive: Cell::new(true),
            is_told_to_stop: watch::Sender::new(false),
            ending: watch::Sender::new(None),
        };
        let id = PROCESSES.with_borrow_mut(|processes| {
            processes.push(Box::leak(Box::new(process)));
            ProcessId(processes.len() - 1)
        });
        let caller = queue::running();
        id.enter();
        id.add_runtime(None).tokio.spawn_local(async move { id.end(Ending::Exited(main().await)) });
        caller.enter();
        id
    }

    pub fn current() -> ProcessId {
        queue::running()
    }

    pub fn host(self) -> Host {
        self.get().host
    }

    pub fn is_alive(self) -> bool {
        self.get().is_alive.get()
    }

    pub fn is_paused(self) -> bool {
        self.get().deferred.borrow().is_some()
    }

    /// Sends SIGSTOP. The host still accepts connections and bytes.
    pub fn pause(self) {
        self.get().deferred.borrow_mut().get_or_insert_default();
    }

    /// Sends SIGCONT.
    pub fn resume(self) {
        for event in self.get().deferred.take().unwrap_or_default() {
            queue::schedule(queue::micros(0..1_000), event);
        }
    }

    /// Sends SIGTERM.
    pub fn request_stop(self) {
        self.get().is_told_to_stop.send_replace(true);
    }

    pub async fn stop_requested(self) {
        let _ = self.get().is_told_to_stop.subscribe().wait_for(|is_told| *is_told).await;
    }

    /// Ends the process at once. A power cut also hits a host whose process has ended before.
    pub fn die(self, death: Death) {
        self.end(Ending::Died(death));
        if death == Death::PowerCut {
            network::power_off(self.host());
            disk::of(self.host(), disk::Disk::lose_power);
        }
    }

    pub async fn ended(self) -> Ending {
        let mut ending = self.get().ending.subscribe();
        ending.wait_for(Option::is_some).await.ok().and_then(|ending| ending.clone()).expect("the sender stays")
    }

    fn end(self, ending: Ending) {
        if self.get().is_alive.replace(false) {
            network::close_all(self, ending == Ending::Died(Death::PowerCut));
            self.get().ending.send_replace(Some(ending));
        }
    }

    /// Runs `work` as a part of this process, which then has its own statics.
    pub fn run_inside<T>(self, work: impl FnOnce() -> T) -> T {
        let caller = queue::running();
        self.enter();
        let result = work();
        self.schedule_woken();
        caller.enter();
        result
    }

    /// Makes this the running process.
    pub(super) fn enter(self) {
        queue::set_running(self);
        self.host().show_clocks();
    }

    /// Tells whether the process can handle `event` now. A paused one gets it later.
    pub(super) fn admits(self, event: Event) -> bool {
        let mut deferred = self.get().deferred.borrow_mut();
        deferred.iter_mut().for_each(|events| events.push(event));
        self.is_alive() && deferred.is_none()
    }

    pub(super) fn start_side_runtime(self, life: BoxFuture<'static, ()>) -> Handle {
        self.add_runtime(Some(life)).tokio.handle().clone()
    }

    fn add_runtime(self, life: Option<BoxFuture<'static, ()>>) -> Rc<Runtime> {
        let mut builder = Builder::new_current_thread();
        let tokio = builder.enable_time().event_interval(TASKS_PER_TURN).build_local(LocalOptions::default());
        let tokio = tokio.expect("a runtime without sockets needs nothing from the system");
        let life = life.map(|life| tokio.handle().spawn(life));
        let runtime = Rc::new(Runtime { metrics: tokio.metrics(), tokio, is_scheduled: Cell::new(false), life });
        let mut runtimes = self.get().runtimes.borrow_mut();
        queue::schedule(Duration::ZERO, Event::Tick(self, runtimes.len()));
        runtimes.push(Some(runtime.clone()));
        runtime
    }

    /// Fires the due timers of a runtime, and runs their tasks.
    pub(super) fn tick(self, number: usize) {
        if self.turn(number, 2) {
            queue::schedule(queue::micros(TICK_MICROS), Event::Tick(self, number));
        }
    }

    /// Lets a runtime run its tasks, and then look at its timers, `rounds` times. Returns whether it still exists.
    pub(super) fn turn(self, number: usize, rounds: usize) -> bool {
        let Some(runtime) = self.get().runtimes.borrow()[number].clone() else { return false };
        runtime.is_scheduled.set(false);
        runtime.tokio.block_on(async {
            for _ in 0..rounds {
                tokio::task::yield_now().await;
            }
        });
        let has_ended = runtime.life.as_ref().is_some_and(|life| life.is_finished());
        if has_ended {
            self.get().runtimes.borrow_mut()[number] = None;
        }
        !has_ended
    }

    /// Gives a turn to each runtime that has tasks which were woken from outside.
    pub(super) fn schedule_woken(self) {
        for (number, runtime) in self.get().runtimes.borrow().iter().enumerate() {
            let Some(runtime) = runtime else { continue };
            if !runtime.is_scheduled.get() && runtime.metrics.global_queue_depth() > 0 {
                runtime.is_scheduled.set(true);
                queue::schedule(queue::wake_up_time(), Event::RunTasks(self, number));
            }
        }
    }

    fn get(self) -> &'static Process {
        PROCESSES.with_borrow(|processes| processes[self.0])
    }
}
