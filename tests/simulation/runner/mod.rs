//! The command line. It plays each run in a fresh process, so that no run sees the statics of another.
//!
//! ```text
//! command ─┬→ one run ──────────────────────┐
//!          ├→ many: seeds, plans, bugs ─────┼→ child: this program again ─→ director ─→ report
//!          └→ shrink: ever smaller plans ───┘
//! ```

pub mod child;
pub mod command;
mod many;
mod output;
mod shrink;
