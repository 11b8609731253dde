//! Tells how far the syncs of a file system can be trusted.

use crate::os::{Os, OsCalls};
use crate::simulated::if_simulated;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

// Types of file systems, as statfs(2) lists them.
const EXT4: u32 = 0xEF53;
const XFS: u32 = 0x5846_5342;
const BTRFS: u32 = 0x9123_683E;
const TMPFS: u32 = 0x0102_1994;
const RAMFS: u32 = 0x8584_58F6;
const OVERLAY: u32 = 0x794C_7630;
const FUSE: u32 = 0x6573_5546;
const NFS: u32 = 0x6969;

/// Whether syncfs is as good as a sync of each file on the file system of `path`.
pub fn honours_syncfs(path: &Path) -> bool {
    if_simulated!(|_| crate::simulated::limit("honours syncfs", 1) == 1);
    type_of(path).is_some_and(|found| is_syncfs_reliable(found, &rustix::system::uname().release().to_string_lossy()))
}

/// FUSE answers syncfs with success and does nothing. Linux before 5.17 drops the file system's own error.
fn is_syncfs_reliable(file_system: u32, kernel_release: &str) -> bool {
    let mut numbers = kernel_release.split(['.', '-']).map_while(|number| number.parse::<u32>().ok());
    [EXT4, XFS, BTRFS, TMPFS].contains(&file_system) && numbers.next().zip(numbers.next()) >= Some((5, 17))
}

/// Whether the file system of `path` is known to store changes of names in their order.
pub fn orders_names(path: &Path) -> bool {
    if_simulated!(|_| true);
    match type_of(path) {
        Some(EXT4) => fs::metadata(path).is_ok_and(|it| has_journal(Path::new("/sys"), it.dev() as rustix::fs::Dev)),
        other => matches!(other, Some(XFS | BTRFS | TMPFS)),
    }
}

/// Whether sysfs names a thread for the journal of the ext4 on `device`. In a container, that thread has the id 0.
fn has_journal(sysfs: &Path, device: rustix::fs::Dev) -> bool {
    let link = sysfs.join(format!("dev/block/{}:{}", rustix::fs::major(device), rustix::fs::minor(device)));
    let Ok(target) = fs::read_link(link) else { return false };
    let task = sysfs.join("fs/ext4").join(target.file_name().unwrap_or_default()).join("journal_task");
    fs::read_to_string(task).is_ok_and(|id| id.trim().parse::<u32>().is_ok())
}

/// Names the file system of `path`, if it is one whose behaviour is known.
pub fn kind(path: &Path) -> Option<&'static str> {
    let names = [
        (EXT4, "ext4"),
        (XFS, "XFS"),
        (BTRFS, "btrfs"),
        (TMPFS, "tmpfs"),
        (RAMFS, "ramfs"),
        (OVERLAY, "overlay"),
        (FUSE, "FUSE"),
        (NFS, "NFS"),
    ];
    let found = type_of(path)?;
    names.into_iter().find(|(number, _)| *number == found).map(|(_, name)| name)
}

/// Names the file system of `path` if no sync makes anything durable there.
pub fn volatile_kind(path: &Path) -> Option<&'static str> {
    match type_of(path)? {
        TMPFS => Some("tmpfs"),
        RAMFS => Some("ramfs"),
        OVERLAY => {
            let device = fs::metadata(path).ok()?.dev() as rustix::fs::Dev;
            let device = format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
            let mounts = fs::read("/proc/self/mountinfo").ok()?;
            is_mounted_volatile(&String::from_utf8_lossy(&mounts), &device).then_some("volatile overlay")
        }
        _ => None,
    }
}

/// The third field of a line is the device, and the last one has the file system's options (proc_pid_mountinfo(5)).
fn is_mounted_volatile(mounts: &str, device: &str) -> bool {
    let lines = mounts.lines().filter(|line| line.split(' ').nth(2) == Some(device));
    let mut options = lines.filter_map(|line| line.rsplit(' ').next()).flat_map(|options| options.split(','));
    options.any(|option| matches!(option, "volatile" | "fsync=volatile"))
}

fn type_of(path: &Path) -> Option<u32> {
    if_simulated!(|_| Some(EXT4));
    Os::file_system_type(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syncfs_is_trusted_only_on_known_file_systems_and_kernels() {
        assert!(is_syncfs_reliable(EXT4, "5.17.0") && is_syncfs_reliable(XFS, "6.1.0-18-amd64"));
        assert!(["5.16.20", "5.8-rc1", "4.19.0", "unknown"].iter().all(|kernel| !is_syncfs_reliable(EXT4, kernel)));
        assert!([FUSE, NFS, OVERLAY].iter().all(|other| !is_syncfs_reliable(*other, "6.12.0")));
    }

    #[test]
    fn ext4_has_a_journal_only_if_the_kernel_says_so() {
        let (root, device) = (tempfile::tempdir().unwrap(), rustix::fs::makedev(8, 1));
        let sysfs = root.path();
        assert!(!has_journal(sysfs, device));
        ["dev/block", "fs/ext4/sda1"].iter().for_each(|path| fs::create_dir_all(sysfs.join(path)).unwrap());
        std::os::unix::fs::symlink("../../devices/sda/sda1", sysfs.join("dev/block/8:1")).unwrap();
        for (task, expected) in [("<none>\n", false), ("312\n", true), ("0\n", true)] {
            fs::write(sysfs.join("fs/ext4/sda1/journal_task"), task).unwrap();
            assert_eq!(has_journal(sysfs, device), expected, "{task}");
        }
    }

    #[test]
    fn only_the_options_of_the_right_mount_count() {
        let mounts = "70 1 0:41 / /a rw - overlay overlay rw,lowerdir=/volatile,upperdir=/u\n\
                      71 1 0:42 / /b rw shared:3 - overlay overlay rw,lowerdir=/l,volatile\n\
                      72 1 0:43 / /c rw - overlay overlay rw,fsync=volatile,uuid=on\n";
        let found = ["0:41", "0:42", "0:43", "0:44"].map(|device| is_mounted_volatile(mounts, device));
        assert_eq!(found, [false, true, true, false]);
    }
}
