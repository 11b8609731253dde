//! Walking the batches of a segment by their headers, without reading their records.

use crate::error::ReadError;
use highwater_platform::disk::{File, Reach};
use highwater_records::batch::{BatchHeader, HEADER_BYTES, compute_crc};
use std::borrow::Cow;

/// A batch and where it starts in its segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocatedBatch {
    pub header: BatchHeader,
    pub position: u64,
}

impl LocatedBatch {
    pub(crate) fn end(&self) -> u64 {
        self.position + self.header.size() as u64
    }
}

/// Steps from batch to batch through `position..end`, which must be whole batches.
pub(crate) struct Walk<'a> {
    file: &'a File,
    position: u64,
    end: u64,
    buffer: Vec<u8>,
    buffer_position: u64,
    block_bytes: usize,
    reach: Reach,
}

impl<'a> Walk<'a> {
    /// For a search that ends soon.
    pub(crate) fn for_search(file: &'a File, position: u64, end: u64) -> Self {
        Self::new(file, position, end, 4 * 1024)
    }

    /// For a pass over much of a segment.
    pub(crate) fn for_pass(file: &'a File, position: u64, end: u64) -> Self {
        Self::new(file, position, end, 64 * 1024)
    }

    fn new(file: &'a File, position: u64, end: u64, block_bytes: usize) -> Self {
        let (buffer, buffer_position) = (Vec::new(), position);
        Walk { file, position, end, buffer, buffer_position, block_bytes, reach: Reach::Disk }
    }

    pub(crate) fn within(self, reach: Reach) -> Self {
        Walk { reach, ..self }
    }

    /// Returns the whole batch of the last step, if its CRC is good.
    pub(crate) fn checked_bytes(&self, step: &LocatedBatch) -> Result<Cow<'_, [u8]>, ReadError> {
        let (within, size) = ((step.position - self.buffer_position) as usize, step.header.size());
        let bytes = match self.buffer.get(within..within + size) {
            Some(bytes) => Cow::Borrowed(bytes),
            None => Cow::Owned(self.file.read_vec_at(size, step.position)?),
        };
        if bytes.len() < size || compute_crc(&bytes) != step.header.crc {
            return Err(ReadError::Damaged(format!("at position {}: the CRC does not match", step.position)));
        }
        Ok(bytes)
    }

    /// The next batch; `None` at the end.
    pub(crate) fn step(&mut self) -> Result<Option<LocatedBatch>, ReadError> {
        if self.position >= self.end {
            return Ok(None);
        }
        let within = self.position - self.buffer_position;
        if within + HEADER_BYTES as u64 > self.buffer.len() as u64 {
            let length = (self.end - self.position).min(self.block_bytes as u64) as usize;
            self.buffer = match self.reach {
                Reach::Disk => self.file.read_ahead_at(HEADER_BYTES, length, self.position)?,
                Reach::PageCache => self.file.read_within(self.reach, length, self.position)?,
            };
            self.buffer_position = self.position;
        }
        let within = (self.position - self.buffer_position) as usize;
        let damaged = |reason: String| ReadError::Damaged(format!("at position {}: {reason}", self.position));
        let header = BatchHeader::parse(&self.buffer[within..(within + HEADER_BYTES).min(self.buffer.len())])
            .map_err(|e| damaged(e.to_string()))?;
        let step = LocatedBatch { header, position: self.position };
        if step.end() > self.end {
            return Err(damaged(format!("a batch of {} bytes reaches past the end", header.size())));
        }
        if header.last_offset_delta < 0 || header.base_offset.0 < 0 {
            return Err(damaged("offsets run backwards".to_string()));
        }
        self.position = step.end();
        Ok(Some(step))
    }
}
