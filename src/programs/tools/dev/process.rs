//! Node processes: starts them, finds them again by pid file, checks their command line, and sends signals.

use anyhow::Context;
use highwater_cli::dev_cluster::folder::Folder;
use highwater_platform::process::{OtherProcess, RunState};
use highwater_platform::{disk, threads};
use rustix::process::{Pid, Signal};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Variables with this prefix configure a node. Those of the caller's shell are removed, because they are not meant for
/// these nodes. So are Kafka's variables, some of which would apply too.
const VARIABLES: &str = "HIGHWATER_";
const LOG_VARIABLES: [&str; 2] = ["HIGHWATER_LOG", "HIGHWATER_LOG_FORMAT"];
/// Checks whether a started node has loaded its program, one each millisecond.
const EXEC_CHECKS: u32 = 2_000;

/// A node's process, which was checked to be this node's when it was found.
#[derive(Debug)]
pub(crate) struct NodeProcess(OtherProcess);

/// Returns the process of `node`, if it runs. A pid file is ignored if its process is gone, or if the pid now belongs
/// to another process.
pub(crate) fn find(folder: &Folder, node: u16) -> anyhow::Result<Option<NodeProcess>> {
    let path = folder.pid(node);
    let text = disk::read_file(&path).with_context(|| path.display().to_string())?.unwrap_or_default();
    let Some(pid) = parse_pid(&text) else { return Ok(None) };
    let process = OtherProcess::open(pid);
    // The program's own name is ignored: people rename downloaded programs, and a later release may stop nodes of an
    // earlier one.
    let is_node = process.has_arguments(&["serve".as_ref(), "--config".as_ref(), folder.config(node).as_os_str()]);
    Ok(is_node.with_context(|| format!("cannot tell whether node {node} runs"))?.then_some(NodeProcess(process)))
}

fn parse_pid(text: &[u8]) -> Option<Pid> {
    let number: i32 = std::str::from_utf8(text).ok()?.trim().parse().ok()?;
    if number > 1 { Pid::from_raw(number) } else { None }
}

impl NodeProcess {
    pub(crate) fn pid(&self) -> i32 {
        self.0.pid.as_raw_nonzero().get()
    }

    pub(crate) fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        self.0.signal(signal).with_context(|| format!("cannot signal process {}", self.pid()))
    }

    pub(crate) fn is_paused(&self) -> bool {
        matches!(self.0.state(), Ok(RunState::Paused))
    }

    /// Waits until the process has ended. Returns false at the deadline.
    pub(crate) async fn gone(&self, deadline: Duration) -> bool {
        let until = Instant::now() + deadline;
        while !matches!(self.0.state(), Ok(RunState::Ended)) {
            if Instant::now() >= until {
                return false;
            }
            sleep(Duration::from_millis(20)).await;
        }
        true
    }
}

/// The circumstances of a node's start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Launch {
    pub dies_with_caller: bool,
    /// The directories of all nodes were just created.
    pub is_new_cluster: bool,
}

/// Starts a node, with its output in its log. It gets a process group of its own, because Ctrl-C is for the caller,
/// which stops nodes in its own way.
pub(crate) fn spawn(folder: &Folder, node: u16, launch: Launch) -> anyhow::Result<Child> {
    let program = std::env::current_exe().context("cannot find this executable")?;
    let path = folder.log(node);
    let log = disk::append_to(&path).with_context(|| path.display().to_string())?;
    let also = log.try_clone().with_context(|| path.display().to_string())?;
    let mut command = Command::new(&program);
    command.arg("serve").arg("--config").arg(folder.config(node));
    command.arg("--set").arg(format!("{}={}", highwater_config::console::DEV_DIR, folder.root.display()));
    if launch.dies_with_caller {
        command.arg("--parent").arg(std::process::id().to_string());
    }
    if launch.is_new_cluster {
        command.arg("--new-cluster");
    }
    for (name, _) in std::env::vars_os() {
        let ours = name.as_bytes().starts_with(VARIABLES.as_bytes()) && LOG_VARIABLES.iter().all(|kept| name != *kept);
        if ours || name.as_bytes().starts_with(b"KAFKA_") {
            command.env_remove(&name);
        }
    }
    command.stdin(Stdio::null()).stdout(log).stderr(also).current_dir(folder.node(node)).process_group(0);
    let mut child = command.spawn().with_context(|| format!("cannot start {}", program.display()))?;
    let path = folder.pid(node);
    disk::write_atomic(&path, format!("{}\n", child.id()).as_bytes()).with_context(|| path.display().to_string())?;
    // Under an emulator the child may still show the command line of its parent, and would be taken for ended.
    for _ in 0..EXEC_CHECKS {
        if find(folder, node)?.is_some() || child.try_wait()?.is_some() {
            break;
        }
        threads::sleep(Duration::from_millis(1));
    }
    Ok(child)
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
