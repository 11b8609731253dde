//! Node processes: starts them, finds them again by pid file, checks their command line, and sends signals.
//!
//! A pid names a process only until the process ends. So signals go through a pidfd that was opened before the command
//! line was checked. They reach that process or none.

use anyhow::Context;
use highwater_cli::dev_cluster::folder::Folder;
use highwater_platform::disk;
use highwater_platform::threads;
use rustix::fd::OwnedFd;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Variables with this prefix configure a node. Those of the caller's shell are removed, because they are not meant for
/// these nodes. So are Kafka's variables, some of which would apply too.
const VARIABLES: &str = "HIGHWATER_";
const LOG_VARIABLES: [&str; 2] = ["HIGHWATER_LOG", "HIGHWATER_LOG_FORMAT"];
/// Number of attempts, one each millisecond.
const COMMAND_LINE_LOOKS: u32 = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunState {
    Running,
    Paused,
}

/// A node's process, which was checked to be this node's when it was found.
#[derive(Debug)]
pub(crate) struct NodeProcess {
    pub pid: Pid,
    handle: OwnedFd,
}

/// Returns the process of `node`, if it runs. A pid file is ignored if its process is gone, or if the pid now belongs
/// to another process.
pub(crate) fn find(folder: &Folder, node: u16) -> anyhow::Result<Option<NodeProcess>> {
    let path = folder.pid(node);
    let text = disk::read_file(&path).with_context(|| path.display().to_string())?.unwrap_or_default();
    let Some(pid) = parse_pid(&text) else { return Ok(None) };
    let Ok(handle) = pidfd_open(pid, PidfdFlags::empty()) else { return Ok(None) };
    let command = command_line(pid);
    Ok(is_node(&command, &folder.config(node)).then_some(NodeProcess { pid, handle }))
}

fn parse_pid(text: &[u8]) -> Option<Pid> {
    let number: i32 = std::str::from_utf8(text).ok()?.trim().parse().ok()?;
    if number > 1 { Pid::from_raw(number) } else { None }
}

/// Returns the command line. The kernel shows none for a moment after a program has started. So a process counts as
/// having none only if it has ended, or keeps showing none.
fn command_line(pid: Pid) -> Vec<u8> {
    for _ in 0..COMMAND_LINE_LOOKS {
        let command = proc_file(pid, "cmdline");
        if !command.is_empty() || has_ended(&proc_file(pid, "stat")) {
            return command;
        }
        threads::sleep(Duration::from_millis(1));
    }
    Vec::new()
}

/// Tells whether the process is gone, or has ended and waits for its parent to notice.
fn has_ended(stat: &[u8]) -> bool {
    matches!(state_letter(stat), None | Some(b'Z' | b'X'))
}

/// Reads a file of the process under /proc; empty once the process is gone.
fn proc_file(pid: Pid, name: &str) -> Vec<u8> {
    let path = PathBuf::from(format!("/proc/{}/{name}", pid.as_raw_nonzero()));
    disk::read_file(&path).ok().flatten().unwrap_or_default()
}

/// Tells whether `command` (arguments, each ended by a zero byte) serves that configuration. The program's own name is
/// ignored: people rename downloaded programs, and a later release may stop nodes of an earlier one.
fn is_node(command: &[u8], config: &Path) -> bool {
    let arguments: Vec<&[u8]> = command.split(|byte| *byte == 0).collect();
    arguments.get(1) == Some(&&b"serve"[..])
        && arguments.windows(2).any(|pair| pair[0] == b"--config" && pair[1] == config.as_os_str().as_bytes())
}

impl NodeProcess {
    pub(crate) fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        match pidfd_send_signal(&self.handle, signal) {
            // The process ended meanwhile.
            Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
            Err(error) => Err(error).with_context(|| format!("cannot signal process {}", self.pid.as_raw_nonzero())),
        }
    }

    pub(crate) fn state(&self) -> RunState {
        state_of(&proc_file(self.pid, "stat"))
    }

    fn is_gone(&self) -> bool {
        has_ended(&proc_file(self.pid, "stat"))
    }

    /// Waits until the process has ended. Returns false at the deadline.
    pub(crate) async fn gone(&self, deadline: Duration) -> bool {
        let until = Instant::now() + deadline;
        while !self.is_gone() {
            if Instant::now() >= until {
                return false;
            }
            sleep(Duration::from_millis(20)).await;
        }
        true
    }
}

