//! Checks one batch where it lies in a segment: its header, place, epoch and CRC.

use crate::damage::UNREADABLE;
use highwater_ids::*;
use highwater_platform::disk::{self, File};
use highwater_records::batch::{BatchHeader, HEADER_BYTES, compute_crc};
use std::io;

/// Bytes that are read at once, and the most that one batch may take in memory. A larger batch is checked piece by
/// piece, because its length is only a claim.
pub(crate) const BLOCK_BYTES: usize = 1024 * 1024;
/// The CRC covers a batch from its attributes on.
pub(super) const CRC_COVERS_FROM: u64 = 21;

/// Where a batch may begin.
///
/// The base offset lies outside the CRC, and only the order of the batches shows that one is wrong. Where compaction
/// has left gaps, a wrong offset is found if it leads into a neighbour.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Place {
    /// The end of the batch before. The batch begins here, unless there is a gap.
    pub next: Offset,
    /// Gaps end at or below this offset.
    pub gaps_end: Offset,
    /// The end of the segment's last batch, if it is known.
    pub segment_end: Option<Offset>,
}

impl Place {
    /// The place of a batch that begins where the one before it ends.
    pub(crate) fn at(next: Offset) -> Place {
        Place { next, gaps_end: Offset::ZERO, segment_end: None }
    }

    /// Whether a batch may begin at `base`.
    pub(crate) fn admits(&self, base: Offset) -> bool {
        base == self.next || self.is_behind_gap(base)
    }

    fn is_behind_gap(&self, base: Offset) -> bool {
        self.next < base && base <= self.gaps_end
    }
}

/// Checks the batch at `position`, which should lie at `place` and have an epoch not below `epoch`. The outer error is
/// a failed read, and the inner one says why the batch is not good.
pub(crate) fn check(
    window: &mut FileWindow<'_>,
    position: u64,
    place: Place,
    epoch: LeaderEpoch,
) -> io::Result<Result<BatchHeader, String>> {
    let next = place.next;
    let header = match BatchHeader::parse(window.get(position, HEADER_BYTES)?) {
        Ok(header) => header,
        Err(error) => return Ok(Err(error.to_string())),
    };
    let size = header.size() as u64;
    if size > window.length - position {
        return Ok(Err(format!("a batch of {size} bytes reaches past the file's end")));
    }
    if !place.admits(header.base_offset) || header.last_offset_delta < 0 {
        return Ok(Err(format!("the batch has offset {} where {next} belongs", header.base_offset)));
    }
    if header.leader_epoch < epoch {
        return Ok(Err(format!("leader epoch {} follows the higher epoch {epoch}", header.leader_epoch)));
    }
    let crc = match usize::try_from(size) {
        Ok(size) if size <= BLOCK_BYTES => compute_crc(window.get(position, size)?),
        _ => window.crc(position + CRC_COVERS_FROM, position + size)?,
    };
    if crc != header.crc {
        return Ok(Err(format!("the CRC of the batch at offset {} does not match", header.base_offset)));
    }
    let (base, end) = (header.base_offset, header.end_offset());
    if place.is_behind_gap(base) && !ends_before_next(window, position + size, end, place.segment_end)? {
        return Ok(Err(format!("the batch has the offsets {base} to {end}, which belong to the batches behind it")));
    }
    Ok(Ok(header))
}

/// As [`check`], but a batch that the disk cannot read counts as damaged, so that another replica repairs it. A recovery
/// must not use this, because it would cut the log at an error that may pass.
pub(crate) fn check_for_repair(
    window: &mut FileWindow<'_>,
    position: u64,
    place: Place,
) -> io::Result<Result<BatchHeader, String>> {
    // The order of epochs is not checked here, because the epochs that the log knows say more.
    match check(window, position, place, LeaderEpoch::NONE) {
        Err(error) if disk::is_unreadable(&error) => {
            Ok(Err(format!("{UNREADABLE} the batch at position {position}: {error}")))
        }
        checked => checked,
    }
}

