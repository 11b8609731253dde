//! The loop that plays the events in the order of their times.

use super::host::Host;
use super::queue::{self, Event, ProcessId};
use super::{native, network, thread};
use std::cell::Cell;
use std::rc::Rc;

/// Seeds all chance of this process. Call it first, because libraries keep the first random bytes that they get.
pub fn seed(seed: u64) {
    queue::set_seed(seed);
    native::seed_entropy(queue::stream("entropy").number());
}

/// Runs `main` as the first process, on a host that no fault hits, and all that it starts. Returns its result.
pub fn run<T: 'static>(main: impl Future<Output = T> + 'static) -> T {
    let result = Rc::new(Cell::new(None));
    let shared = result.clone();
    let first = ProcessId::spawn(Host::add("director"), async move || {
        shared.set(Some(main.await));
        Ok(())
    });
    while first.is_alive() {
        play(queue::next().expect("a living process has a tick"));
    }
    result.take().expect("the first process ends only with its result")
}

fn play(event: Event) {
    let process = match event {
        Event::Deliver(pipe) => return network::deliver(pipe).into_iter().for_each(ProcessId::schedule_woken),
        Event::Tick(process, _) | Event::RunTasks(process, _) | Event::Wake(process, _) => process,
        Event::Resume { process, .. } => process,
    };
    if !process.admits(event) {
        return;
    }
    process.enter();
    match event {
        Event::Tick(_, runtime) => process.tick(runtime),
        Event::RunTasks(_, runtime) => drop(process.turn(runtime, 1)),
        Event::Resume { thread, wait, .. } => thread::resume(thread, wait),
        Event::Wake(_, sleeper) => queue::take_sleeper(sleeper).into_iter().for_each(std::task::Waker::wake),
        Event::Deliver(_) => {}
    }
    process.schedule_woken();
}
