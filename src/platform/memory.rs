//! The memory that this process may use, and the memory that it uses.

use super::os::{Os, OsCalls};
use super::simulated::if_simulated;
use std::io;
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryLimit {
    pub bytes: usize,
    pub source: LimitSource,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitSource {
    Config,
    Cgroup,
    Machine,
}

impl LimitSource {
    pub fn name(self) -> &'static str {
        match self {
            LimitSource::Config => "config",
            LimitSource::Cgroup => "cgroup",
            LimitSource::Machine => "machine",
        }
    }
}

/// Returns the lowest limit of this process's cgroups, or else the memory of the machine.
pub fn limit() -> io::Result<MemoryLimit> {
    let of_machine = |bytes| MemoryLimit { bytes, source: LimitSource::Machine };
    if_simulated!(|_| Ok(of_machine(crate::simulated::limit("memory", 16 << 30) as usize)));
    let machine = Os::machine_memory()?;
    let cgroup = cgroup_limit(read).filter(|bytes| *bytes < machine);
    Ok(cgroup.map_or(of_machine(machine), |bytes| MemoryLimit { bytes, source: LimitSource::Cgroup }))
}

/// Returns the resident bytes that no file backs: heap and stacks. The kernel cannot take these back. Only Linux tells.
pub fn anonymous_bytes() -> Option<usize> {
    if_simulated!(|_| None);
    let status = read(Path::new("/proc/self/status"))?;
    let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?.trim().strip_suffix(" kB")?;
    kib.parse::<usize>().ok().map(|kib| kib << 10)
}

#[allow(clippy::disallowed_methods, reason = "only this module may call it")]
fn read(path: &Path) -> Option<String> {
    std::fs::read(path).ok().map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

/// Reads the limits of version 1 and 2, from the process's own cgroup up to the highest one that is mounted.
fn cgroup_limit(read: impl Fn(&Path) -> Option<String>) -> Option<usize> {
    let (memberships, mounts) = (read(Path::new("/proc/self/cgroup"))?, read(Path::new("/proc/self/mountinfo"))?);
    let mut limits = Vec::new();
    for (mount_point, own) in mounts.lines().filter_map(|mount| own_cgroup(mount, &memberships)) {
        for directory in own.ancestors().take_while(|directory| directory.starts_with(mount_point)) {
            // The kernel stalls a process above memory.high. A file without a limit says "max".
            let files = ["memory.max", "memory.high", "memory.limit_in_bytes"];
            limits.extend(files.iter().filter_map(|file| read(&directory.join(file))?.trim().parse::<usize>().ok()));
        }
    }
    limits.into_iter().min()
}

/// Returns the mount point and the process's directory, if this line of `mountinfo` may hold memory cgroups.
fn own_cgroup<'a>(mount: &'a str, memberships: &str) -> Option<(&'a Path, PathBuf)> {
    let (place, kind) = mount.split_once(" - ")?;
    let controller = match kind.split(' ').collect::<Vec<_>>()[..] {
        ["cgroup2", ..] => "",
        ["cgroup", _, options] if options.split(',').any(|option| option == "memory") => "memory",
        _ => return None,
    };
    let own = memberships.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        controllers.split(',').any(|name| name == controller).then_some(Path::new(path))
    })?;
    let mut fields = place.split(' ').skip(3);
    let (root, mount_point) = (fields.next()?, Path::new(fields.next()?));
    // A container may see its own cgroup at the mount point, and the host's name for it in its memberships.
    Some((mount_point, mount_point.join(own.strip_prefix(root).unwrap_or(Path::new("")))))
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2: &str = "30 24 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate";

    fn limit_with(memberships: &str, mounts: &str, files: &[(&str, &str)]) -> Option<usize> {
        let all = [&[("/proc/self/cgroup", memberships), ("/proc/self/mountinfo", mounts)], files].concat();
        cgroup_limit(|path| all.iter().find(|(name, _)| Path::new(name) == path).map(|(_, text)| text.to_string()))
    }

    #[test]
    fn the_lowest_limit_above_the_process_counts_in_version_2() {
        assert_eq!(limit_with("0::/\n", V2, &[("/cg/memory.max", "268435456\n")]), Some(256 << 20));
        assert_eq!(limit_with("0::/\n", V2, &[("/cg/memory.max", "max\n")]), None);
        let files = [("/cg/a/b/memory.max", "900"), ("/cg/a/memory.high", "700"), ("/cg/a/c/memory.max", "5")];
        assert_eq!(limit_with("0::/a/b\n", V2, &files), Some(700));
    }

    #[test]
    fn a_container_finds_its_limit_in_version_1() {
        let mounts = "41 40 0:33 /docker/7f /cg/cpu ro - cgroup cgroup rw,cpu\n\
                      42 40 0:34 /docker/7f /cg/memory ro master:15 - cgroup cgroup rw,memory";
        let files = [("/cg/memory/memory.limit_in_bytes", "800\n")];
        assert_eq!(limit_with("5:cpu:/other\n4:memory:/docker/7f\n0::/\n", mounts, &files), Some(800));
    }

    #[test]
    fn this_process_has_a_limit_above_its_use() {
        assert!(limit().unwrap().bytes > anonymous_bytes().unwrap_or(1 << 20));
    }
}
