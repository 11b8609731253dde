//! Keeps batches without records from consumers.
//!
//! Compaction leaves such a batch at the end of each segment and at the start of each leader epoch. Followers need
//! them. They are rare on Kafka, and some clients cannot read them: KafkaJS never gets past a response with only empty
//! batches. kafka-go returns to offset 1 after one, and misreads several in a row.

use super::view::View;
use crate::error::ReadError;
use crate::segment::walk::Walk;
use bytes::{Bytes, BytesMut};
use highwater_ids::Offset;
use highwater_platform::disk::Reach;
use highwater_records::batch::{self, BatchHeader};
use std::io;

/// Empty batches that a read from the page cache skips at most, because its thread serves all clients.
const CACHED_SKIPS_MAX: usize = 1_000;

/// Returns the batches that have records, and the number of their records without markers. Copies only if there are
/// other batches.
pub(crate) fn strip(bytes: &Bytes) -> (Bytes, u64) {
    let batches = || batch::batches(bytes).map_while(Result::ok);
    let (mut has_empty, mut records) = (false, 0);
    for batch in batches() {
        has_empty |= batch.header.is_empty();
        records += records_in(&batch.header);
    }
    if !has_empty {
        return (bytes.clone(), records);
    }
    let mut rest = BytesMut::with_capacity(bytes.len());
    batches().filter(|batch| !batch.header.is_empty()).for_each(|batch| rest.extend_from_slice(batch.of(bytes)));
    (rest.freeze(), records)
}

/// Counts the records that a consumer finds in a batch. A marker has none.
pub(super) fn records_in(header: &BatchHeader) -> u64 {
    if header.is_control() { 0 } else { u64::try_from(header.record_count).unwrap_or(0) }
}

/// Returns the offset of the first batch with records between `from` and `upper`. If there is none, returns that of
/// the last empty batch. The result is never below `from`.
pub(crate) fn skip(view: &View, reach: Reach, from: Offset, upper: Offset) -> Result<Offset, ReadError> {
    let (mut found, mut next, mut skipped) = (from, from, 0);
    for segment in view.segments_from(from) {
        if next >= upper {
            break;
        }
        if segment.base > next {
            // The previous segment has lost its end. The read from there reports the damage.
            return Ok(next);
        }
        let Some(first) = segment.locate_within(reach, next)? else { continue };
        let content = segment.content_within(reach)?;
        let mut walk = Walk::for_search(&content, first.position, segment.size());
        while let Some(step) = walk.step()? {
            if step.header.end_offset() > upper {
                return Ok(found);
            }
            (found, next) = (found.max(step.header.base_offset), step.header.end_offset());
            if !step.header.is_empty() {
                return Ok(found);
            }
            skipped += 1;
            if reach == Reach::PageCache && skipped > CACHED_SKIPS_MAX {
                return Err(io::Error::from(io::ErrorKind::WouldBlock).into());
            }
        }
    }
    Ok(found)
}
