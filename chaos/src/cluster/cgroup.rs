//! A memory cgroup for each node, of version 1 or 2. The names contain the number of the run's process.

use super::layout::{Layout, NodeId};
use anyhow::Context;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

const ROOT: &str = "/sys/fs/cgroup";
/// The kernel may still be ending the nodes of a run that was killed.
const EMPTY_WITHIN: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_millis(50);

pub struct Cgroup(PathBuf);

impl Cgroup {
    pub fn of(layout: &Layout, node: NodeId) -> anyhow::Result<Cgroup> {
        let parent = parent().context("this machine offers no memory cgroups")?;
        Ok(Cgroup(parent.join(format!("{}{node}", prefix(layout.network_of.unwrap_or_else(std::process::id))))))
    }

    /// Creates the cgroup if it is missing, and gives it this limit and no swap.
    pub fn limit(&self, bytes: u64) -> anyhow::Result<()> {
        std::fs::create_dir_all(&self.0).with_context(|| format!("cannot create {}; run as root", self.0.display()))?;
        let has = |name: &str| self.0.join(name).exists();
        let limit = if has("memory.max") { "memory.max" } else { "memory.limit_in_bytes" };
        let swap = [("memory.memsw.limit_in_bytes", bytes), ("memory.swappiness", 0), ("memory.swap.max", 0)];
        for (name, value) in [(limit, bytes)].into_iter().chain(swap.into_iter().filter(|(name, _)| has(name))) {
            let path = self.0.join(name);
            std::fs::write(&path, value.to_string()).with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(())
    }

    /// Returns a command that enters the cgroup, and then becomes the program in its further arguments.
    pub fn enter(&self) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", r#"echo $$ >"$0" && exec "$@""#]).arg(self.0.join("cgroup.procs"));
        command
    }

    /// Returns the number of processes that the limit has killed.
    pub fn kills(&self) -> anyhow::Result<u64> {
        let count = |name| {
            let text = std::fs::read_to_string(self.0.join(name)).ok()?;
            text.lines().find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok())
        };
        count("memory.events").or_else(|| count("memory.oom_control")).context("the cgroup does not count its kills")
    }
}

/// Removes the cgroups of the run of process `pid`.
pub fn remove(pid: u32) {
    let until = Instant::now() + EMPTY_WITHIN;
    let entries = parent().and_then(|parent| parent.read_dir().ok()).into_iter().flatten().flatten();
    for entry in entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix(pid))) {
        while let Err(error) = std::fs::remove_dir(entry.path()) {
            if Instant::now() >= until {
                eprintln!("cannot remove {}: {error}", entry.path().display());
                break;
            }
            std::thread::sleep(LOOK_EVERY);
        }
    }
}

fn prefix(pid: u32) -> String {
    format!("hwchaos-{pid}-n")
}

/// Returns this process's cgroup. In version 2 a cgroup with processes limits no children, so it is an ancestor.
fn parent() -> Option<PathBuf> {
    let memberships = std::fs::read_to_string("/proc/self/cgroup").ok()?;
    let own = |controller| memberships.lines().find_map(|line| line.split_once(':')?.1.strip_prefix(controller));
    if let Some(path) = own("memory:/") {
        // A container may see its own cgroup at the mount point.
        let mount_point = Path::new(ROOT).join("memory");
        return [mount_point.join(path), mount_point].into_iter().find(|directory| directory.exists());
    }
    let limits_children = |directory: &&Path| {
        std::fs::read_to_string(directory.join("cgroup.subtree_control")).is_ok_and(|names| names.contains("memory"))
    };
    Path::new(ROOT).join(own(":/")?).ancestors().find(limits_children).map(Path::to_path_buf)
}
