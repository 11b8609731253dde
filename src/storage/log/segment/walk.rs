//! Walking the batches of a segment by their headers, without reading their records.

use super::content::Content;
use crate::error::ReadError;
use bytes::Bytes;
use highwater_records::batch::{BatchHeader, HEADER_BYTES, compute_crc};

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
    content: &'a Content<'a>,
    position: u64,
    end: u64,
    buffer: Bytes,
    buffer_position: u64,
    block_bytes: usize,
}

impl<'a> Walk<'a> {
    /// For a search that ends soon.
    pub(crate) fn for_search(content: &'a Content<'a>, position: u64, end: u64) -> Self {
        Self::new(content, position, end, 4 * 1024)
    }

    /// For a pass over much of a segment.
    pub(crate) fn for_pass(content: &'a Content<'a>, position: u64, end: u64) -> Self {
        Self::new(content, position, end, 64 * 1024)
    }

    fn new(content: &'a Content<'a>, position: u64, end: u64, block_bytes: usize) -> Self {
        Walk { content, position, end, buffer: Bytes::new(), buffer_position: position, block_bytes }
    }

    /// Returns the whole batch of the last step, if its CRC is good.
    pub(crate) fn checked_bytes(&self, step: &LocatedBatch) -> Result<Bytes, ReadError> {
        let (within, size) = ((step.position - self.buffer_position) as usize, step.header.size());
        let bytes = match within + size <= self.buffer.len() {
            true => self.buffer.slice(within..within + size),
            false => self.content.read(size, size, step.position)?,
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
            self.buffer = self.content.read(HEADER_BYTES, length, self.position)?;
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
