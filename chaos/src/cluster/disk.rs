//! Fills, wipes and damages a node's disk. The node must be stopped for the latter two.

use super::layout::{Layout, NodeId};
use super::node::journal;
use crate::chance::Random;
use crate::logs;
use crate::shell::run;
use anyhow::Context;
use rustix::fs::{FallocateFlags, fallocate};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Size of a small disk without the run's data. It holds the node's own files, and segments that are allocated ahead.
const SMALL_DISK_BYTES: u64 = 256 << 20;
/// The most bytes that a record takes: its payload, the header and batch around it, and its rows in the indexes.
const RECORD_BYTES: u64 = 600;
/// Records a second that transactions and compacted topics add at most.
const OTHER_RATE: u64 = 150;
/// Added to the time of the run, because faults outlast it a little, and then everything is healed.
const AFTER: Duration = Duration::from_secs(300);
/// The ballast file grows in steps, which shrink down to this size.
const BALLAST_STEP_MIN: u64 = 4 * 1024;
const BALLAST_STEP_MAX: u64 = 64 * 1024 * 1024;
/// Damage falls within this many bytes of a log's end, in this many partitions.
const TAIL_BYTES: u64 = 4 * 1024;
const DAMAGED_PARTITIONS: usize = 4;
/// The broker's own journal, which is not that of the power-cut layer.
pub const WRITE_AHEAD_FILES: [&str; 2] = [".journal-0", ".journal-1"];
/// The last block of such a file repeats its header. Unused space lies before it, in which damage does no harm.
pub const WRITE_AHEAD_TRAILER_BYTES: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    Truncate,
    Flip,
}

/// Makes the node's disk a small file system of its own. `ip netns exec` started this process in a mount namespace of
/// its own, so only this process and its nodes see the mount, and it is gone when they are.
pub fn make_small(layout: &Layout, node: NodeId, bytes: u64) -> anyhow::Result<()> {
    let disk = layout.disk(node);
    std::fs::create_dir_all(&disk)?;
    run(&format!("mount -t tmpfs -o size={bytes} chaos {}", disk.display()))?;
    Ok(())
}

/// Returns the size of a small disk. It can be filled at once, yet it holds all that the run sends, even if the node
/// has a replica of everything: the data itself must not fill the disk. Memory backs it only as far as it is used.
pub fn small_bytes(time: Duration, rate: u32) -> u64 {
    SMALL_DISK_BYTES + (time + AFTER).as_secs() * (u64::from(rate) + OTHER_RATE) * RECORD_BYTES
}

fn ballast(layout: &Layout, node: NodeId) -> PathBuf {
    layout.disk(node).join("ballast")
}

/// Takes all the free space.
pub fn fill(layout: &Layout, node: NodeId) -> anyhow::Result<()> {
    let file = File::create(ballast(layout, node))?;
    let (mut end, mut step) = (0, BALLAST_STEP_MAX);
    while step >= BALLAST_STEP_MIN {
        match fallocate(&file, FallocateFlags::empty(), end, step) {
            Ok(()) => end += step,
            Err(rustix::io::Errno::NOSPC) => step /= 2,
            Err(error) => return Err(error).context("cannot fill the disk"),
        }
    }
    Ok(())
}

pub fn free(layout: &Layout, node: NodeId) -> anyhow::Result<()> {
    match std::fs::remove_file(ballast(layout, node)) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}

pub fn wipe(layout: &Layout, node: NodeId) -> anyhow::Result<()> {
    let data = layout.data(node);
    std::fs::remove_dir_all(&data).with_context(|| data.display().to_string())?;
    std::fs::create_dir(&data)?;
    forget_journal(layout, node)
}

/// Whether the node's data folder was taken into the cluster.
pub fn is_member(layout: &Layout, node: NodeId) -> bool {
    let identity = std::fs::read_to_string(layout.data(node).join("meta.json")).unwrap_or_default();
    knows_cluster(&identity)
}

fn knows_cluster(identity: &str) -> bool {
    serde_json::from_str::<serde_json::Value>(identity).is_ok_and(|identity| identity["cluster_id"].is_string())
}

