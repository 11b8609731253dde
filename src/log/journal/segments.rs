//! The segments that have entries in the journal. They must be synced before those entries go.

use super::entry::SegmentName;
use crate::ids::{Offset, TopicPartition};
use crate::platform::disk::{self, File};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// The most segments that are synced one by one. For more of them the whole file system is synced.
pub const SYNCED_SINGLY_MAX: usize = 128;

/// Bound: about one segment for each log, because a roll releases the log's entries.
#[derive(Default)]
pub struct JournaledSegments {
    segments: BTreeMap<SegmentName, JournaledSegment>,
}

#[derive(Clone)]
pub struct JournaledSegment {
    /// A descriptor of the journal's own. The kernel reports a failed write-back once to each descriptor, so a sync
    /// through the log's descriptor would hide the error from the log.
    file: Option<Arc<File>>,
    /// Number of the segment's newest entry.
    last_entry: u64,
}

impl JournaledSegments {
    /// Notes a segment's newest entry. Returns false, and notes nothing, if a later sync could miss a failed write-back.
    pub fn note(&mut self, name: SegmentName, path: impl FnOnce() -> PathBuf, entry: u64) -> bool {
        if let Some(segment) = self.segments.get_mut(&name) {
            segment.last_entry = entry;
            return true;
        }
        let may_open = self.segments.len() < SYNCED_SINGLY_MAX;
        let file = may_open.then(|| File::open(&path()).ok()).flatten().map(Arc::new);
        let is_safe = file.is_some() || disk::file_system_sync_reports_errors();
        if is_safe {
            self.segments.insert(name, JournaledSegment { file, last_entry: entry });
        }
        is_safe
    }

    pub fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    pub fn all(&self) -> Vec<JournaledSegment> {
        self.segments.values().cloned().collect()
    }

    pub fn of(&self, log: TopicPartition) -> Vec<(SegmentName, JournaledSegment)> {
        let from_log = self.segments.range(SegmentName { log, base: Offset::ZERO }..);
        from_log.take_while(|(name, _)| name.log == log).map(|(name, segment)| (*name, segment.clone())).collect()
    }

    pub fn forget(&mut self, name: &SegmentName) {
        self.segments.remove(name);
    }

    /// Forgets the segments that have no entry after this one.
    pub fn forget_through(&mut self, entry: u64) {
        self.segments.retain(|_, segment| segment.last_entry > entry);
    }
}

/// Syncs the segments, which lie below `folder`. For a file that nobody kept open, only the sync of the file system is
/// sure to report a failed write-back.
pub fn sync_all(segments: &[JournaledSegment], folder: &File) -> io::Result<()> {
    sync_in_turn(segments, folder, || ())
}

/// As [`sync_all`], and calls `wait` before each sync of a single segment.
pub fn sync_in_turn(segments: &[JournaledSegment], folder: &File, wait: impl Fn()) -> io::Result<()> {
    match segments.iter().all(|segment| segment.file.is_some()) {
        true => segments.iter().flat_map(|segment| &segment.file).try_for_each(|file| {
            wait();
            file.sync_data()
        }),
        false => disk::sync_file_system(folder),
    }
}
