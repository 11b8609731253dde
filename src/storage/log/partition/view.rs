//! The part of a log's state that readers see. They take no lock, so they never wait behind appends.

use super::epochs::Epochs;
use crate::disk::recent::{RecentBatches, SegmentVersion};
use crate::error::ReadError;
use crate::segment::Segment;
use arc_swap::ArcSwap;
use highwater_ids::Offset;
use highwater_records::batch::BatchHeader;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering, fence};

/// The segments of a log at one moment, oldest first.
#[derive(Clone)]
pub(crate) struct View {
    pub segments: Vec<Arc<Segment>>,
    pub log_start: Offset,
    /// Below this offset, compaction may have removed records, and whole batches with them.
    pub gaps_end: Offset,
    pub epochs: Epochs,
}

/// Tells whether written bytes of a log have changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogVersion {
    /// Counts the truncations.
    pub generation: u64,
    /// Counts the writes into damaged places.
    pub patches: u64,
}

/// The state of a log that its owner shows to readers.
///
/// The owner publishes in this order: bytes, segment size, then `log_end`. A new segment is published before anything
/// is appended to it, and a new epoch before `log_end` passes its first record.
///
/// Before the owner cuts off bytes or removes segments that readers may see, it publishes the smaller state and bumps
/// `generation`. A reader that finds the generation changed drops its result and begins again.
pub(crate) struct Published {
    view: ArcSwap<View>,
    log_end: AtomicI64,
    generation: AtomicU64,
    pub recent: Arc<RecentBatches>,
}

impl View {
    /// Returns the segments from the one that may hold `offset`.
    pub(crate) fn segments_from(&self, offset: Offset) -> &[Arc<Segment>] {
        let next = self.segments.partition_point(|s| s.base <= offset);
        &self.segments[next.saturating_sub(1)..]
    }

    /// Compares a batch's epoch, which lies outside the CRC, with the one that the log knows.
    pub(crate) fn check_epoch(&self, header: &BatchHeader) -> Result<(), String> {
        let start = self.log_start;
        // The log has forgotten the epochs below its start.
        let known = self.epochs.at(header.base_offset.max(start)).filter(|_| header.end_offset() > start);
        match known {
            Some(known) if known != header.leader_epoch => {
                let (base, given) = (header.base_offset, header.leader_epoch);
                Err(format!("the batch at offset {base} has leader epoch {given}, but it was written in epoch {known}"))
            }
            _ => Ok(()),
        }
    }
}

impl Published {
    pub(crate) fn new(view: View, log_end: Offset, recent: Arc<RecentBatches>) -> Published {
        Published {
            view: ArcSwap::from_pointee(view),
            log_end: AtomicI64::new(log_end.0),
            generation: AtomicU64::new(0),
            recent,
        }
    }

    pub(crate) fn publish_view(&self, view: View) {
        self.view.store(Arc::new(view));
    }

    pub(crate) fn knows_epochs(&self, epochs: &Epochs) -> bool {
        self.view.load().epochs == *epochs
    }

    pub(crate) fn publish_end(&self, end: Offset) {
        self.log_end.store(end.0, Ordering::Release);
    }

    /// Makes reads that are under way begin again.
    pub(crate) fn restart_reads(&self) {
        self.generation.fetch_add(1, Ordering::AcqRel);
        fence(Ordering::SeqCst);
    }

    /// Returns the version under which the segment's newest batches are kept in memory.
    pub(crate) fn version_of(&self, segment: &Segment) -> SegmentVersion {
        SegmentVersion { segment: segment.id, generation: self.generation.load(Ordering::Acquire) }
    }

    /// Returns the segments as they are now.
    pub(crate) fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    /// Returns the log start and the log end as they are now.
    #[cfg(test)]
    pub(crate) fn range(&self) -> (Offset, Offset) {
        let end = Offset(self.log_end.load(Ordering::Acquire));
        (self.view.load().log_start.min(end), end)
    }

    /// Runs `read` on the current view and log end, and again if the owner cut the log meanwhile.
    pub(crate) fn read_consistently<T>(
        &self,
        read: impl Fn(&View, Offset) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        loop {
            let generation = self.generation.load(Ordering::Acquire);
            // Load the end first: the view that is loaded after it has all segments up to this end.
            let end = Offset(self.log_end.load(Ordering::Acquire));
            let outcome = read(&self.view.load(), end);
            fence(Ordering::SeqCst);
            if self.generation.load(Ordering::Acquire) == generation {
                return outcome;
            }
        }
    }
}
