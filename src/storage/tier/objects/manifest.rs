//! The list of a partition's segments in the bucket. A manifest lists the newest segments, and pages of older ones.

use super::frame;
use super::name::ObjectKind;
use crate::error::FormatError;
use bytes::Bytes;
use highwater_ids::*;
use highwater_metadata::image::tiers::{ObjectId, OldestSegment, TierCompaction, TierSummary};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The segments in a full page.
pub(crate) const PAGE_SEGMENTS: usize = 1_024;

/// The bound on a segment's batches, and on its trailer. No log takes a larger batch.
const PART_BYTES_MAX: u64 = 1 << 32;

/// Invariant: the pages and then the segments adjoin exactly, and the last of them ends at `end`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub partition: TopicPartition,
    pub end: Offset,
    /// The leader epoch of the batch that ends at `end`.
    pub last_epoch: LeaderEpoch,
    /// The producers at `end`; `None` if there are none.
    pub state: Option<ObjectId>,
    pub compaction: TierCompaction,
    pub pages: Vec<PageRef>,
    pub segments: Vec<SegmentRef>,
}

/// A list of older segments. It is never empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    pub segments: Vec<SegmentRef>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentRef {
    pub id: ObjectId,
    pub base: Offset,
    pub end: Offset,
    /// The bytes of batches. The trailer begins at this position.
    pub bytes: u64,
    pub trailer_bytes: u64,
    /// The largest timestamp, or the time of the upload if no record has one.
    pub newest_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageRef {
    pub id: ObjectId,
    pub base: Offset,
    pub end: Offset,
    pub bytes: u64,
    pub segments: u64,
    pub newest_ms: i64,
}

impl Manifest {
    /// Returns a list without segments that ends at `end`.
    pub fn empty(partition: TopicPartition, end: Offset) -> Manifest {
        Manifest {
            partition,
            end,
            last_epoch: LeaderEpoch::NONE,
            state: None,
            compaction: TierCompaction::default(),
            pages: Vec::new(),
            segments: Vec::new(),
        }
    }

    pub fn encode(&self) -> Bytes {
        frame::encode(ObjectKind::Manifest, self)
    }

    pub fn decode(bytes: &[u8]) -> Result<Manifest, FormatError> {
        let manifest: Manifest = frame::decode(ObjectKind::Manifest, bytes)?;
        check_sizes(&manifest.segments)?;
        let pages = manifest.pages.iter().map(|page| (page.base, page.end));
        match end_of_adjoining(pages.chain(manifest.segments.iter().map(|segment| (segment.base, segment.end))))? {
            Some(end) if end != manifest.end => Err(FormatError(format!("its segments end at offset {end}"))),
            _ => Ok(manifest),
        }
    }

    /// Returns the bytes of batches in all segments.
    pub(crate) fn bytes(&self) -> u64 {
        let of_pages = self.pages.iter().map(|page| page.bytes);
        of_pages.chain(self.segments.iter().map(|segment| segment.bytes)).fold(0, u64::saturating_add)
    }

    /// Returns the summary for the image. `oldest` is the first segment of the first page, if there are pages.
    pub fn summary(&self, id: ObjectId, oldest: Option<SegmentRef>) -> TierSummary {
        let times = self.pages.iter().map(|page| page.newest_ms).chain(self.segments.iter().map(|one| one.newest_ms));
        let oldest = oldest.or(self.segments.first().copied());
        TierSummary {
            manifest: id,
            end: self.end,
            last_epoch: self.last_epoch,
            state: self.state,
            bytes: self.bytes(),
            segments: self.pages.iter().map(|page| page.segments).fold(self.segments.len() as u64, u64::saturating_add),
            newest_ms: times.max().unwrap_or(-1),
            oldest: oldest.map(|one| OldestSegment { end: one.end, bytes: one.bytes, newest_ms: one.newest_ms }),
            compaction: self.compaction,
        }
    }

    /// Returns the objects that the manifest names. Its pages name further segments.
    pub(crate) fn direct_objects(&self) -> impl Iterator<Item = (ObjectId, ObjectKind)> + '_ {
        let state = self.state.map(|id| (id, ObjectKind::State));
        let pages = self.pages.iter().map(|page| (page.id, ObjectKind::Page));
        state.into_iter().chain(pages).chain(self.segments.iter().map(|segment| (segment.id, ObjectKind::Segment)))
    }
}

impl Page {
    pub fn encode(&self) -> Bytes {
        frame::encode(ObjectKind::Page, self)
    }

    pub fn decode(bytes: &[u8]) -> Result<Page, FormatError> {
        let page: Page = frame::decode(ObjectKind::Page, bytes)?;
        check_sizes(&page.segments)?;
        match end_of_adjoining(page.segments.iter().map(|segment| (segment.base, segment.end)))? {
            Some(_) => Ok(page),
            None => Err(FormatError::new("it lists no segment")),
        }
    }
}

impl PageRef {
    pub fn of(id: ObjectId, page: &Page) -> PageRef {
        let segments = &page.segments;
        PageRef {
            id,
            base: segments.first().map_or(Offset::ZERO, |first| first.base),
            end: segments.last().map_or(Offset::ZERO, |last| last.end),
            bytes: segments.iter().map(|segment| segment.bytes).fold(0, u64::saturating_add),
            segments: segments.len() as u64,
            newest_ms: segments.iter().map(|segment| segment.newest_ms).max().unwrap_or(-1),
        }
    }
}

impl SegmentRef {
    /// Returns a row for offsets whose object is unknown. No object has this id, so readers report it as missing.
    pub(crate) fn absent(id: ObjectId, offsets: Range<Offset>, newest_ms: i64) -> SegmentRef {
        SegmentRef { id, base: offsets.start, end: offsets.end, bytes: 0, trailer_bytes: 1, newest_ms }
    }

    /// Tells whether [`SegmentRef::absent`] made this row. No trailer is that short.
    pub fn is_absent(&self) -> bool {
        self.trailer_bytes == 1
    }

    pub fn object_bytes(&self) -> u64 {
        self.bytes + self.trailer_bytes
    }
}

fn check_sizes(segments: &[SegmentRef]) -> Result<(), FormatError> {
    match segments.iter().find(|segment| segment.bytes.max(segment.trailer_bytes) > PART_BYTES_MAX) {
        Some(segment) => Err(FormatError(format!("the segment at offset {} is too large", segment.base))),
        None => Ok(()),
    }
}

/// Checks that each range of offsets begins where the one before it ends. Returns the end of the last.
fn end_of_adjoining(ranges: impl Iterator<Item = (Offset, Offset)>) -> Result<Option<Offset>, FormatError> {
    let mut next = None;
    for (base, end) in ranges {
        if base < Offset::ZERO || end <= base || next.is_some_and(|next| next != base) {
            return Err(FormatError(format!("its segments do not adjoin at offset {base}")));
        }
        next = Some(end);
    }
    Ok(next)
}
