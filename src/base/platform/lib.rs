//! The only room that talks to the machine: clock, disk, network, threads, random numbers. `clippy.toml` forbids the
//! direct calls everywhere else.
//!
//! ```text
//! a record on its way to the disk    log/ ─→ disk::free_space (is there room?) ─→ disk::File: write_at, sync_data
//! a process that may be dead         a connection breaks ─→ probe ─→ network: dial once ─→ refused: it is gone
//! work that waits for the disk       threads: a blocking job, or the steps of a worker
//! a call that only Linux has         os: its form for Linux, and a portable one for macOS
//! a cluster in one thread            simulated: each of these calls goes to the simulator
//! ```

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod address;
pub mod backoff;
pub mod bucket;
pub mod bugs;
pub mod clock;
pub mod disk;
pub mod http;
pub mod log_limit;
pub mod memory;
pub mod msk_iam;
pub mod network;
mod os;
pub mod probe;
pub mod process;
pub mod random;
pub mod service_manager;
pub mod simulated;
pub mod stop;
pub mod threads;
pub mod tls;
pub mod told_addresses;
