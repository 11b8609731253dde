//! `highwater apply` and `highwater export`: a cluster's objects in files (docs/operate/declare.md).
//!
//! ```text
//! files ─→ read ─→ declaration ─┐
//!                               ├→ plan ─→ calls: verify ─→ report, consent ─→ calls: execute ─→ plan again
//! admin API ─→ state ───────────┤
//!                               └→ export ─→ writer
//! ```
//!
//! `plan` is pure. `apply` is the main path, and reports success only once a new plan is empty.

#![allow(clippy::disallowed_methods, reason = "the command line stands outside a node")]

pub mod apply;
mod calls;
pub mod declaration;
pub mod error;
pub mod export;
mod plan;
pub mod read;
mod report;
mod state;
mod step;
mod writer;
