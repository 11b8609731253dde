//! Reads a segment from its start to its end, past the cache. A segment that is too large for this node comes chunk by
//! chunk.

use super::manifest::SegmentRef;
use super::segment::{CHUNK_BYTES, Trailer};
use super::uncached::Objects;
use crate::error::TierError;
use bytes::Bytes;
use highwater_budget::{Lease, Share, pool};

/// The usual bound on a block, which is copied if it lies in two chunks.
const CROSSING_BYTES: u64 = 1 << 20;

/// Waits for the memory of an upload, or of a download that bypasses the cache. The caller must hold no other.
pub async fn transfer_memory(bytes: u64) -> Lease {
    pool(Share::TierUploads).lease(bytes as usize).await
}

pub struct SegmentScan {
    pub trailer: Trailer,
    objects: Objects,
    segment: SegmentRef,
    /// Checked bytes from `position` on.
    rest: Bytes,
    position: u64,
}

impl SegmentScan {
    /// Returns the memory that the caller must lease for a scan.
    pub fn memory_bytes(segment: &SegmentRef) -> u64 {
        2 * segment.trailer_bytes + if fits(segment) { segment.bytes } else { CHUNK_BYTES + CROSSING_BYTES }
    }

    pub async fn open(objects: Objects, segment: SegmentRef) -> Result<SegmentScan, TierError> {
        if !fits(&segment) {
            return SegmentScan::in_chunks(objects, segment).await;
        }
        let (trailer, rest) = objects.whole_segment(&segment).await?;
        Ok(SegmentScan { trailer, objects, segment, rest, position: 0 })
    }

    pub(crate) async fn in_chunks(objects: Objects, segment: SegmentRef) -> Result<SegmentScan, TierError> {
        Ok(SegmentScan { trailer: objects.trailer(&segment).await?, objects, segment, rest: Bytes::new(), position: 0 })
    }

    /// Returns the next whole batches. The caller drops them before it asks again.
    pub async fn next_batches(&mut self) -> Result<Option<Bytes>, TierError> {
        if self.position == self.segment.bytes {
            return Ok(None);
        }
        let block_behind = |position| self.trailer.blocks.partition_point(|block| block.position <= position);
        let end = match self.position + self.rest.len() as u64 {
            loaded if loaded == self.segment.bytes => loaded,
            loaded => self.trailer.position_of(block_behind(loaded) - 1),
        };
        if end > self.position {
            return Ok(Some(self.take_until(end)));
        }
        let end = self.trailer.position_of(block_behind(self.position));
        let mut block = Vec::new();
        while self.position < end {
            if self.rest.is_empty() {
                self.rest = Bytes::new();
                self.rest = self.objects.chunk(&self.segment, &self.trailer, self.position / CHUNK_BYTES).await?;
            }
            block.reserve_exact((end - self.position) as usize);
            block.extend_from_slice(&self.take_until(end));
        }
        Ok(Some(block.into()))
    }

    fn take_until(&mut self, end: u64) -> Bytes {
        let taken = self.rest.split_to(self.rest.len().min((end - self.position) as usize));
        self.position += taken.len() as u64;
        taken
    }
}

fn fits(segment: &SegmentRef) -> bool {
    segment.bytes <= (CHUNK_BYTES + CROSSING_BYTES).max(pool(Share::TierUploads).capacity() as u64 / 2)
}
