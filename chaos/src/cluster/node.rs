//! One node's process. It dies with this program, because `serve --parent` asks the kernel for that.

use super::cgroup::Cgroup;
use super::layout::{Layout, NodeId, Port};
use super::namespaces;
use anyhow::Context;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

const LOOK_EVERY: Duration = Duration::from_millis(10);

/// How nodes are started.
#[derive(Clone, Debug)]
pub struct Launch {
    pub binary: PathBuf,
    /// Whether the binary has deliberate bugs built in. It then serves only with `--i-want-chaos-bugs`.
    pub has_bugs: bool,
    /// The bug to turn on.
    pub bug: Option<String>,
    /// The library to preload.
    pub preload: Option<PathBuf>,
    /// Kafka-named configs that the workloads need.
    pub configs: BTreeMap<String, String>,
    /// The limit of each node's cgroup, if the nodes have cgroups.
    pub memory_bytes: Option<u64>,
    pub has_schema_listener: bool,
}

#[derive(Debug)]
pub struct Node {
    pub id: NodeId,
    child: Option<Child>,
    paused: bool,
    /// Whether the node was asked to stop, so that its end is expected.
    stopping: bool,
    /// The node's log, and the length of the log when the node was started.
    log: (PathBuf, u64),
}

impl Node {
    pub fn new(id: NodeId) -> Node {
        Node { id, child: None, paused: false, stopping: false, log: (PathBuf::new(), 0) }
    }

    pub fn is_started(&self) -> bool {
        self.child.is_some()
    }

    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    pub fn is_paused(&self) -> bool {
        self.paused
    }

    /// Starts the node. Call this on the thread that lives longest, because the kernel kills the node when the
    /// *thread* that started it ends.
    pub fn start(&mut self, layout: &Layout, launch: &Launch) -> anyhow::Result<()> {
        assert!(self.child.is_none(), "node {} runs already", self.id);
        let path = layout.log(self.id);
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(&path)
            .with_context(|| path.display().to_string())?;
        self.log = (path, log.metadata()?.len());
        let has_cgroup = launch.memory_bytes.is_some();
        let mut command = if has_cgroup { Cgroup::of(layout, self.id)?.enter() } else { Command::new("env") };
        if let Some(pid) = layout.network_of {
            command.args(namespaces::enter(&namespaces::of_node(pid, layout.site.host_number(self.id)), has_cgroup));
        }
        command.arg("env");
        if launch.has_schema_listener {
            command.arg(format!("HIGHWATER_SCHEMA_LISTENER_BIND={}", layout.address(self.id, Port::Schemas)));
        }
        if let Some(library) = &launch.preload {
            let journal = journal(layout, self.id);
            std::fs::create_dir_all(&journal)?;
            for (name, value) in powercut::environment(library, &journal, &layout.data(self.id)) {
                let mut word = std::ffi::OsString::from(format!("{name}="));
                word.push(value);
                command.arg(word);
            }
        }
        if let Some(bug) = &launch.bug {
            command.arg(format!("HIGHWATER_CHAOS_BUG={bug}"));
        }
        command.arg(&launch.binary).arg("serve").arg("--config").arg(layout.config(self.id));
        command.arg("--parent").arg(std::process::id().to_string());
        if launch.has_bugs {
            command.arg("--i-want-chaos-bugs");
        }
        for (name, _) in std::env::vars_os() {
            let is_nodes = name.to_str().is_some_and(|name| name.starts_with("HIGHWATER_") && name != "HIGHWATER_LOG");
            // The store is always this program's own, so neither a cloud's credentials nor a proxy may apply.
            let is_for_clouds =
                name.to_str().is_some_and(|name| name.starts_with("AWS_") || name.to_uppercase().ends_with("_PROXY"));
            if is_nodes || is_for_clouds {
                command.env_remove(&name);
            }
        }
        command.env("RUST_BACKTRACE", "1").stdin(Stdio::null());
        command.stdout(log.try_clone()?).stderr(log).current_dir(layout.node_folder(self.id));
        // Ctrl-C is meant for this program, which then ends the nodes.
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        self.child = Some(command.spawn().context("cannot start a node")?);
        (self.paused, self.stopping) = (false, false);
        Ok(())
    }

    fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let Some(child) = &self.child else { return Ok(()) };
        // The child is not reaped before `child` is taken, so the number is still its own.
        let pid = i32::try_from(child.id()).ok().and_then(Pid::from_raw).context("a process has a number")?;
        match kill_process(pid, signal) {
            Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
            Err(error) => Err(error).with_context(|| format!("cannot signal node {}", self.id)),
        }
    }

    /// Kills the node with SIGKILL, and waits until it is gone.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        self.signal(Signal::KILL)?;
        self.paused = false;
        if let Some(mut child) = self.child.take() {
            child.wait().with_context(|| format!("node {} does not end", self.id))?;
        }
        Ok(())
    }

    pub fn ask_to_stop(&mut self) -> anyhow::Result<()> {
        self.stopping = true;
        self.signal(Signal::TERM)
    }

    /// Whether the node has logged anything. Before that, SIGTERM finds a process that has yet to become the node.
    fn has_begun(&self) -> bool {
        let (path, before) = &self.log;
        std::fs::metadata(path).is_ok_and(|log| log.len() > *before)
    }

    /// Waits for the end after [`Node::ask_to_stop`], and kills the node at the deadline. Returns whether it stopped
    /// cleanly, or before it had begun.
    pub fn stopped(&mut self, deadline: Duration) -> anyhow::Result<bool> {
        let until = Instant::now() + deadline;
        while let Some(child) = &mut self.child {
            if let Some(status) = child.try_wait()? {
                self.child = None;
                return Ok(status.success() || (was_terminated(status) && !self.has_begun()));
            }
            if Instant::now() >= until {
                self.kill()?;
                return Ok(false);
            }
            std::thread::sleep(LOOK_EVERY);
        }
        Ok(true)
    }

    /// Waits until the node ends by itself, and returns whether it reported success. Returns `None` if it still runs
    /// at the deadline.
    pub fn ended_within(&mut self, deadline: Duration) -> anyhow::Result<Option<bool>> {
        let until = Instant::now() + deadline;
        while let Some(child) = &mut self.child {
            if let Some(status) = child.try_wait()? {
                self.child = None;
                return Ok(Some(status.success()));
            }
            if Instant::now() >= until {
                return Ok(None);
            }
            std::thread::sleep(LOOK_EVERY);
        }
        Ok(Some(false))
    }

    pub fn pause(&mut self) -> anyhow::Result<()> {
        self.paused = true;
        self.signal(Signal::STOP)
    }

    pub fn resume(&mut self) -> anyhow::Result<()> {
        self.paused = false;
        self.signal(Signal::CONT)
    }

    /// Returns the exit status if the node has ended without being asked to.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        if self.stopping {
            return None;
        }
        let status = self.child.as_mut()?.try_wait().ok()??;
        self.child = None;
        Some(status)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            eprintln!("cannot kill node {}: {error:#}", self.id);
        }
    }
}

fn was_terminated(status: ExitStatus) -> bool {
    std::os::unix::process::ExitStatusExt::signal(&status) == Some(Signal::TERM.as_raw())
}

/// Returns the folder in which the power-cut layer records changes that the node has not synced.
pub fn journal(layout: &Layout, node: NodeId) -> PathBuf {
    namespaces::journals(&layout.folder).join(layout.file_name(node))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a shell in the node's place. Returns whether it stopped cleanly.
    fn stopped_cleanly(script: &str) -> bool {
        let folder = std::env::temp_dir().join(format!("chaos-node-{}-{}", script.len(), std::process::id()));
        std::fs::create_dir_all(&folder).expect("a folder");
        let path = folder.join("log");
        std::fs::write(&path, "of an earlier start\n").expect("written");
        let log = std::fs::File::options().append(true).open(&path).expect("a log");
        let mut node = Node::new(1);
        node.log = (path, log.metadata().expect("its length").len());
        node.child = Some(Command::new("sh").args(["-c", script]).stdout(log).spawn().expect("a shell"));
        let mut answer = None;
        while answer.is_none() {
            if script.contains("echo") && !node.has_begun() {
                std::thread::sleep(LOOK_EVERY);
                continue;
            }
            node.ask_to_stop().expect("signalled");
            answer = Some(node.stopped(Duration::from_secs(20)).expect("ended"));
        }
        std::fs::remove_dir_all(folder).expect("removed");
        answer == Some(true)
    }

    #[test]
    fn a_process_that_is_stopped_before_it_begins_stops_cleanly() {
        assert!(stopped_cleanly("exec sleep 100"));
        assert!(!stopped_cleanly("echo up; exec sleep 101"), "a running node must hand over leadership");
    }
}
