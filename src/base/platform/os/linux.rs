//! The calls on Linux. Those that an old kernel lacks fail, and their callers take the portable way.

use super::calls::{OsCalls, RunState, Usage};
use rustix::fd::OwnedFd;
use rustix::fs::{CWD, FallocateFlags, Mode, OFlags, ResolveFlags};
use rustix::process::{self, Pid, PidfdFlags, Signal};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, IoSliceMut};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;

/// Linux reports CPU time to user space in hundredths of a second (USER_HZ). The rate of the kernel's own clock does
/// not matter.
const TICK_MS: u64 = 10;
/// Attempts to read the command line of a process that has just started, one each millisecond.
const COMMAND_LINE_ATTEMPTS: u32 = 500;

pub(crate) struct Linux;

impl OsCalls for Linux {
    const OPEN_FILES_MAX: u64 = u64::MAX;

    fn open_cached(path: &Path) -> io::Result<File> {
        Ok(rustix::fs::openat2(CWD, path, OFlags::RDWR | OFlags::CLOEXEC, Mode::empty(), ResolveFlags::CACHED)?.into())
    }

    fn read_cached(file: &File, buffer: &mut [u8], position: u64) -> rustix::io::Result<usize> {
        rustix::io::preadv2(file, &mut [IoSliceMut::new(buffer)], position, rustix::io::ReadWriteFlags::NOWAIT)
    }

    fn allocate(file: &File, bytes: Range<u64>, keeps_length: bool) -> rustix::io::Result<()> {
        let flags = if keeps_length { FallocateFlags::KEEP_SIZE } else { FallocateFlags::empty() };
        rustix::fs::fallocate(file, flags, bytes.start, bytes.end - bytes.start)
    }

    fn set_direct(file: &File, is_direct: bool) -> io::Result<()> {
        let mut flags = rustix::fs::fcntl_getfl(file)?;
        flags.set(OFlags::DIRECT, is_direct);
        Ok(rustix::fs::fcntl_setfl(file, flags)?)
    }

    fn sync_file_system(file: &File) -> io::Result<()> {
        Ok(rustix::fs::syncfs(file)?)
    }

    fn file_system_type(path: &Path) -> Option<u32> {
        rustix::fs::statfs(path).ok().map(|found| found.f_type as u32)
    }

    fn boot_id() -> io::Result<String> {
        Ok(fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_string())
    }

    fn limit_unsent(socket: &socket2::Socket, bytes: u32) -> io::Result<()> {
        socket.set_tcp_notsent_lowat(bytes)
    }

    fn machine_memory() -> io::Result<usize> {
        let machine = rustix::system::sysinfo();
        Ok((machine.totalram as usize).saturating_mul(machine.mem_unit as usize))
    }

    fn usage() -> io::Result<Usage> {
        let read = |path: &str| fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        let (status, stat) = (read("/proc/self/status")?, read("/proc/self/stat")?);
        let odd =
            |what| io::Error::new(io::ErrorKind::InvalidData, format!("/proc/self/{what} does not follow proc(5)"));
        Ok(Usage {
            resident_bytes: resident_bytes(&status).ok_or_else(|| odd("status"))?,
            cpu: cpu(&stat).ok_or_else(|| odd("stat"))?,
        })
    }

    /// The kernel sends SIGKILL, which ends a paused or hanging process too.
    fn die_with_parent(_: Pid) -> io::Result<()> {
        Ok(process::set_parent_process_death_signal(Some(Signal::KILL))?)
    }

    /// Linux before 5.3 has no such handles, and some containers forbid them.
    fn process_handle(pid: Pid) -> Option<OwnedFd> {
        process::pidfd_open(pid, PidfdFlags::empty()).ok()
    }

    fn send_signal(pid: Pid, handle: Option<&OwnedFd>, signal: Signal) -> rustix::io::Result<()> {
        match handle {
            Some(handle) => process::pidfd_send_signal(handle, signal),
            None => process::kill_process(pid, signal),
        }
    }

    fn run_state(pid: Pid) -> io::Result<RunState> {
        Ok(RunState::of_letter(state_letter(&proc_file(pid, "stat"))))
    }

    /// The kernel shows no command line for a moment after a program has started. So a process counts as having none
    /// only if it has ended, or keeps showing none.
    fn has_arguments(pid: Pid, arguments: &[&OsStr]) -> io::Result<bool> {
        for _ in 0..COMMAND_LINE_ATTEMPTS {
            let command = proc_file(pid, "cmdline");
            if !command.is_empty() || Self::run_state(pid)? == RunState::Ended {
                let all: Vec<&OsStr> = command.split(|byte| *byte == 0).map(OsStr::from_bytes).collect();
                return Ok(all.windows(arguments.len()).any(|some| some == arguments));
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(false)
    }
}

/// Reads a file of the process under /proc; empty once the process is gone.
fn proc_file(pid: Pid, name: &str) -> Vec<u8> {
    fs::read(format!("/proc/{}/{name}", pid.as_raw_nonzero())).unwrap_or_default()
}

/// Returns the state letter. It follows the program's name, which is in parentheses and may contain any character.
fn state_letter(stat: &[u8]) -> Option<u8> {
    let after = stat.iter().rposition(|byte| *byte == b')').map(|at| &stat[at + 1..])?;
    after.iter().find(|byte| **byte != b' ').copied()
}

/// `VmRSS:     1234 kB`
fn resident_bytes(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()?.checked_mul(1_024)
}

/// Reads fields 14 and 15, utime and stime. The second field is the program's name, which may hold anything: spaces and
/// parentheses, too.
fn cpu(stat: &str) -> Option<Duration> {
    let (_, after_name) = stat.rsplit_once(')')?;
    let mut fields = after_name.split_whitespace().skip(11);
    let mut ticks = || fields.next()?.parse::<u64>().ok();
    let all = ticks()?.checked_add(ticks()?)?;
    Some(Duration::from_millis(all.checked_mul(TICK_MS)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_files_are_read_whatever_the_program_is_called() {
        let stat = "12 (a b) c) S 1 12 12 0 -1 4194560 900 0 3 0 1234 66 0 0 20 0 9 0 5000 1000000 250";
        assert_eq!(cpu(stat), Some(Duration::from_secs(13)));
        let years = stat.replace("1234 66", "6000000000 4000000000");
        assert_eq!(cpu(&years), Some(Duration::from_secs(100_000_000)), "more ticks than 32 bits hold");
        assert_eq!(cpu("12 (a) S 1"), None);
        assert_eq!(resident_bytes("Name:\ta\nVmRSS:\t    2048 kB\nThreads:\t1\n"), Some(2 << 20));
        assert_eq!(resident_bytes("Name:\tVmRSS\n"), None);
        assert_eq!(state_letter(b"12 (odd) Z) S 1 12 12 0"), Some(b'S'));
        assert_eq!(state_letter(b"12 (high) S (x) T 1 1"), Some(b'T'));
        assert_eq!(state_letter(b""), None);
    }
}
