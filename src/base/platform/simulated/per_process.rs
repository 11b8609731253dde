//! The statics of [`per_process!`](crate::per_process) in a build that can simulate.

use super::seam::simulator;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Deref;

pub struct PerProcess<T: 'static> {
    real: T,
    initial: fn() -> T,
    /// The values by process. They are never freed, because a simulation starts a bounded number of processes.
    simulated: Mutex<BTreeMap<usize, &'static T>>,
}

impl<T> PerProcess<T> {
    pub const fn new(real: T, initial: fn() -> T) -> PerProcess<T> {
        PerProcess { real, initial, simulated: Mutex::new(BTreeMap::new()) }
    }

    fn of(&self, process: usize) -> &T {
        self.simulated.lock().entry(process).or_insert_with(|| Box::leak(Box::new((self.initial)())))
    }
}

impl<T> Deref for PerProcess<T> {
    type Target = T;

    fn deref(&self) -> &T {
        simulator().map_or(&self.real, |simulator| self.of(simulator.process_number()))
    }
}
