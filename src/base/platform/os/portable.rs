//! The calls on a system that has only POSIX, such as macOS. They keep every promise, but are slower than Linux's.
//!
//! | Linux | here |
//! |---|---|
//! | `openat2`, `preadv2` | Nothing counts as cached, so a blocking thread opens and reads the file. |
//! | `fallocate` | The caller lengthens the file, or writes zeros where it needs the blocks. |
//! | `syncfs` | No file system is known to honour it, so each file is synced. |
//! | `pidfd`, `/proc` | `kill`, `ps` and `sysctl`. |

use super::calls::{OsCalls, RunState, Usage};
use rustix::fd::OwnedFd;
use rustix::io::Errno;
use rustix::process::{self, Pid, Signal};
use rustix::time::{ClockId, clock_gettime};
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

const BOOT_ID: &str = if cfg!(target_os = "linux") { "kernel.random.boot_id" } else { "kern.bootsessionuuid" };
const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Portable;

impl OsCalls for Portable {
    /// The hard limit of macOS is unlimited, but it may refuse more than its OPEN_MAX.
    const OPEN_FILES_MAX: u64 = 10_240;

    fn open_cached(_: &Path) -> io::Result<File> {
        Err(Errno::NOSYS.into())
    }

    fn read_cached(_: &File, _: &mut [u8], _: u64) -> rustix::io::Result<usize> {
        Err(Errno::OPNOTSUPP)
    }

    fn allocate(_: &File, _: Range<u64>, _: bool) -> rustix::io::Result<()> {
        Err(Errno::OPNOTSUPP)
    }

    fn set_direct(_: &File, _: bool) -> io::Result<()> {
        Err(Errno::INVAL.into())
    }

    fn sync_file_system(_: &File) -> io::Result<()> {
        Err(Errno::NOSYS.into())
    }

    fn file_system_type(_: &Path) -> Option<u32> {
        None
    }

    fn boot_id() -> io::Result<String> {
        let id = output_of("sysctl", &["-n", BOOT_ID])?;
        if id.is_empty() { Err(io::Error::other(format!("sysctl does not know {BOOT_ID}"))) } else { Ok(id) }
    }

    fn limit_unsent(_: &socket2::Socket, _: u32) -> io::Result<()> {
        Ok(())
    }

    fn machine_memory() -> io::Result<usize> {
        let number = |program, arguments| output_of(program, arguments)?.parse::<usize>().map_err(io::Error::other);
        number("sysctl", &["-n", "hw.memsize"])
            .or_else(|_| Ok(number("getconf", &["_PHYS_PAGES"])? * number("getconf", &["PAGESIZE"])?))
    }

    fn usage() -> io::Result<Usage> {
        let resident_kib: u64 = ps(process::getpid(), "rss=")?.parse().map_err(io::Error::other)?;
        let cpu = clock_gettime(ClockId::ProcessCPUTime).try_into().map_err(io::Error::other)?;
        Ok(Usage { resident_bytes: resident_kib * 1_024, cpu })
    }

    /// A thread watches the parent. A paused process cannot do that. But if it leads a process group, the end of its
    /// parent orphans that group, and the kernel then sends it SIGHUP and SIGCONT.
    fn die_with_parent(parent: Pid) -> io::Result<()> {
        let watch = move || {
            while process::getppid() == Some(parent) {
                std::thread::sleep(PARENT_CHECK_INTERVAL);
            }
            process::kill_process(process::getpid(), Signal::KILL)
        };
        std::thread::Builder::new().name("parent".into()).spawn(watch).map(drop)
    }

    fn process_handle(_: Pid) -> Option<OwnedFd> {
        None
    }

    fn send_signal(pid: Pid, _: Option<&OwnedFd>, signal: Signal) -> rustix::io::Result<()> {
        process::kill_process(pid, signal)
    }

    fn run_state(pid: Pid) -> io::Result<RunState> {
        Ok(RunState::of_letter(ps(pid, "stat=")?.bytes().next()))
    }

    /// `ps` joins the arguments with spaces. Each system replaces unprintable and non-ASCII bytes in its own way, so
    /// only the pieces between such bytes are compared.
    fn has_arguments(pid: Pid, arguments: &[&OsStr]) -> io::Result<bool> {
        let shown = format!("{} ", ps(pid, "args=")?);
        let wanted = format!(" {} ", arguments.join(OsStr::new(" ")).to_string_lossy());
        let mut pieces = wanted.split(|letter: char| !matches!(letter, ' '..='~') || letter == '\\');
        Ok(pieces.try_fold(shown.as_str(), |rest, piece| Some(rest.split_once(piece)?.1)).is_some())
    }
}

/// Returns one column of the process's row; empty once the process is gone.
fn ps(pid: Pid, column: &str) -> io::Result<String> {
    output_of("ps", &["-ww", "-o", column, "-p", &pid.as_raw_nonzero().to_string()])
}

/// Runs a program of the system, whatever the caller's PATH is. An exit code without a complaint is no failure, because
/// `ps` ends so if it finds no process.
fn output_of(program: &str, arguments: &[&str]) -> io::Result<String> {
    let mut command = Command::new(program);
    command.args(arguments).env_clear().env("PATH", "/bin:/usr/bin:/sbin:/usr/sbin").stdin(Stdio::null());
    let failed = |why: String| io::Error::other(format!("cannot run {program}: {why}"));
    let output = command.output().map_err(|error| failed(error.to_string()))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_string();
    let is_quiet_exit = output.status.code().is_some() && output.stderr.is_empty();
    if output.status.success() || is_quiet_exit {
        Ok(text(&output.stdout))
    } else {
        Err(failed(format!("{} ({})", text(&output.stderr), output.status)))
    }
}