/// Whether the node knows that it may no longer vote with its metadata. After a failed sync the page cache may show
/// bytes that are not on the disk.
pub fn has_lossy_metadata(layout: &Layout, node: NodeId) -> bool {
    layout.data(node).join("metadata/lossy").exists()
}

/// Removes the node's journal after its files were changed from outside. These changes are on the disk, so a later
/// power cut must not undo anything before them.
fn forget_journal(layout: &Layout, node: NodeId) -> anyhow::Result<()> {
    match std::fs::remove_dir_all(journal(layout, node)) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}

/// Damages the tails of some partitions' last segments. Returns a description of each damage.
pub fn damage(layout: &Layout, node: NodeId, how: Damage, chance: &mut Random) -> anyhow::Result<Vec<String>> {
    let partitions = logs::partitions(&layout.data(node))?;
    let mut done = Vec::new();
    for (name, path) in chance.some(&partitions, partitions.len()) {
        if done.len() == DAMAGED_PARTITIONS {
            break;
        }
        let Some(segment) = logs::segments(&path)?.pop() else { continue };
        let bytes = std::fs::read(&segment)?;
        let end = logs::batches(&bytes).last().map_or(0, |batch| batch.bytes.end as u64);
        if end == 0 {
            continue;
        }
        let at = chance.between(end.saturating_sub(TAIL_BYTES), end);
        damage_file(&segment, &bytes, at, how, chance)?;
        done.push(format!("{name} at byte {at} of {end}"));
    }
    // A start copies the newest records from the write-ahead journal into the segments, which would undo most damage.
    let spares_write_ahead = chance.one_in(3);
    for name in WRITE_AHEAD_FILES.iter().filter(|_| !spares_write_ahead) {
        let path = layout.data(node).join("partitions").join(name);
        let bytes = std::fs::read(&path).unwrap_or_default();
        let frames_end = bytes.len().saturating_sub(WRITE_AHEAD_TRAILER_BYTES);
        let Some(last) = bytes[..frames_end].iter().rposition(|byte| *byte != 0) else { continue };
        let at = chance.between(0, last as u64 + 1);
        damage_file(&path, &bytes, at, how, chance)?;
        done.push(format!("{name} at byte {at} of {}", last + 1));
    }
    forget_journal(layout, node)?;
    Ok(done)
}

fn damage_file(path: &Path, bytes: &[u8], at: u64, how: Damage, chance: &mut Random) -> anyhow::Result<()> {
    let file = File::options().write(true).open(path)?;
    match how {
        Damage::Truncate => file.set_len(at)?,
        Damage::Flip => file.write_all_at(&[bytes[usize::try_from(at)?] ^ (1 << chance.between(0, 8))], at)?,
    }
    Ok(file.sync_all()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::PAYLOAD_BYTES_MAX;

    #[test]
    fn a_data_folder_belongs_to_a_member_once_it_has_a_cluster_id() {
        for (identity, is_member) in [
            ("", false),
            (r#"{"node_id": 1, "cluster_id": null}"#, false),
            (r#"{"node_id": 1, "cluster_id": "ab474cce-9cd3-4e69-8087-dd23c4ca3d2a"}"#, true),
        ] {
            assert_eq!(knows_cluster(identity), is_member, "{identity}");
        }
    }

    #[test]
    fn a_small_disk_holds_all_that_a_run_sends() {
        // A batch of one record has 61 bytes of its own, and there are index rows.
        const { assert!(RECORD_BYTES > PAYLOAD_BYTES_MAX + 100) };
        for (minutes, rate) in [(0, 4), (3, 300), (60, 300), (600, 5_000)] {
            let time = Duration::from_secs(60 * minutes);
            let sent = (time.as_secs() + 60) * u64::from(rate) * RECORD_BYTES;
            assert!(small_bytes(time, rate) >= sent + (200 << 20), "{minutes} minutes at {rate} a second");
        }
        assert!(small_bytes(Duration::from_secs(180), 300) < 400 << 20, "the disk of a short run is small");
    }
}
