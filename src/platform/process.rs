//! Memory and CPU time of this process, as the kernel counts them, and its stop.

use super::disk;
use super::simulated::{self, if_simulated};
use rustix::process::{Signal, getpid, kill_process};
use std::io;
use std::path::Path;
use std::sync::Once;
use std::time::Duration;

/// Linux reports CPU time to user space in hundredths of a second (USER_HZ). The rate of the kernel's own clock does
/// not matter.
const TICK_MS: u64 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// Memory that is in RAM now, pages shared with others included.
    pub resident_bytes: u64,
    /// Time of all threads, user and system, since the process started.
    pub cpu: Duration,
}

/// Reads `/proc/self`; an error where there is none.
pub fn usage() -> io::Result<Usage> {
    let read = |path: &str| {
        let bytes = disk::read_file(Path::new(path))?.ok_or(io::ErrorKind::NotFound)?;
        Ok::<String, io::Error>(String::from_utf8_lossy(&bytes).into_owned())
    };
    let (status, stat) = (read("/proc/self/status")?, read("/proc/self/stat")?);
    let odd = |what| io::Error::new(io::ErrorKind::InvalidData, format!("/proc/self/{what} does not follow proc(5)"));
    Ok(Usage {
        resident_bytes: resident_bytes(&status).ok_or_else(|| odd("status"))?,
        cpu: cpu(&stat).ok_or_else(|| odd("stat"))?,
    })
}

/// Returns the limit on open files and sockets that is in force; `None` if there is none.
pub fn open_files_limit() -> Option<u64> {
    if_simulated!(|_| disk::raise_open_files_limit().ok());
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
    }

    #[test]
    fn this_process_has_used_something() {
        let end = super::super::clock::now() + Duration::from_secs(30);
        while usage().unwrap().cpu.is_zero() {
            assert!(super::super::clock::now() < end, "a busy loop costs no CPU time");
        }
        assert!(usage().unwrap().resident_bytes > 100_000);
    }
}