/// Returns the state letter. It follows the program's name, which is in parentheses and may contain any character.
fn state_letter(stat: &[u8]) -> Option<u8> {
    let after = stat.iter().rposition(|byte| *byte == b')').map(|at| &stat[at + 1..])?;
    after.iter().find(|byte| **byte != b' ').copied()
}

fn state_of(stat: &[u8]) -> RunState {
    match state_letter(stat) {
        Some(b'T') => RunState::Paused,
        _ => RunState::Running,
    }
}

/// Starts a node, with its output in its log. It gets a process group of its own, because Ctrl-C is for the caller,
/// which stops nodes in its own way. With `parent`, the node dies with that process.
pub(crate) fn spawn(folder: &Folder, node: u16, parent: Option<u32>) -> anyhow::Result<Child> {
    let program = std::env::current_exe().context("cannot find this executable")?;
    let path = folder.log(node);
    let log = disk::append_to(&path).with_context(|| path.display().to_string())?;
    let also = log.try_clone().with_context(|| path.display().to_string())?;
    let mut command = Command::new(&program);
    command.arg("serve").arg("--config").arg(folder.config(node));
    command.arg("--set").arg(format!("{}={}", highwater_config::console::DEV_DIR, folder.root.display()));
    if let Some(parent) = parent {
        command.arg("--parent").arg(parent.to_string());
    }
    for (name, _) in std::env::vars_os() {
        let ours = name.as_bytes().starts_with(VARIABLES.as_bytes()) && LOG_VARIABLES.iter().all(|kept| name != *kept);
        if ours || name.as_bytes().starts_with(b"KAFKA_") {
            command.env_remove(&name);
        }
    }
    command.stdin(Stdio::null()).stdout(log).stderr(also).current_dir(folder.node(node)).process_group(0);
    let child = command.spawn().with_context(|| format!("cannot start {}", program.display()))?;
    let path = folder.pid(node);
    disk::write_atomic(&path, format!("{}\n", child.id()).as_bytes()).with_context(|| path.display().to_string())?;
    Ok(child)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "/d/node-1/highwater.toml";

    fn command(arguments: &[&str]) -> Vec<u8> {
        arguments.iter().flat_map(|argument| [argument.as_bytes(), b"\0"].concat()).collect()
    }

    #[test]
    fn a_process_without_a_command_line_yet_has_not_ended() {
        assert!(!has_ended(b"12 (highwater) R 1 12 12 0"));
        assert!(!has_ended(b"12 (odd) Z) S 1 12 12 0"), "the name may hold anything");
        assert!(has_ended(b"12 (highwater) Z 1 12 12 0"));
        assert!(has_ended(b""), "gone");
    }

    #[test]
    fn a_node_is_recognized_by_its_command_and_configuration() {
        let is = |arguments: &[&str]| is_node(&command(arguments), Path::new(CONFIG));
        assert!(is(&["/x/target/debug/highwater", "serve", "--config", CONFIG]));
        assert!(is(&["highwater", "serve", "--config", CONFIG, "--parent", "7"]));
        assert!(!is(&["/x/highwater", "serve", "--config", "/d/node-2/highwater.toml"]), "another node");
        assert!(!is(&["/x/highwater", "dev", "--config", CONFIG]), "another command");
        assert!(is(&["./highwater-0.2.0-linux", "serve", "--config", CONFIG]), "renamed");
        assert!(!is(&["/usr/bin/less", CONFIG]));
        assert!(!is(&[]), "a process that has ended");
    }

    #[test]
    fn a_reused_pid_is_not_taken_for_the_node() {
        let place = tempfile::tempdir().unwrap();
        let folder = Folder { root: place.path().to_path_buf() };
        disk::create_dir_all(&folder.node(1)).unwrap();
        assert!(find(&folder, 1).unwrap().is_none(), "no pid file");
        // This test's own process: alive, and not a node.
        disk::write_atomic(&folder.pid(1), std::process::id().to_string().as_bytes()).unwrap();
        assert!(find(&folder, 1).unwrap().is_none());
        for nonsense in ["", "-1", "0", "1", "no", "99999999999"] {
            disk::write_atomic(&folder.pid(1), nonsense.as_bytes()).unwrap();
            assert!(find(&folder, 1).unwrap().is_none(), "{nonsense}");
        }
    }

    #[test]
    fn a_paused_process_is_recognized_whatever_its_name() {
        assert_eq!(state_of(b"12 (high) T (x) S 1 1"), RunState::Running);
        assert_eq!(state_of(b"12 (highwater) T 1 1"), RunState::Paused);
        assert_eq!(state_of(b""), RunState::Running);
    }
}
