//! Tells a write that a crash interrupted from a whole batch whose bytes have changed since.
//!
//! Only the second can have been acknowledged. A recovery cuts both off, but it must report the second as a loss, or
//! its replica could lead without acknowledged records.

use super::batch_check::{BLOCK_BYTES, CRC_COVERS_FROM, FileWindow};
use highwater_ids::Offset;
use highwater_records::batch::{BatchHeader, HEADER_BYTES, LENGTH_OVERHEAD};
use std::{io, iter};

/// A disk writes this many bytes at once.
const SECTOR_BYTES: u64 = 512;
const LENGTH_AT: usize = 8;
const CRC_AT: usize = 17;
/// That of CRC-32C, with its lowest power first.
const POLYNOMIAL: u32 = 0x82F6_3B78;

/// Whether the bad batch at `position`, which should begin with the offset `next`, may be an interrupted write.
pub(super) fn may_be_torn(window: &mut FileWindow<'_>, position: u64, next: Offset) -> io::Result<bool> {
    let Ok(bytes) = <[u8; HEADER_BYTES]>::try_from(window.get(position, HEADER_BYTES)?) else { return Ok(true) };
    let field = |at: usize| u32::from_be_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
    let (length, crc, file_end) = (field(LENGTH_AT), field(CRC_AT), window.length());
    let end_for = |length: u32| {
        let size = u64::from(length) + LENGTH_OVERHEAD as u64;
        Some(position + size).filter(|end| size >= HEADER_BYTES as u64 && *end <= file_end)
    };
    // The CRC covers neither the length nor the other fields before it.
    for end in (0..u32::BITS).filter_map(|bit| end_for(length ^ (1 << bit))) {
        if end - position <= BLOCK_BYTES as u64 && window.crc(position + CRC_COVERS_FROM, end)? == crc {
            return Ok(false);
        }
    }
    let Some(end) = end_for(length) else { return Ok(true) };
    let difference = crc ^ window.crc(position + CRC_COVERS_FROM, end)?;
    if is_at_most_one_bit(difference, end - position - CRC_COVERS_FROM) {
        return Ok(false);
    }
    let is_in_place = BatchHeader::parse(&bytes).is_ok_and(|header| header.base_offset == next);
    Ok(!is_in_place || has_unwritten_part(window, position, end)?)
}

/// Whether one flipped bit explains the difference between two CRCs: a bit of the CRC, or of the bytes that it covers.
fn is_at_most_one_bit(difference: u32, covered_bytes: u64) -> bool {
    // A CRC is linear, so each bit changes it by a value of its own. These are the values, from the last bit on.
    let changes = iter::successors(Some(POLYNOMIAL), |change| Some((change >> 1) ^ ((change & 1) * POLYNOMIAL)));
    let bits = 8 * covered_bytes.min(BLOCK_BYTES as u64) as usize;
    difference.count_ones() <= 1 || changes.take(bits).any(|change| change == difference)
}

/// Whether the batch ends in zeros, or has only zeros in one sector. A whole batch mostly ends in one zero.
fn has_unwritten_part(window: &mut FileWindow<'_>, position: u64, end: u64) -> io::Result<bool> {
    let mut is_zero = |from: u64, to: u64| Ok(window.get(from, (to - from) as usize)?.iter().all(|byte| *byte == 0));
    for start in (position.next_multiple_of(SECTOR_BYTES)..end - 1).step_by(SECTOR_BYTES as usize) {
        if is_zero(start, end.min(start + SECTOR_BYTES))? {
            return Ok(true);
        }
    }
    is_zero(end - 2, end)
}
