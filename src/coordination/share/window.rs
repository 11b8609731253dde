//! The batches of one read, and the offsets in them that have a record to deliver.
//!
//! Markers, aborted records and the gaps of compaction have none. The broker skips them, so they use up no lock and no
//! delivery attempt.

use super::types::KeyHash;
use bytes::Bytes;
use highwater_ids::*;
use highwater_log::partition::reader::Chunk;
use highwater_records::batch::{self, BatchAt};
use highwater_records::error::RecordError;
use highwater_records::scan::{KeyMemory, scan};
use highwater_transfer::lookup::Aborted;
use std::ops::Range;

/// A window ends after this many keys, however well its batches are compressed.
const KEYS_MAX: usize = 1 << 16;
/// A window ends with the batch in which its keys reach this size, so that other groups get their turns.
const KEY_BYTES_MAX: usize = 16 << 20;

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
    /// The records that have a key, if the window was made for an ordered group.
    keys: Option<Vec<(Offset, KeyHash)>>,
}

impl Window {
    /// Makes the window of a chunk that was read at `from`. The gaps inside a compacted batch are found only by
    /// decompressing it, so the window ends before such a batch unless it `may_block`. Returns `None` if it is empty.
    pub(crate) fn new(from: Offset, chunk: &Chunk, may_block: bool) -> Result<Option<Window>, RecordError> {
        let aborted = Aborted::of(chunk);
        let mut window = Window { bytes: chunk.bytes.clone(), offsets: from..from, stretches: Vec::new(), keys: None };
        for found in batch::batches(&chunk.bytes) {
            let found = found?;
            let header = found.header;
            if !header.is_control() && !aborted.contains(&header) && header.record_count > 0 {
                if header.has_all_records() {
                    window.push(header.base_offset..header.end_offset(), &found);
                } else if may_block {
                    scan(found.of(&chunk.bytes), usize::MAX, KeyMemory::Awaited, |it| {
                        window.push(it.offset..it.offset + 1, &found)
                    })?;
                } else {
                    break;
                }
            }
            window.offsets.end = header.end_offset();
        }
        Ok(Some(window).filter(|window| !window.offsets.is_empty()))
    }

    /// Hashes the keys of the records, which decompresses them.
    pub(crate) fn with_keys(mut self) -> Result<Window, RecordError> {
        let (mut keys, mut key_bytes, offsets) = (Vec::new(), 0, &mut self.offsets);
        for of_batch in self.stretches.chunk_by(|one, next| one.batch == next.batch) {
            if key_bytes >= KEY_BYTES_MAX {
                offsets.end = offsets.end.min(of_batch[0].offsets.start);
            }
            if of_batch[0].offsets.start >= offsets.end {
                break;
            }
            scan(&self.bytes[of_batch[0].batch.clone()], usize::MAX, KeyMemory::Awaited, |record| {
                if keys.len() == KEYS_MAX {
                    offsets.end = offsets.end.min(record.offset);
                } else if let Some(key) = record.key.filter(|_| offsets.contains(&record.offset)) {
                    keys.push((record.offset, KeyHash::of(key)));
                    key_bytes += key.len();
                }
            })?;
        }
        keys.shrink_to_fit();
        Ok(Window { keys: Some(keys), ..self })
    }

    /// Lets the window begin with its first batch, although the read began inside that.
    pub(crate) fn widen(&mut self) {
        self.offsets.start =
            self.stretches.first().map_or(self.offsets.start, |it| it.offsets.start.min(self.offsets.start));
    }

    /// Such a window has only batches whose CRCs are right.
    pub(crate) fn has_keys(&self) -> bool {
        self.keys.is_some()
    }

    pub(crate) fn key_at(&self, offset: Offset) -> Option<KeyHash> {
        let keys = self.keys.as_ref()?;
        Some(keys[keys.binary_search_by_key(&offset, |(offset, _)| *offset).ok()?].1)
    }

    /// Returns the bytes that the window keeps in memory.
    pub(crate) fn size(&self) -> usize {
        self.bytes.len()
            + size_of_val(&self.stretches[..])
            + self.keys.as_ref().map_or(0, |keys| size_of_val(&keys[..]))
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

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_records::builder::BatchBuilder;
    use highwater_records::compression::Compression;

    #[test]
    fn a_window_with_huge_keys_ends_early() {
        let batch = |offset| {
            let mut batch = BatchBuilder::new().base_offset(Offset(offset)).compression(Compression::Zstd);
            batch.append(0, Some(&vec![0; KEY_BYTES_MAX / 2]), None, &[]);
            batch.build().unwrap()
        };
        let chunk = Chunk { bytes: [0, 1, 2].map(batch).concat().into(), ..Chunk::default() };
        let window = Window::new(Offset(0), &chunk, true).unwrap().unwrap();
        assert_eq!(window.with_keys().unwrap().offsets, Offset(0)..Offset(2));
    }
}
