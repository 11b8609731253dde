//! The `highwater` program: parses the command line, and runs a node or a command.
//!
//! ```text
//! main ─→ command ─┬→ highwater_tools::kafka_tools, if the program has the name of one of Kafka's scripts
//!                  ├→ serve ─→ log_output, readiness, highwater_broker
//!                  ├→ config: checks, converts and writes the files of nodes
//!                  ├→ man, completions
//!                  └→ highwater_cli, or highwater_tools: bench, dev, kubernetes, top
//! ```

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod command;
mod completions;
mod config;
pub mod log_output;
mod man;
mod readiness;
mod serve;
