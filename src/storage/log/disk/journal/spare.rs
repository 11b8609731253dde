//! The journal's other file, and the pace of the checkpoint that frees it.

use super::file::JournalFile;
use super::segments::JournaledSegment;
use std::time::{Duration, Instant};

/// The mean time between two syncs of a checkpoint that is in no hurry.
pub(super) const SYNC_INTERVAL: Duration = Duration::from_millis(10);
/// A checkpoint has synced all segments once this share of the new lap's file is used.
const DONE_AT_SHARE: f64 = 0.65;

/// The file that takes no commits.
#[derive(Default)]
pub(super) enum Spare {
    #[default]
    Missing,
    /// Empty, and ready for the next lap.
    Empty(JournalFile),
    /// Holds the entries of the last lap.
    InCheckpoint(Checkpoint),
}

pub(super) struct Checkpoint {
    /// The segments that are still to be synced.
    pub unsynced: Vec<JournaledSegment>,
    pub segment_count: usize,
    pub began: Instant,
    /// The room that the new lap's file had at first.
    pub free_bytes: u64,
    /// Number of the last entry in the last lap's file.
    pub committed: u64,
    pub next_lap: u64,
    /// The least size of the file for `next_lap`.
    pub file_bytes: u64,
}

impl Checkpoint {
    /// Returns how many segments may still be unsynced. Time lowers the number, and so do commits to the new lap.
    pub(crate) fn backlog_max(&self, elapsed: Duration, free_bytes: u64) -> usize {
        let used_share = 1.0 - free_bytes as f64 / self.free_bytes.max(1) as f64;
        let due_by_room = used_share / DONE_AT_SHARE * self.segment_count as f64;
        let due_by_time = elapsed.div_duration_f64(SYNC_INTERVAL);
        self.segment_count.saturating_sub(due_by_room.max(due_by_time).ceil() as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::clock;

    #[test]
    fn a_checkpoint_keeps_up_with_time_and_with_the_new_lap() {
        let checkpoint = Checkpoint {
            unsynced: Vec::new(),
            segment_count: 1_000,
            began: clock::now(),
            free_bytes: 1_000,
            committed: 0,
            next_lap: 0,
            file_bytes: 0,
        };
        let backlog_max = |seconds, free_bytes| checkpoint.backlog_max(Duration::from_secs(seconds), free_bytes);
        assert_eq!([backlog_max(0, 1_000), backlog_max(1, 1_000), backlog_max(10, 1_000)], [1_000, 900, 0]);
        assert_eq!([backlog_max(0, 900), backlog_max(1, 900), backlog_max(0, 340)], [846, 846, 0]);
    }
}
