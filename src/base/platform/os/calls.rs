//! The calls that each operating system has to supply, and their data.

use rustix::fd::OwnedFd;
use rustix::process::{Pid, Signal};
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

/// A system that lacks a call returns the error that Linux gives where a file system lacks it. Callers then take a
/// slower way.
pub(crate) trait OsCalls {
    /// The highest limit on open files that a process may ask for, if its hard limit does not tell.
    const OPEN_FILES_MAX: u64;

    /// Opens a file to read and to write, but only if the kernel has its whole path in memory.
    fn open_cached(path: &Path) -> io::Result<File>;
    /// Reads only bytes that are in the page cache.
    fn read_cached(file: &File, buffer: &mut [u8], position: u64) -> rustix::io::Result<usize>;
    /// Reserves blocks. The file grows with zeros, unless it `keeps_length`.
    fn allocate(file: &File, bytes: Range<u64>, keeps_length: bool) -> rustix::io::Result<()>;
    /// Makes writes go past the page cache, or through it.
    fn set_direct(file: &File, is_direct: bool) -> io::Result<()>;
    /// Makes everything durable on the file system that holds `file`.
    fn sync_file_system(file: &File) -> io::Result<()>;
    /// Returns Linux's number for the type of the file system of `path`.
    fn file_system_type(path: &Path) -> Option<u32>;
    /// Returns a text that changes when the machine starts again.
    fn boot_id() -> io::Result<String>;

    /// Makes writes wait while the socket has this many bytes that it could not send yet, if the system can do that.
    fn limit_unsent(socket: &socket2::Socket, bytes: u32) -> io::Result<()>;

    /// Returns the bytes of RAM that the machine has.
    fn machine_memory() -> io::Result<usize>;
    fn usage() -> io::Result<Usage>;
    /// Arranges that this process is killed when `parent` ends.
    fn die_with_parent(parent: Pid) -> io::Result<()>;
    /// Returns a handle that keeps naming this process after its pid was reused, if the system has such handles.
    fn process_handle(pid: Pid) -> Option<OwnedFd>;
    fn send_signal(pid: Pid, handle: Option<&OwnedFd>, signal: Signal) -> rustix::io::Result<()>;
    fn run_state(pid: Pid) -> io::Result<RunState>;
    /// Tells whether the command line of a running process has these arguments, one after the other.
    fn has_arguments(pid: Pid, arguments: &[&OsStr]) -> io::Result<bool>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// Memory that is in RAM now, pages shared with others included.
    pub resident_bytes: u64,
    /// Time of all threads, user and system, since the process started.
    pub cpu: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunState {
    Running,
    Paused,
    /// The process is gone, or has ended and waits for its parent to notice.
    Ended,
}

impl RunState {
    /// Reads the letter that both `ps` and `/proc` show. A process that is gone has none.
    pub(super) fn of_letter(letter: Option<u8>) -> RunState {
        match letter {
            None | Some(b'Z' | b'X') => RunState::Ended,
            Some(b'T') => RunState::Paused,
            Some(_) => RunState::Running,
        }
    }
}
