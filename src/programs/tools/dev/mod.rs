//! `highwater dev`: a cluster on this machine, whose nodes can be killed, paused and started again one by one.
//!
//! ```text
//! args ─┬→ up ─→ options ─→ free_ports ─→ process (children) ─→ ready ─→ start_message ─→ foreground, demo ─→ stop
//!       │    └→ for tests: a temporary directory, and an end with the parent
//!       ├→ control: status, kill, pause, resume, start, stop ─→ process, found by its pid file
//!       └→ add: the files of one more node ─→ control: start it
//! ```
//!
//! While a foreground `dev` runs, `start` and `stop` leave it a note in the cluster's directory, so that the nodes stay
//! its children. `highwater_cli::dev_cluster` describes that directory, because all commands find addresses there.

mod add;
mod args;
mod control;
mod demo;
mod foreground;
mod free_ports;
mod options;
mod parent;
mod process;
mod ready;
mod start_message;
mod stop;
mod temporary;
mod up;

pub use args::{Dev, run};
