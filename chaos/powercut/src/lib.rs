//! Simulates a power cut for a process that was killed: undoes all changes that it never synced.
//!
//! The page cache outlives a `kill -9`, so a program that forgets an fsync passes every kill test. Here a library
//! that is preloaded into the process (`shim/`) keeps an undo journal, and [`rewind`] plays it back after the kill.
//!
//! ```text
//! process ─ open, write, rename … ─→ shim ─→ recorder ─→ journal (on tmpfs) ─→ the real call
//!                                              ↑ control file: a failing disk, a full one
//! kill -9 ─→ rewind(journal, policy) ─→ the root as a power cut might have left it ─→ start again
//! ```
//!
//! The model is the harshest that POSIX allows and a disk can do:
//! - A file's bytes and length become durable by fsync or fdatasync of that file, through any descriptor. Only those
//!   that were written before the sync began count.
//! - A name becomes durable by fsync of its folder, even the name of a new file that was itself synced (ext4 is
//!   kinder). A rename within one folder is one step. Between two folders each half waits for its own folder, so the
//!   file may be seen under both names or under none.
//! - sync_file_range makes nothing durable.
//! - After a failed sync no later one makes that file durable.
//!
//! Not covered: mmap'ed writes, io_uring, O_SYNC (treated as no sync), calls made without the C library, modes and
//! times.

mod control;
mod entry;
mod layout;
pub mod recorder;
mod rewind;
pub mod sys;

pub use control::{Fault, root_of, set_faults};
pub use rewind::{Policy, Rewound, forget, lose, rewind};

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

/// Exit code of a process that could not keep its journal.
pub const EXIT_JOURNAL_FAILED: i32 = 99;

const SHIM_FILE: &str = "libpowercut_shim.so";

pub const JOURNAL_VARIABLE: &str = "HIGHWATER_POWERCUT_JOURNAL";
pub const ROOT_VARIABLE: &str = "HIGHWATER_POWERCUT_ROOT";
/// If set to 1, syncs make nothing durable.
pub const FORGET_SYNCS_VARIABLE: &str = "HIGHWATER_POWERCUT_FORGET_SYNCS";
/// If set to a number N, the process is killed during its Nth write, sync or change of a name.
pub const END_AT_VARIABLE: &str = "HIGHWATER_POWERCUT_END_AT";

/// Returns the environment that puts a process under the shim. The shim removes it before the process's `main`, so
/// neither the process nor its children see it. `journal` should be on tmpfs. One journal serves one process at a
/// time.
pub fn environment(shim: &Path, journal: &Path, root: &Path) -> [(&'static str, OsString); 3] {
    [("LD_PRELOAD", shim.into()), (JOURNAL_VARIABLE, journal.into()), (ROOT_VARIABLE, root.into())]
}

/// Returns the shim beside the running program. `cargo build -p powercut-shim` with the same profile puts it there.
pub fn shim() -> io::Result<PathBuf> {
    let beside = std::env::current_exe()?.with_file_name(SHIM_FILE);
    beside.exists().then_some(beside).ok_or_else(|| {
        let message = format!("{SHIM_FILE} is not beside this program; build it: cargo build -p powercut-shim");
        io::Error::new(io::ErrorKind::NotFound, message)
    })
}

/// Builds the shim in the running test's own profile and returns its path. Tests need this, because cargo does not
/// build a library that is only preloaded.
pub fn build_shim() -> io::Result<PathBuf> {
    let program = std::env::current_exe()?;
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    // The depth of a test below the folder of its profile differs between versions of cargo.
    let profile = program.ancestors().find(|folder| folder.join(".cargo-lock").exists());
    let profile = profile.ok_or_else(|| io::Error::other("the running test is not in a target folder"))?;
    let mut build = std::process::Command::new(cargo);
    build.args(["build", "--quiet", "--package", "powercut-shim"]).current_dir(env!("CARGO_MANIFEST_DIR"));
    if let Some(target) = profile.parent() {
        build.env("CARGO_TARGET_DIR", target);
    }
    if profile.ends_with("release") {
        build.arg("--release");
    }
    match build.status()?.success() {
        true => Ok(profile.join(SHIM_FILE)),
        false => Err(io::Error::other("cannot build the shim")),
    }
}
