//! The times of syncs to the disk and of commits in Raft. Each lasts so long that one shared histogram is enough.

use super::histogram::Histogram;

pub static JOURNAL_SYNC: Histogram = Histogram::new();
pub static SEGMENT_SYNC: Histogram = Histogram::new();
pub static METADATA_SYNC: Histogram = Histogram::new();
pub static RAFT_COMMIT: Histogram = Histogram::new();
