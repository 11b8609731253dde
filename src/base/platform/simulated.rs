//! The seam at which the simulator in `tests/simulation` takes the place of the machine.
//!
//! Other crates use the five functions of this file and [`per_process!`](crate::per_process). In a release build
//! they are constants, so no code that depends on them is compiled in. Every debug build has the seam, so that the
//! simulator needs no second build of the broker. The simulator implements the traits in `seam`, and replaces the
//! clocks and the random numbers of the C library itself.

#[cfg(debug_assertions)]
pub mod per_process;
#[cfg(debug_assertions)]
pub mod seam;
#[cfg(debug_assertions)]
pub(crate) mod sockets;

use std::any::Any;

/// In a simulation, returns from the calling function with a result that the simulator gives.
macro_rules! if_simulated {
    (|$simulator:pat_param| $result:expr) => {
        #[cfg(debug_assertions)]
        if let Some($simulator) = $crate::simulated::seam::simulator() {
            return $result;
        }
    };
}
pub(crate) use if_simulated;

/// Whether this process is a simulation.
#[inline(always)]
pub fn is_running() -> bool {
    if_simulated!(|_| true);
    false
}

/// Counts that a run has reached a rare branch which writes no log line. `tests/simulation/branches.rs` lists the names.
#[inline(always)]
pub fn reached(_branch: &'static str) {
    if_simulated!(|simulator| simulator.reached(_branch));
}

/// Returns `usual`, or the value that the seed has chosen in its place, so that a short run reaches the limit.
#[inline(always)]
pub fn limit(_name: &'static str, usual: u64) -> u64 {
    if_simulated!(|simulator| simulator.limit(_name).unwrap_or(usual));
    usual
}

/// Shows the simulator a change of `subject`, so that it can check the rules at once. It knows both by their types.
#[inline(always)]
pub fn observe<Change: Any>(_subject: &dyn Any, _change: impl FnOnce() -> Change) {
    if_simulated!(|simulator| simulator.observe(_subject, &_change()));
}

/// Marks a place where a job or a worker holds no lock. In a simulation, other threads run here for as long as the
/// thread's disk operations have taken. Between such places, a simulated thread is not interrupted.
#[inline(always)]
pub fn let_others_run() {
    if_simulated!(|simulator| simulator.let_others_run());
}

/// Declares a static of which each simulated process has its own. Use it where the value changes what a node does.
#[cfg(not(debug_assertions))]
#[macro_export]
macro_rules! per_process {
    (static $name:ident: $type:ty = $value:expr;) => {
        static $name: $type = $value;
    };
}

/// Declares a static of which each simulated process has its own. Use it where the value changes what a node does.
#[cfg(debug_assertions)]
#[macro_export]
macro_rules! per_process {
    (static $name:ident: $type:ty = $value:expr;) => {
        static $name: $crate::simulated::per_process::PerProcess<$type> =
            $crate::simulated::per_process::PerProcess::new($value, || $value);
    };
}
