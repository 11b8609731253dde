//! Reads the bytes of a segment, wherever they are: in its file, or in its tail.

use super::tail::Tail;
use bytes::Bytes;
use highwater_platform::disk::{File, Reach};
use std::io;
use std::sync::Arc;

/// A segment that is open for reading. It can be read on if its file is removed meanwhile.
pub(crate) struct Content<'a> {
    tail: &'a Tail,
    file: Arc<File>,
    reach: Reach,
}

impl<'a> Content<'a> {
    pub(super) fn new(file: Arc<File>, tail: &'a Tail, reach: Reach) -> Content<'a> {
        Content { tail, file, reach }
    }

    /// Reads up to `length` bytes, of which the caller needs the first `needed`. The result is shorter at the end of the
    /// file and at a bad sector. Within [`Reach::PageCache`] it also ends before the first byte that only the disk has,
    /// and fails with `WouldBlock` if that one is needed.
    pub(crate) fn read(&self, needed: usize, length: usize, position: u64) -> io::Result<Bytes> {
        // Look at the tail first. The file then has all bytes that the tail lacked.
        let (tail_start, mut parts) = self.tail.read(position..position + length as u64);
        let file_bytes = (tail_start - position) as usize;
        if file_bytes == 0 {
            return Ok(if parts.len() > 1 { parts.concat().into() } else { parts.pop().unwrap_or_default() });
        }
        let mut bytes = match self.reach {
            Reach::Disk => self.file.read_ahead_at(needed, file_bytes, position)?,
            Reach::PageCache => self.file.read_cached_at(file_bytes, position)?,
        };
        if bytes.len() == file_bytes {
            bytes.reserve_exact(length - file_bytes);
            parts.iter().for_each(|part| bytes.extend_from_slice(part));
        }
        if self.reach == Reach::PageCache && bytes.len() < needed.min(length) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(bytes.into())
    }
}
