//! This process with its memory, CPU time and stop, and other processes of the machine.

use super::os::{Os, OsCalls};
pub use super::os::{RunState, Usage};
use super::simulated::{self, if_simulated};
use rustix::fd::OwnedFd;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, getpid, getppid, kill_process};
use std::ffi::OsStr;
use std::io;
use std::sync::Once;

/// Returns the memory and CPU time of this process, as the kernel counts them.
pub fn usage() -> io::Result<Usage> {
    if_simulated!(|_| Err(io::ErrorKind::NotFound.into()));
    Os::usage()
}

/// Returns the limit on open files and sockets that is in force; `None` if there is none.
pub fn open_files_limit() -> Option<u64> {
    if_simulated!(|_| super::disk::raise_open_files_limit().ok());
    rustix::process::getrlimit(rustix::process::Resource::Nofile).current
}

/// Counts the open files and sockets of this process.
#[allow(clippy::disallowed_methods, reason = "only this module may call it")]
pub fn count_open_files() -> io::Result<u64> {
    if_simulated!(|_| Ok(0));
    Ok(std::fs::read_dir("/dev/fd")?.count() as u64)
}

/// Returns how many threads of this process can run at once.
pub fn cores() -> usize {
    if simulated::is_running() { 2 } else { std::thread::available_parallelism().map_or(1, usize::from) }
}

/// Sends SIGTERM to this process. Further calls do nothing, because a second signal would cut the clean stop short.
pub fn request_stop() {
    static REQUESTED: Once = Once::new();
    if_simulated!(|simulator| simulator.request_stop());
    // A process may always signal itself.
    REQUESTED.call_once(|| kill_process(getpid(), Signal::TERM).unwrap_or_default());
}

/// Arranges that this process is killed when its parent ends. Returns false if `parent` is not its parent any more.
pub fn die_with_parent(parent: Pid) -> bool {
    // The parent may also end between the first check and the arrangement.
    getppid() == Some(parent) && Os::die_with_parent(parent).is_ok() && getppid() == Some(parent)
}

/// Another process of this machine.
///
/// A pid names a process only until the process ends. So signals go through a handle where the system has one. Open the
/// process first and check its arguments afterwards; signals then reach that process or none.
#[derive(Debug)]
pub struct OtherProcess {
    pub pid: Pid,
    handle: Option<OwnedFd>,
}

impl OtherProcess {
    /// Also succeeds if no process has this pid. Its state is then [`RunState::Ended`].
    pub fn open(pid: Pid) -> OtherProcess {
        OtherProcess { pid, handle: Os::process_handle(pid) }
    }

    /// Tells whether the process runs, and its command line has these arguments, one after the other.
    pub fn has_arguments(&self, arguments: &[&OsStr]) -> io::Result<bool> {
        Os::has_arguments(self.pid, arguments)
    }

    pub fn state(&self) -> io::Result<RunState> {
        Os::run_state(self.pid)
    }

    /// Sends a signal. It is no error if the process has ended meanwhile.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        match Os::send_signal(self.pid, self.handle.as_ref(), signal) {
            Ok(()) | Err(Errno::SRCH) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}
