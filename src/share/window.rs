//! The batches of one read, and the offsets in them that have a record to deliver.
//!
//! Markers, aborted records and the gaps of compaction have none. The broker skips them, so they use up no lock and no
//! delivery attempt.

use bytes::Bytes;
use highwater_ids::*;
use highwater_log::partition::reader::Chunk;
use highwater_records::batch::{self, BatchAt, BatchHeader};
use highwater_records::error::RecordError;
use highwater_records::scan::scan;
use std::collections::BTreeMap;
use std::ops::Range;

/// Records without a gap in one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stretch {
    pub offsets: Range<Offset>,
    pub batch_offset: Offset,
    /// The place of the whole batch in the window's bytes.
    pub batch: Range<usize>,
}

#[derive(Debug)]
pub(crate) struct Window {
    pub bytes: Bytes,
    pub offsets: Range<Offset>,
    stretches: Vec<Stretch>,
}

impl Window {
    /// Makes the window of a chunk that was read at `from`. The gaps inside a compacted batch are found only by
    /// decompressing it, so the window ends before such a batch unless it `may_block`. Returns `None` if it is empty.
    pub(crate) fn new(from: Offset, chunk: &Chunk, may_block: bool) -> Result<Option<Window>, RecordError> {
        let markers: BTreeMap<_, _> =
            chunk.aborted.iter().map(|row| ((row.producer, row.first_offset), row.marker_offset)).collect();
        let is_aborted = |header: &BatchHeader| {
            let last_begun = markers.range(..=(header.producer_id, header.base_offset)).next_back();
            last_begun.is_some_and(|(begun, marker)| begun.0 == header.producer_id && header.base_offset < *marker)
        };
        let mut window = Window { bytes: chunk.bytes.clone(), offsets: from..from, stretches: Vec::new() };
        for found in batch::batches(&chunk.bytes) {
            let found = found?;
            let header = found.header;
            let is_hidden = header.is_control() || (header.is_transactional() && is_aborted(&header));
            if !is_hidden && header.record_count > 0 {
                if header.has_all_records() {
                    window.push(header.base_offset..header.end_offset(), &found);
                } else if may_block {
                    scan(found.of(&chunk.bytes), usize::MAX, |it| window.push(it.offset..it.offset + 1, &found))?;
                } else {
                    break;
                }
            }
            window.offsets.end = header.end_offset();
        }
        Ok(Some(window).filter(|window| !window.offsets.is_empty()))
    }

    /// Returns the first stretch that has a record at or after `from`.
    pub(crate) fn stretch_from(&self, from: Offset) -> Option<&Stretch> {
        self.stretches.get(self.stretches.partition_point(|stretch| stretch.offsets.end <= from))
    }

    fn push(&mut self, offsets: Range<Offset>, found: &BatchAt) {
        let (batch_offset, batch) = (found.header.base_offset, found.position..found.position + found.size);
        match self.stretches.last_mut().filter(|last| last.batch == batch && last.offsets.end == offsets.start) {
            Some(last) => last.offsets.end = offsets.end,
            None => self.stretches.push(Stretch { offsets, batch_offset, batch }),
        }
    }
}
