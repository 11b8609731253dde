//! The memory that this process may use, and the memory that it uses.

use super::os::{Os, OsCalls};
use super::simulated::if_simulated;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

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
    let cgroup = cgroup_limit(read).map(|(bytes, _)| bytes).filter(|bytes| *bytes < machine);
    Ok(cgroup.map_or(of_machine(machine), |bytes| MemoryLimit { bytes, source: LimitSource::Cgroup }))
}

/// Returns the memory that the kernel cannot take back: heap, stacks and the buffers of sockets. Only Linux tells.
pub fn used_bytes() -> Option<usize> {
    if_simulated!(|_| None);
    let status = read(Path::new("/proc/self/status"))?;
    let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?.trim().strip_suffix(" kB")?;
    kib.parse::<usize>().ok().map(|kib| (kib << 10) + socket_bytes())
}

/// Returns the bytes in the kernel's buffers of sockets, as far as the cgroup with the limit counts them.
fn socket_bytes() -> usize {
    static CGROUP: LazyLock<Option<PathBuf>> = LazyLock::new(|| {
        let is_limited = limit().is_ok_and(|limit| limit.source == LimitSource::Cgroup);
        cgroup_limit(read).filter(|_| is_limited).map(|(_, directory)| directory)
    });
    CGROUP.as_deref().and_then(|directory| sockets_of(directory, read)).unwrap_or(0)
}

fn sockets_of(cgroup: &Path, read: impl Fn(&Path) -> Option<String>) -> Option<usize> {
    match read(&cgroup.join("memory.kmem.tcp.usage_in_bytes")) {
        Some(of_version_1) => of_version_1.trim().parse().ok(),
        None => read(&cgroup.join("memory.stat"))?.lines().find_map(|line| line.strip_prefix("sock "))?.parse().ok(),
    }
}

#[allow(clippy::disallowed_methods, reason = "only this module may call it")]
fn read(path: &Path) -> Option<String> {
    std::fs::read(path).ok().map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

/// Reads the limits of version 1 and 2, from the process's own cgroup up to the highest one that is mounted. Returns the
/// lowest limit, and the directory that has it.
fn cgroup_limit(read: impl Fn(&Path) -> Option<String>) -> Option<(usize, PathBuf)> {
    let (memberships, mounts) = (read(Path::new("/proc/self/cgroup"))?, read(Path::new("/proc/self/mountinfo"))?);
    let mut limits = Vec::new();
    for (mount_point, own) in mounts.lines().filter_map(|mount| own_cgroup(mount, &memberships)) {
        for directory in own.ancestors().take_while(|directory| directory.starts_with(mount_point)) {
            // The kernel stalls a process above memory.high. A file without a limit says "max".
            for file in ["memory.max", "memory.high", "memory.limit_in_bytes"] {
                let bytes = read(&directory.join(file)).and_then(|text| text.trim().parse::<usize>().ok());
                limits.extend(bytes.map(|bytes| (bytes, directory.to_path_buf())));
            }
        }
    }
    limits.into_iter().min_by_key(|(bytes, _)| *bytes)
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
            .map(|(bytes, _)| bytes)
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
    fn version_2_tells_the_memory_of_sockets_among_its_statistics() {
        let statistics =
            |path: &Path| path.ends_with("memory.stat").then(|| "anon 1\nsock_throttled 2\nsock 4096\n".into());
        assert_eq!(sockets_of(Path::new("/cg"), statistics), Some(4_096));
    }

    #[test]
    fn this_process_has_a_limit_above_its_use() {
        assert!(limit().unwrap().bytes > used_bytes().unwrap_or(1 << 20));
    }
}
