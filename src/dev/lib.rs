//! `highwater dev`: a cluster on this machine, whose nodes can be killed, paused and started again one by one.
//!
//! ```text
//! args ─┬→ up ─→ free_ports ─→ process (children) ─→ ready ─→ foreground, and demo with --demo ─→ stop
//!       ├→ control: status, kill, pause, resume, start, stop ─→ process, found by its pid file
//!       └→ add: the files of one more node ─→ control: start it
//! ```
//!
//! While a foreground `dev` runs, `start` and `stop` leave it a note in the cluster's directory, so that the nodes stay
//! its children. `highwater_cli::dev_cluster` describes that directory, because all commands find addresses there.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

mod add;
mod args;
mod control;
mod demo;
mod foreground;
mod free_ports;
mod process;
mod ready;
mod stop;
mod up;

pub use args::{Dev, run};
