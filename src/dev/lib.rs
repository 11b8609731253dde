//! `highwater dev`: a cluster on this machine, whose nodes can be killed, paused and started again one by one.
//!
//! ```text
//! dev ──────────────→ args ─→ up ─→ folder (files, ports) ─→ process (children) ─→ ready ─→ foreground ─→ stop
//!                              └─ --demo ─→ demo: a producer and a consumer
//! dev kill 2, … ────→ args ─→ control ─→ process, found by pid file and checked by its command line
//!     start 2, stop ─→ a note in the folder, if a foreground `dev` runs the nodes: they stay its children
//! dev add ──────────→ args ─→ add ─→ folder: one more node ─→ control: start it
//! ```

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
