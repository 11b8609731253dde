//! Chooses between the two ways of a flush by their cost (decision 7).
//!
//! | way | bytes | writes to the disk |
//! |---|---|---|
//! | journal | twice the flush | one for all logs of a commit |
//! | segment | the flush, and a fixed amount for its last block and the file's metadata | one or two for each log |
//!
//! No flush waits for others to join it: at 1,000 flushes a second, a group of 30 would take 30 ms.

use crate::disk::journal::writer::APPEND_BYTES_MAX;
use highwater_platform::disk::file_system;
use highwater_platform::simulated;
use std::path::Path;

/// A disk with fewer segment syncs under way has writes to spare, so only bytes count.
const SYNCS_OF_BUSY_DISK: usize = 8;
/// A busy disk could write about this many bytes in place of one write. Cloud disks allow 125 MB/s and 3,000 writes.
const WRITE_BYTES: u64 = 32 << 10;
/// A commit of up to this size takes hardly longer than an empty one.
const SHORT_COMMIT_BYTES: u64 = 256 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Journal,
    Segment,
}

/// The costs of one disk.
#[derive(Clone, Copy, Debug)]
pub struct SyncCost {
    /// The bytes that a sync of a segment costs beside its records.
    pub bytes: u64,
}

/// The state of a disk when a flush is chosen.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DiskLoad {
    /// Syncs of segments that run or wait.
    pub syncs: usize,
    /// Bytes that wait for the journal's next commit.
    pub staged_bytes: u64,
}

impl SyncCost {
    /// XFS logs only the changed extents. ext4 logs whole blocks: the inode, its extents, and two for the transaction.
    ///
    /// With appends of 15 KiB to 100 young files on a loop device, syncs of segments wrote 1.7 to 2.4 bytes for each
    /// byte on ext4, and 1.3 on XFS. The journal writes a little more than 2.
    pub(crate) fn of(directory: &Path) -> SyncCost {
        let bytes = if file_system::kind(directory) == Some("XFS") { 12 << 10 } else { 24 << 10 };
        SyncCost { bytes: simulated::limit("sync cost bytes", bytes) }
    }

    pub(super) fn cheaper_way(self, bytes: u64, load: DiskLoad) -> Way {
        let is_cheaper_twice = bytes <= self.bytes;
        let saves_scarce_write = load.syncs >= SYNCS_OF_BUSY_DISK
            && (bytes <= WRITE_BYTES || bytes <= SHORT_COMMIT_BYTES.saturating_sub(load.staged_bytes));
        if bytes <= APPEND_BYTES_MAX && (is_cheaper_twice || saves_scarce_write) { Way::Journal } else { Way::Segment }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quiet_disk_saves_bytes_and_a_busy_one_saves_writes() {
        let largest_journaled = |cost_kib: u64, syncs, staged_bytes| {
            let (cost, load) = (SyncCost { bytes: cost_kib << 10 }, DiskLoad { syncs, staged_bytes });
            (1..200).take_while(|kib| cost.cheaper_way(kib << 10, load) == Way::Journal).count()
        };
        assert_eq!([largest_journaled(12, 0, 0), largest_journaled(24, 7, 0)], [12, 24]);
        assert_eq!([largest_journaled(12, 8, 0), largest_journaled(12, 100, 1 << 20)], [64, 32]);
        assert_eq!(largest_journaled(64, 100, 1 << 20), 64, "an operator can give the journal all that it takes");
    }

    #[test]
    fn a_log_that_cannot_tell_its_bytes_syncs_its_segment() {
        let load = DiskLoad { syncs: 100, staged_bytes: 1 };
        assert_eq!(SyncCost { bytes: 24 << 10 }.cheaper_way(u64::MAX, load), Way::Segment);
    }
}
