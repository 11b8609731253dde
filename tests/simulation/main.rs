//! Runs real nodes with their clients and faults in one thread, from a seed. `README.md` says how to use it.
//!
//! ```text
//! runner: a seed ─→ plan: shape, workloads, faults ─→ a fresh process ─→ director
//! director ─┬→ cluster: the nodes, each `broker::run` in a process of the machine
//!           ├→ workloads ─→ clients ─→ history ─→ the checker of `chaos`
//!           ├→ faults, each at its time; then the healing
//!           └→ checks: progress, replicas, images ─→ report: the hash, or the failure with its story
//! inside: checks each change of a log, a replica or the metadata
//! machine: time, network, disks and threads
//! ```

#![allow(clippy::disallowed_methods, reason = "the platform seam is the broker's: this program stands outside it")]

mod branches;
mod checks;
mod clients;
mod cluster;
mod director;
mod faults;
mod inside;
mod machine;
mod plan;
mod report;
mod run;
mod runner;
mod workloads;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> std::process::ExitCode {
    machine::end_at_closed_pipe();
    runner::child::play_if_asked();
    runner::command::main()
}
