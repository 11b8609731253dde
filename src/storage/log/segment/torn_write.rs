//! Tells a write that a crash interrupted from a whole batch whose bytes have changed since.
//!
//! Only the second can have been acknowledged. A recovery must save the second or report it as a loss, or its
//! replica could lead without acknowledged records.

use super::batch_check::{BLOCK_BYTES, CRC_COVERS_FROM, FileWindow};
use super::flipped_bit::{bit_from_end, has_unwritten_part};
use highwater_ids::Offset;
use highwater_records::batch::{HEADER_BYTES, LENGTH_OVERHEAD};
use std::io;

const LENGTH_AT: usize = 8;
const CRC_AT: usize = 17;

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
    if difference.count_ones() <= 1 || bit_from_end(difference, end - position - CRC_COVERS_FROM).is_some() {
        return Ok(false);
    }
    let is_in_place = bytes.starts_with(&next.0.to_be_bytes());
    Ok(!is_in_place || has_unwritten_part(window, position, end)?)
}
