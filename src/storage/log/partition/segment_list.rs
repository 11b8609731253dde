//! The segments of one log, and the offsets that they span.

use super::epochs::Epochs;
use super::view::{Published, View};
use crate::segment::Segment;
use crate::segment::batch_check::Place;
use highwater_ids::Offset;
use std::ops::{Deref, Range};
use std::sync::Arc;

/// The segments, oldest first. They can be read as a slice. No method touches the disk.
///
/// Invariants:
/// - The list is never empty, and its base offsets rise. The last segment is active, and the others are sealed.
/// - `start` ≤ `end`.
/// - `bytes` is the sum of the segments' sizes.
pub(super) struct SegmentList {
    segments: Vec<Arc<Segment>>,
    /// The log start. The first segment may hold records below it, which nobody sees.
    start: Offset,
    end: Offset,
    bytes: u64,
    /// Below this offset, compaction may have removed records, and whole batches with them. Above it, each batch begins
    /// where the one before it ends.
    gaps_end: Offset,
}

impl SegmentList {
    pub(crate) fn new(
        segments: Vec<Arc<Segment>>,
        Range { start, end }: Range<Offset>,
        gaps_end: Offset,
    ) -> SegmentList {
        assert!(start <= end && !segments.is_empty(), "a log has a segment, and starts at or below its end");
        assert!(segments.is_sorted_by_key(|segment| segment.base), "the segments of a log are in order");
        SegmentList { bytes: bytes_of(&segments), segments, start, end, gaps_end }
    }

    /// Shortens one of the segments by bytes that hold no records.
    pub(crate) fn trim(&mut self, segment: &Segment, size: u64) {
        self.bytes -= segment.size() - size;
        segment.publish_size(size);
    }

    pub(crate) fn start(&self) -> Offset {
        self.start
    }
    pub(crate) fn end(&self) -> Offset {
        self.end
    }
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }
    pub(crate) fn gaps_end(&self) -> Offset {
        self.gaps_end
    }
    pub(crate) fn active(&self) -> &Arc<Segment> {
        self.segments.last().expect("a log has an active segment")
    }

    /// Returns the index of the segment that may hold `offset`; `None` if all segments begin above it.
    pub(crate) fn index_of(&self, offset: Offset) -> Option<usize> {
        self.segments.partition_point(|segment| segment.base <= offset).checked_sub(1)
    }

    /// Returns the segments that may hold `offset` or higher offsets.
    pub(crate) fn reaching(&self, offset: Offset) -> &[Arc<Segment>] {
        &self.segments[self.index_of(offset).unwrap_or(0)..]
    }

    /// Counts the sealed segments whose records all lie below `offset`.
    pub(crate) fn count_below(&self, offset: Offset) -> usize {
        self.segments[1..].partition_point(|next| next.base <= offset)
    }

    pub(crate) fn has_base(&self, offset: Offset) -> bool {
        self.segments.binary_search_by_key(&offset, |segment| segment.base).is_ok()
    }

    /// Returns the indexes of these neighbours, if all of them are still sealed segments of the log.
    pub(crate) fn find_sealed(&self, neighbours: &[Arc<Segment>]) -> Option<Range<usize>> {
        let first = self.segments.iter().position(|segment| Arc::ptr_eq(segment, &neighbours[0]))?;
        let indexes = first..first + neighbours.len();
        let is_same = self.segments.get(indexes.clone())?.iter().zip(neighbours).all(|(a, b)| Arc::ptr_eq(a, b));
        (is_same && indexes.end < self.segments.len()).then_some(indexes)
    }

    /// Returns where a batch may begin behind one that ends at `next`.
    pub(crate) fn place_behind(&self, next: Offset) -> Place {
        Place { gaps_end: self.gaps_end, ..Place::at(next) }
    }

    pub(crate) fn view(&self, epochs: &Epochs) -> View {
        View { segments: self.segments.clone(), log_start: self.start, gaps_end: self.gaps_end, epochs: epochs.clone() }
    }

    /// Takes in `length` bytes that were written behind the active segment's batches, and whose records end at `end`.
    pub(crate) fn grow(&mut self, length: u64, end: Offset) {
        self.active().publish_size(self.active().size() + length);
        self.bytes += length;
        self.end = end;
    }

    /// Makes `empty` the active segment.
    pub(crate) fn roll(&mut self, empty: Arc<Segment>) {
        assert!(empty.base == self.end && empty.size() == 0, "a new segment is empty, and begins at the log's end");
        self.segments.push(empty);
    }

    /// Keeps the first `kept` segments, and `position` bytes of the last of them. Returns the other segments. Readers
    /// get the new end before the smaller size.
    pub(crate) fn cut(&mut self, kept: usize, position: u64, end: Offset, readers: &Published) -> Vec<Arc<Segment>> {
        assert!(kept > 0, "a cut keeps a segment");
        let removed = self.segments.split_off(kept);
        self.bytes -= bytes_of(&removed) + self.active().size() - position;
        (self.start, self.end) = (self.start.min(end), end);
        readers.publish_end(end);
        self.active().publish_size(position);
        removed
    }

    /// Raises the log start. The segments below it stay until [`SegmentList::remove_oldest`].
    pub(crate) fn raise_start(&mut self, start: Offset) {
        assert!(start <= self.end, "a log starts at or below its end");
        self.start = self.start.max(start);
    }

    /// Lowers the log start, after segments were put in front.
    pub(crate) fn lower_start(&mut self, start: Offset) {
        assert!(start >= self.segments[0].base, "a log starts in its first segment");
        self.start = self.start.min(start);
    }

    /// Takes out the `count` oldest segments. The log then starts at the first segment left, or later.
    pub(crate) fn remove_oldest(&mut self, count: usize) -> Vec<Arc<Segment>> {
        assert!(count < self.segments.len(), "the active segment is never removed");
        let removed: Vec<Arc<Segment>> = self.segments.drain(..count).collect();
        self.segments.shrink_to(2 * self.segments.len());
        self.start = self.start.max(self.segments[0].base);
        self.bytes -= bytes_of(&removed);
        removed
    }

    /// Puts compacted segments in the place of sealed ones, and returns those.
    pub(crate) fn replace(&mut self, indexes: Range<usize>, new: Vec<Arc<Segment>>) -> Vec<Arc<Segment>> {
        assert!(indexes.end < self.segments.len(), "the active segment is never replaced");
        self.bytes += bytes_of(&new);
        let replaced: Vec<Arc<Segment>> = self.segments.splice(indexes, new).collect();
        self.bytes -= bytes_of(&replaced);
        replaced
    }

    pub(crate) fn allow_gaps_below(&mut self, offset: Offset) {
        self.gaps_end = self.gaps_end.max(offset);
    }

    /// Makes all later batches follow each other without a gap.
    pub(crate) fn end_gaps(&mut self) {
        self.gaps_end = self.gaps_end.min(self.end);
    }
}

impl Deref for SegmentList {
    type Target = [Arc<Segment>];

    fn deref(&self) -> &[Arc<Segment>] {
        &self.segments
    }
}

pub(super) fn bytes_of(segments: &[Arc<Segment>]) -> u64 {
    segments.iter().map(|segment| segment.size()).sum()
}
