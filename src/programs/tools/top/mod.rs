//! `highwater top`: the live view of a cluster in a terminal, or one snapshot of it.
//!
//! ```text
//! command ─→ source: a snapshot from the admin port ─┬→ live ─→ state (keys), screen ─→ tables
//!                                                    └→ plain ─→ tables, or JSON     (a pipe, --once, -o json)
//! ```

mod command;
mod live;
mod plain;
mod screen;
mod source;
mod state;
mod tables;

pub use command::{Top, run};
