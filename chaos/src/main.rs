//! Breaks a real Highwater cluster while clients use it, and checks what they saw. `README.md` says how to run it.
//!
//! ```text
//! args ─→ hub (namespaces; this program again inside them) ─→ run
//!   run: cluster (processes, network, disks)   workload (clients ─→ history)   faults (plan ─→ driver)
//!        ─→ verify (heal, read back, compare nodes) ─→ checker (pure) ─→ verdict
//!   with a mirror or a store: takeover (promote or restore, compare, go on) in place of verify alone
//!   with --soak: soak (many such runs on one cluster, churn, growth)
//! ```

#![allow(clippy::disallowed_methods, reason = "the platform seam is the broker's: this program stands outside it")]

mod admin;
mod args;
mod clock;
mod cluster;
mod early;
mod faults;
mod form;
mod hub;
mod logs;
mod mode;
mod run;
mod shell;
mod soak;
mod status;
mod store;
mod summary;
mod takeover;
mod verify;
mod workload;

use chaos_checker::{chance, checker, history};
use clap::Parser;
use std::process::ExitCode;

fn main() -> ExitCode {
    // A panic ends the program in every build profile. Otherwise the run would go on without the records of a dead
    // thread.
    let tell = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        tell(panic);
        std::process::abort();
    }));
    match hub::main(args::Args::parse()) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::from(hub::EXIT_FAILED)
        }
    }
}
