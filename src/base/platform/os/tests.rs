//! Both forms of the calls give the same results.

use super::calls::{OsCalls, RunState};
#[cfg(target_os = "linux")]
use super::linux::Linux;
use super::portable::Portable;
use rustix::process::{Pid, Signal};
use std::ffi::OsStr;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let end = Instant::now() + Duration::from_secs(30);
    while !condition() {
        assert!(Instant::now() < end, "not in time: {what}");
    }
}

fn follows_a_process<Os: OsCalls>() {
    let path = "/a b/d\u{e9}j\u{e0}\tvu/node-1/highwater.toml";
    let mut command = Command::new("sh");
    command.args(["-c", "echo; read line", "serve", "--config", path]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
    let pid = Pid::from_child(&child);
    let handle = Os::process_handle(pid);
    let has = |arguments: [&str; 3]| Os::has_arguments(pid, &arguments.map(OsStr::new)).unwrap();
    assert!(has(["serve", "--config", path]));
    assert!(!has(["serve", "--config", &path.replace("node-1", "node-2")]), "another node");
    assert!(!has(["serve", "--config", path.trim_end_matches(".toml")]), "a part of an argument");
    assert!(!has(["dev", "--config", path]), "another command");

    let states = [(Signal::STOP, RunState::Paused), (Signal::CONT, RunState::Running), (Signal::KILL, RunState::Ended)];
    for (signal, state) in states {
        Os::send_signal(pid, handle.as_ref(), signal).unwrap();
        wait_until(&format!("the process is {state:?}"), || Os::run_state(pid).unwrap() == state);
    }
    assert!(!has(["serve", "--config", path]), "the process has ended");
    child.wait().unwrap();
    assert_eq!(Os::run_state(pid).unwrap(), RunState::Ended);
}

fn counts_own_usage<Os: OsCalls>() {
    wait_until("a busy loop costs CPU time", || !Os::usage().unwrap().cpu.is_zero());
    assert!((100_000..1 << 33).contains(&Os::usage().unwrap().resident_bytes));
}

#[test]
#[cfg_attr(target_os = "linux", ignore = "needs ps and sysctl: .ci/run runs it")]
fn the_portable_calls_find_pause_and_kill_a_process() {
    follows_a_process::<Portable>();
    counts_own_usage::<Portable>();
    #[cfg(target_os = "linux")]
    assert_eq!(Portable::boot_id().unwrap(), Linux::boot_id().unwrap());
}

#[cfg(target_os = "linux")]
#[test]
fn the_calls_of_linux_find_pause_and_kill_a_process() {
    follows_a_process::<Linux>();
    counts_own_usage::<Linux>();
}

#[test]
fn the_portable_calls_refuse_shortcuts_and_leave_the_file_alone() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), b"abc").unwrap();
    assert!(Portable::open_cached(file.path()).is_err());
    assert_eq!(Portable::read_cached(file.as_file(), &mut [0; 3], 0), Err(rustix::io::Errno::OPNOTSUPP));
    assert_eq!(Portable::allocate(file.as_file(), 0..100, false), Err(rustix::io::Errno::OPNOTSUPP));
    assert!(Portable::sync_file_system(file.as_file()).is_err(), "a sync that did nothing must not succeed");
    assert_eq!(Portable::file_system_type(file.path()), None);
    assert_eq!(std::fs::read(file.path()).unwrap(), b"abc");
}
