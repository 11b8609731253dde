//! A reader of the manual, who types its commands into shells beside a local cluster.

use crate::support::ports::Ports;
use crate::support::{HIGHWATER, wait_for};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, WaitIdStatus, kill_process_group, waitid};
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::{NamedTempFile, TempDir};

/// The time for all commands of a page together.
const DEADLINE: Duration = Duration::from_secs(180);
const SHOWN_LINES: usize = 25;

/// A folder in which `highwater dev` and `target/debug/highwater` work as the manual says. Dropping it kills the
/// nodes and removes the folder.
pub struct Reader {
    folder: TempDir,
    ports: Ports,
    nodes: u16,
    until: Instant,
}

impl Reader {
    /// Prepares a cluster with these broker configs, and starts nothing.
    pub fn new(nodes: u16, configs: serde_json::Value) -> Reader {
        let reader = Reader {
            folder: tempfile::tempdir().expect("a folder"),
            ports: Ports::reserve(),
            nodes,
            until: Instant::now() + DEADLINE,
        };
        let debug = reader.folder.path().join("target/debug");
        fs::create_dir_all(&debug).expect("a folder");
        std::os::unix::fs::symlink(HIGHWATER, debug.join("highwater")).expect("a link");
        // A cluster keeps the ports of its folder, so the commands of the manual need no `--port`.
        let settings = serde_json::json!({ "nodes": nodes, "port": reader.ports.first, "set": configs });
        fs::create_dir(reader.cluster()).expect("a folder");
        fs::write(reader.cluster().join("cluster.json"), settings.to_string()).expect("written");
        reader
    }

    fn cluster(&self) -> PathBuf {
        self.folder.path().join("highwater-dev")
    }

    /// Returns the Kafka address of node 1.
    pub fn bootstrap(&self) -> String {
        format!("127.0.0.1:{}", self.ports.first)
    }

    /// Prepares a program that finds `highwater` on the PATH, and the cluster in its working folder.
    fn command(&self, program: &str) -> Command {
        let programs = Path::new(HIGHWATER).parent().expect("a folder").display();
        let path = std::env::var("PATH").unwrap_or_default();
        let mut command = Command::new(program);
        command.current_dir(self.folder.path()).env("PATH", format!("{programs}:{path}")).stdin(Stdio::null());
        command.env_remove("HIGHWATER_ADMIN").env_remove("HIGHWATER_BOOTSTRAP");
        command
    }

    /// Runs a `highwater` command, and returns its standard output even if it fails.
    pub fn ask(&self, arguments: &[&str]) -> String {
        let output = self.command(HIGHWATER).args(arguments).output().expect("highwater starts");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Starts a shell that runs the commands and ends at the first one that fails.
    pub fn start(&self, commands: &str) -> Shell<'_> {
        let output = NamedTempFile::new().expect("a file");
        let written = output.reopen().expect("a file");
        let mut command = self.command("sh");
        // With -x the output shows which command failed or hung.
        command.args(["-exc", commands]).stdout(written.try_clone().expect("a file")).stderr(written);
        Shell { reader: self, child: command.process_group(0).spawn().expect("sh starts"), output }
    }

    /// Runs the commands to their end, and returns their output. Each of them must succeed.
    pub fn run(&self, commands: &str) -> String {
        let shell = self.start(commands);
        let status = self.wait_for("the commands end", || shell.status());
        assert_eq!(status.exit_status(), Some(0), "the last of these commands failed");
        shell.output()
    }

    /// Waits for a condition until the time for the whole page is over.
    pub fn wait_for<T>(&self, what: &str, condition: impl FnMut() -> Option<T>) -> T {
        let what = format!("{what} (the page has {DEADLINE:?} for all its commands)");
        wait_for(&what, self.until.saturating_duration_since(Instant::now()), condition)
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        // A page may have added a node.
        for node in 1..=self.nodes + 1 {
            if std::thread::panicking() {
                let log = fs::read_to_string(self.cluster().join(format!("node-{node}/log"))).unwrap_or_default();
                print_end(&format!("node {node}"), &log);
            }
            // This fails if the node does not run. A panic here would leave the other nodes and the folder behind.
            let _ = self.command(HIGHWATER).args(["dev", "kill", &node.to_string()]).output();
        }
    }
}

/// A shell that runs commands. Dropping it kills the commands that still run. Nodes are not among them, because they
/// have process groups of their own.
pub struct Shell<'a> {
    reader: &'a Reader,
    child: Child,
    output: NamedTempFile,
}

impl Shell<'_> {
    /// Returns the status if the shell has ended. Its pid stays reserved until it is dropped.
    fn status(&self) -> Option<WaitIdStatus> {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(Pid::from_child(&self.child)), options).expect("a child")
    }

    /// Returns the output and the errors so far.
    pub fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.output.path()).unwrap_or_default()).into_owned()
    }

    /// Waits until the output meets the condition.
    pub fn wait_for(&self, what: &str, condition: impl Fn(&str) -> bool) {
        self.reader.wait_for(what, || {
            let ended = self.status().is_some();
            let is_met = condition(&self.output());
            assert!(is_met || !ended, "the commands ended before this: {what}");
            is_met.then_some(())
        });
    }

    /// Sends the signal of Ctrl-C to all commands of this shell.
    pub fn press_ctrl_c(&self) {
        kill_process_group(Pid::from_child(&self.child), Signal::INT).expect("a group");
    }
}

impl Drop for Shell<'_> {
    fn drop(&mut self) {
        // The shell was not waited for yet, so its pid still names this group.
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let _ = self.child.wait();
        if std::thread::panicking() {
            print_end("the commands", &self.output());
        }
    }
}

fn print_end(name: &str, output: &str) {
    let lines: Vec<&str> = output.lines().collect();
    if !lines.is_empty() {
        eprintln!("--- {name}, last lines of the output");
        eprintln!("{}", lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n"));
    }
}
