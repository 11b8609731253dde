//! The segments that have entries in the journal. They must be synced before those entries go.
//!
//! Each is synced by itself. A sync of the whole file system would wait for other programs' writes, and does nothing
//! on FUSE.

use super::entry::SegmentName;
use highwater_ids::{Offset, TopicPartition};
use highwater_platform::disk::File;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct JournaledSegments {
    segments: BTreeMap<SegmentName, JournaledSegment>,
    /// The bound on `segments`, each of which keeps a file open.
    count_max: usize,
}

struct JournaledSegment {
    /// A descriptor of the journal's own. The kernel reports a failed write-back once to each descriptor, so a sync
    /// through the log's descriptor would hide the error from the log.
    file: Arc<File>,
    /// Number of the segment's newest entry.
    last_entry: u64,
}

impl JournaledSegments {
    pub(crate) fn new(count_max: usize) -> JournaledSegments {
        JournaledSegments { segments: BTreeMap::new(), count_max }
    }

    /// Notes a segment's newest entry. Returns false, and notes nothing, if the segment cannot be kept open.
    pub(crate) fn note(&mut self, name: SegmentName, path: impl FnOnce() -> PathBuf, entry: u64) -> bool {
        if let Some(segment) = self.segments.get_mut(&name) {
            segment.last_entry = entry;
            return true;
        }
        let may_open = self.segments.len() < self.count_max;
        let Some(Ok(file)) = may_open.then(|| File::open(&path())) else { return false };
        self.segments.insert(name, JournaledSegment { file: Arc::new(file), last_entry: entry });
        true
    }

    pub(crate) fn len(&self) -> usize {
        self.segments.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    pub(crate) fn files(&self) -> Vec<Arc<File>> {
        self.segments.values().map(|segment| segment.file.clone()).collect()
    }

    pub(crate) fn of(&self, log: TopicPartition) -> Vec<(SegmentName, Arc<File>)> {
        let from_log = self.segments.range(SegmentName { log, base: Offset::ZERO }..);
        from_log.take_while(|(name, _)| name.log == log).map(|(name, segment)| (*name, segment.file.clone())).collect()
    }

    pub(crate) fn forget(&mut self, name: &SegmentName) {
        self.segments.remove(name);
    }

    /// Forgets the segments that have no entry after this one.
    pub(crate) fn forget_through(&mut self, entry: u64) {
        self.segments.retain(|_, segment| segment.last_entry > entry);
    }
}