/// Whether a batch that ends at `position` and `end` leaves the next batch its offsets. The last batch of a segment
/// must end where the segment does.
fn ends_before_next(
    window: &mut FileWindow<'_>,
    position: u64,
    end: Offset,
    segment_end: Option<Offset>,
) -> io::Result<bool> {
    if position == window.length {
        return Ok(segment_end.is_none_or(|segment_end| end == segment_end));
    }
    // If the next header cannot be read, the next check reports it.
    let next = BatchHeader::parse(window.get(position, HEADER_BYTES)?);
    Ok(next.map_or(true, |next| next.base_offset >= end))
}

/// The block of a segment's file that is in memory. It moves to the bytes that are asked for.
pub(crate) struct FileWindow<'a> {
    file: &'a File,
    length: u64,
    /// From here on the file has only reserved blocks, which are not read ahead.
    written_end: u64,
    bytes: Vec<u8>,
    position: u64,
    /// Reads leave the page cache as it was.
    without_caching: bool,
}

impl<'a> FileWindow<'a> {
    /// A window over the first `length` bytes.
    pub(crate) fn new(file: &'a File, length: u64) -> FileWindow<'a> {
        FileWindow { file, length, written_end: length, bytes: Vec::new(), position: 0, without_caching: false }
    }

    /// A window over the first `length` bytes, whose reads leave the page cache as it was.
    pub(crate) fn without_caching(file: &'a File, length: u64) -> FileWindow<'a> {
        FileWindow { file, length, written_end: length, bytes: Vec::new(), position: 0, without_caching: true }
    }

    /// A window for a scan that begins at `from`, in a synced file that may end with reserved blocks.
    pub(crate) fn for_scan(file: &'a File, length: u64, from: u64) -> FileWindow<'a> {
        FileWindow {
            written_end: file.written_end(from).unwrap_or(length).min(length),
            ..FileWindow::new(file, length)
        }
    }

    /// Bytes of the file that the window may show.
    pub(crate) fn length(&self) -> u64 {
        self.length
    }

    /// Returns `size` bytes at `position`, fewer at the file's end. `size` is at most a block.
    pub(crate) fn get(&mut self, position: u64, size: usize) -> io::Result<&[u8]> {
        let size = size.min(usize::try_from(self.length - position).unwrap_or(usize::MAX));
        let inside = position >= self.position && position + size as u64 <= self.position + self.bytes.len() as u64;
        if !inside {
            // Never read past the given end: bytes behind it may still be on their way.
            let wanted = self.readahead_at(position).max(size);
            self.bytes = match self.without_caching.then(|| self.file.read_without_caching_at(wanted, position)) {
                Some(Ok(bytes)) => bytes,
                Some(Err(error)) if !disk::is_unreadable(&error) => return Err(error),
                // A bad sector may lie behind the bytes that are asked for.
                _ => self.file.read_ahead_at(size, wanted, position)?,
            };
            self.position = position;
        }
        let start = (position - self.position) as usize;
        Ok(&self.bytes[start..(start + size).min(self.bytes.len())])
    }

    fn readahead_at(&self, position: u64) -> usize {
        self.written_end.saturating_sub(position).min(BLOCK_BYTES as u64) as usize
    }

    /// Returns the position behind which no batch begins.
    pub(crate) fn written_end(&self) -> u64 {
        self.written_end
    }

    /// Returns the header at `position`; `None` if it is damaged, or if the disk cannot read it.
    pub(crate) fn header_at(&mut self, position: u64) -> io::Result<Option<BatchHeader>> {
        match self.get(position, HEADER_BYTES) {
            Err(error) if disk::is_unreadable(&error) => Ok(None),
            read => Ok(BatchHeader::parse(read?).ok()),
        }
    }

    pub(super) fn crc(&mut self, from: u64, to: u64) -> io::Result<u32> {
        let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
        let mut position = from;
        while position < to {
            let size = (to - position).min(BLOCK_BYTES as u64) as usize;
            let block = self.get(position, size)?;
            if block.is_empty() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            digest.update(block);
            position += block.len() as u64;
        }
        Ok(digest.finalize() as u32)
    }

    /// Whether nothing but zeros follows from `position` on.
    pub(crate) fn only_zeros_from(&mut self, mut position: u64) -> io::Result<bool> {
        while position < self.written_end {
            let block = self.get(position, self.readahead_at(position))?;
            if block.is_empty() || block.iter().fold(0, |bits, byte| bits | byte) != 0 {
                return Ok(false);
            }
            position += block.len() as u64;
        }
        Ok(true)
    }
}
